"""`fedjob try` shows whether a declared state is complete."""

import pytest

from tests.support.runs import fedjob, manifest, write_manifest

TRAINER = """
import numpy as np
from fedjob_client.trainer import Stateful, Update

class Walker(Stateful):
    def __init__(self):
        self.calls, self.generator = 0, np.random.default_rng(1)

    def init(self, seed):
        return {"w": np.zeros(2)}

    def train(self, params, config):
        self.calls += 1
        return Update(delta={"w": self.generator.normal(size=2) / self.calls}, num_examples=1)

    def state_dict(self):
        return {name: getattr(self, name) for name in KEPT}

    def load_state_dict(self, state):
        vars(self).update(state)
"""


@pytest.mark.slow_except("kept0-False")
@pytest.mark.parametrize(("kept", "is_complete"), [(["calls"], False), (["calls", "generator"], True)])
def test_a_state_dict_that_lacks_a_generator_is_refused(tmp_path, kept, is_complete):
    (tmp_path / "walker.py").write_text(f"KEPT = {kept}{TRAINER}")
    group = {"name": "walkers", "replicas": 1, "trainer": "walker:Walker"}
    job = manifest("walk", rounds=2, model={"name": "own"}, evaluation={"modes": []}, clientGroups=[group])

    done = fedjob("try", write_manifest(tmp_path, job), cwd=tmp_path)

    assert (done.returncode == 0) == is_complete, done.stderr
    assert ("a restart would change the model" in done.stderr) != is_complete
