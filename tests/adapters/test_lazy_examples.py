"""Pictures and texts in the default loader of a `TorchTrainer`."""

from inspect import getsource

import pytest
import torch

from fedjob_client._differential.synthetic import with_made_up_data
from fedjob_client.errors import TrainerError
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import EvalConfig, TrainConfig
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.checks.local_survey import survey_here
from tests.support.example_sites import COLOURS, client, folders, jsonl, picture
from tests.support.runs import fedjob, manifest, write_manifest


class Linear(TorchTrainer):
    def make_model(self):
        return torch.nn.Sequential(torch.nn.Flatten(), torch.nn.Linear(3 * 3 * 4, self.data.num_classes or 1))


def prepared(name, path):
    site = client(DataConfig(name=name, path=str(path)), trainer=f"{__name__}:Linear")
    survey_here({"north": site})
    return site


def trained(site):
    base = {name: array.copy() for name, array in site.init(0).items()}
    update = site.train(base, TrainConfig(round=1, epochs=10, batch_size=8, learning_rate=0.5))
    return {name: array + update.delta[name] for name, array in base.items()}


def test_pictures_of_one_size_need_no_loader(tmp_path):
    for name, colour in COLOURS.items():
        for number in range(15):
            picture(tmp_path / name / f"{number}.png", colour)
    site = prepared("images", tmp_path)
    x, _ = next(iter(site.make_loader("test", 2)))
    assert (x.shape, x[0, :, 0, 0].tolist()) == ((2, 3, 3, 4), [0, 0, 1])
    assert site.evaluate(trained(site), EvalConfig(round=1))["accuracy"] == 1

    made_up = with_made_up_data(site.prepared.context, outliers=1).load_data().train
    assert (len(made_up), made_up.x[0].size, made_up.x[35].getpixel((0, 0))) == (36, (4, 3), (255, 255, 255))
    assert made_up.x[0].getpixel((0, 0)) not in COLOURS.values()


def test_mixed_sizes_and_texts_ask_for_a_loader(tmp_path):
    with pytest.raises(TrainerError, match="the images differ in size; to resize them, write make_loader"):
        trained(prepared("images", folders(tmp_path / "north")))
    with pytest.raises(TrainerError, match="has no tokenizer for texts; write make_loader"):
        trained(prepared("texts", jsonl(tmp_path / "a.jsonl", [{"text": "a"}] * 10)))


@pytest.mark.slow
def test_records_of_pictures_get_differential_privacy(tmp_path):
    for name, colour in COLOURS.items():
        for number in range(15):
            picture(tmp_path / "north" / name / f"{number}.png", colour)
    (tmp_path / "own.py").write_text(f"import torch\nfrom fedjob_client.torch import TorchTrainer\n{getsource(Linear)}")
    job = manifest(
        "private",
        rounds=1,
        model={"name": "own"},
        data={"name": "images", "path": "north", "parameters": {"classes": [*COLOURS]}},
        evaluation={"modes": []},
        clientGroups=[{"name": "north", "replicas": 1, "trainer": "own:Linear"}],
        privacy={
            "differential": {"unit": "Record", "noiseMultiplier": 2, "clipNorm": 1, "maxEpsilon": 50, "delta": 1e-3}
        },
    )
    done = fedjob("run", write_manifest(tmp_path, job), "--dir", "run", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "epsilon" in done.stdout + done.stderr
