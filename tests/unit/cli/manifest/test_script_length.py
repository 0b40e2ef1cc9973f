"""``fedjob init --script`` takes the length of the training that the arguments or the code state."""

import pytest

from fedjob._manifest.reading import load_manifest
from tests.integration.steering import invoke

LOOP = "from fedjob_client import script\nscript.rounds(m{})"
TRAINER = "from fedjob_client import script\nfrom transformers import Trainer\nscript.federate(Trainer(a=A({})))"


@pytest.mark.parametrize(
    ("source", "arguments", "rounds", "steps"),
    [
        (LOOP.format(""), "", 10, None),
        (LOOP.format(""), "--epochs 7 --warmup-epochs 2 --decay_epochs=3", 7, None),
        (LOOP.format(""), "--n_epochs=30 --max-steps 500", 30, None),
        (LOOP.format(""), "+trainer.max_epochs=4", 4, None),
        (LOOP.format(""), "--epochs 0.5", 10, None),
        (LOOP.format(", alone=6"), "", 6, None),
        (LOOP.format(", alone=6"), "--epochs 2", 2, None),
        (TRAINER.format("num_train_epochs=5, max_steps=-1"), "", 5, None),
        (TRAINER.format(""), "--num_train_epochs 2.0", 2, None),
        (TRAINER.format("num_train_epochs=5"), "--max_steps 125", 10, 12),
        (TRAINER.format("max_steps=3"), "", 3, 1),
    ],
)
def test_the_draft_has_the_stated_length(tmp_path, source, arguments, rounds, steps):
    (tmp_path / "train.py").write_text(source)
    done = invoke("init", "--script", f"train.py {arguments}", cwd=tmp_path)
    assert done.exit_code == 0, done.output
    spec = load_manifest(tmp_path / "job.yaml").spec
    assert (spec.rounds, spec.training.local_steps) == (rounds, steps)
