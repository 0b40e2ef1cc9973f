"""A trainer class with state: more rounds, an edited rate, and a job that starts from its model."""

import pytest

from tests.integration.cli.test_more_rounds import run, whole_and_halves
from tests.support.runs import Folder

TRAINER = """\
import random
import numpy as np
from fedjob_client.trainer import Update

class Walker:
    def __init__(self, context):
        self.optimizer = {"lr": 0.25, "velocity": np.zeros(2, "float32")}
        self.order = np.random.default_rng(context.seed)

    def init(self, seed):
        return {"w": np.zeros(2, "float32")}

    def train(self, params, config):
        drawn = {"python": random.random(), "numpy": np.random.random(), "own": self.order.random()}
        self.optimizer["velocity"] = 0.5 * self.optimizer["velocity"] + sum(drawn.values()) - params["w"]
        return Update(delta={"w": self.optimizer["lr"] * self.optimizer["velocity"]}, num_examples=9, metrics=drawn)

    def evaluate(self, params, config):
        return {"distance": abs(float(params["w"][0]) - np.random.random() - self.order.random())}
"""
SPEC = {
    "model": {"name": "own"},
    "clientGroups": [{"name": "clients", "trainer": "walker:Walker", "replicas": 1}],
    "evaluation": {"modes": ["Clients"], "periodRounds": 3},
}

pytestmark = pytest.mark.slow


@pytest.fixture
def home(tmp_path):
    (tmp_path / "walker.py").write_text(TRAINER)
    return tmp_path


def test_the_evaluation_at_an_earlier_end_leaves_no_trace(home):
    whole, halves, _ = whole_and_halves(home, SPEC)
    assert halves.digests() == whole.digests()


def test_an_edited_rate_is_refused_until_the_edit_is_undone(home):
    spec = SPEC | {"roundPolicy": {"maxAttempts": 1}}
    run(home, spec | {"rounds": 1}, "--dir", "run")
    (home / "walker.py").write_text(TRAINER.replace("0.25", "0.005"))
    output = run(home, spec | {"rounds": 2}, "--dir", "run", "--resume", code=1)
    assert "self.optimizer.lr, which began at 0.25, and is 0.005 in the code" in output
    (home / "walker.py").write_text(TRAINER)
    run(home, spec | {"rounds": 2}, "--dir", "run", "--resume")


def test_a_job_that_starts_from_another_draws_other_numbers_also_after_a_stop(home):
    run(home, SPEC | {"rounds": 2}, "--dir", "first")
    origin = home / "first" / "aggregator" / Folder(home / "first").status().model.path
    whole, halves, _ = whole_and_halves(home, SPEC | {"model": {"name": "own", "initFrom": {"file": str(origin)}}})
    assert halves.digests() == whole.digests()
    records = [*Folder(home / "first").rounds()[1:], *whole.rounds()[1:]]
    drawn = [value for record in records for value in record.contributors[0].metrics.values()]
    assert len(set(drawn)) == 6 * 3
