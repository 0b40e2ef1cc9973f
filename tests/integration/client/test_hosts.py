"""The results of a job do not depend on `clientsPerPod`."""

import pytest

from tests.support.cohorts import OUTCOMES, cohort, write_table
from tests.support.packings import FEW, MANY, assert_same_results, completed, packed_job

slow = pytest.mark.slow
TWO = {"clients": 9, "packings": (1, 7)}
OWN = """
from sklearn.linear_model import SGDClassifier
from fedjob_client.sklearn import SklearnTrainer

class Own(SklearnTrainer):
    def make_estimator(self, config):
        return SGDClassifier(loss="log_loss", learning_rate="constant", eta0=config.learning_rate)
"""
UNEVEN = """
import numpy as np
from fedjob_client.trainer import Update

class Uneven:
    def __init__(self, context):
        self.index = context.index
        self.num_examples = {3: 10**6, 4: 0}.get(self.index, 10 + self.index)
        self.random = np.random.default_rng(self.index)
        self.momentum = np.zeros(5)

    def init(self, seed):
        return {"w": np.zeros(5, np.float32), "b": np.zeros(2)}

    def train(self, params, config):
        self.momentum = self.momentum / 2 + self.random.normal(size=5)
        delta = {"w": self.momentum * {1: 50, 5: 1e12}.get(self.index, 0.1), "b": np.full(2, config.seed % 7 / 9)}
        return Update(delta=delta, num_examples=self.num_examples)
"""
"""Keeps a state. Client 1 is far out, 3 claims many examples, 4 has none, and 5 exceeds the integer sums."""


@pytest.mark.slow
def test_a_built_in_model_and_its_evaluation_by_clients(tmp_path):
    policy, evaluation = {"clientsPerRound": 6}, {"modes": ["Clients"]}
    last = assert_same_results(tmp_path, **FEW, roundPolicy=policy, evaluation=evaluation).rounds()[-1]
    assert len(last.contributors) == 6
    assert last.client_evaluations


@slow
@pytest.mark.parametrize(
    "spec",
    [
        {"training": {"updateType": "Int8"}, "strategy": {"parameters": {"clipNorm": 0.2}}},
        {"training": {"updateType": "Float16"}, "strategy": {"name": "FedNova"}},
    ],
    ids=["Int8", "Float16"],
)
def test_rounded_updates_alone_and_in_a_partial_sum(tmp_path, spec):
    last = assert_same_results(tmp_path, clients=9, packings=(3, 9), **spec).rounds()[-1]
    assert all(item.bytes < 0.7 * last.model_bytes for item in last.contributors)


@slow
@pytest.mark.parametrize("parameters", [{"clipNorm": 2}, {}], ids=["clipped", "unclipped"])
def test_a_trainer_with_state_whose_updates_are_clipped_and_limited(tmp_path, parameters):
    (tmp_path / "uneven.py").write_text(UNEVEN, encoding="utf-8")
    strategy = {"maxWeightRatio": 2, "parameters": parameters}
    last = assert_same_results(tmp_path, **TWO, trainer="uneven:Uneven", data=None, strategy=strategy).rounds()[-1]
    judged = {(item.client, item.verdict) for item in last.judgements}
    assert judged >= {(3, "Limited"), *([(1, "Clipped"), (5, "Clipped")] if parameters else [])}


@slow
@pytest.mark.parametrize("trainer", [None, "uneven:Uneven"])
def test_hundreds_of_clients(tmp_path, trainer):
    (tmp_path / "uneven.py").write_text(UNEVEN, encoding="utf-8")
    data = None if trainer else {"name": "digits", "partition": {"scheme": "IID"}}
    assert_same_results(tmp_path, **MANY, trainer=trainer, data=data, roundPolicy={"clientsPerRound": 100})


@slow
def test_scikit_learn(tmp_path):
    (tmp_path / "own.py").write_text(OWN, encoding="utf-8")
    assert_same_results(tmp_path, clients=4, packings=(1, 3, 250), trainer="own:Own")


@slow
def test_a_table_that_is_divided_among_the_clients(tmp_path):
    path = write_table(tmp_path / "all.csv", cohort(1, 2700))
    data = {"name": "table", "path": str(path), "parameters": OUTCOMES["logistic"], "partition": {"scheme": "IID"}}
    spec = {"model": {"name": "logistic"}, "evaluation": {"modes": ["Clients"]}}
    assert_same_results(tmp_path, **FEW, rounds=2, data=data, **spec)


@slow
@pytest.mark.parametrize(
    "spec",
    [
        {"strategy": {"name": "FedAdam", "weighting": "Uniform"}},
        {"clientPods": "PerRound", "roundPolicy": {"clientsPerRound": 2}, "rounds": 5},
    ],
    ids=["uniform", "on-demand"],
)
def test_other_settings(tmp_path, spec):
    assert_same_results(tmp_path, **TWO, **spec)


@slow
def test_over_selection_takes_as_many_updates_as_a_round_needs(tmp_path):
    policy = {"clientsPerRound": 6, "overSelect": 4}
    records = completed(packed_job(tmp_path, 20, 7, roundPolicy=policy), "run").rounds()[1:]
    assert [(item.attempt, len(item.participants), len(item.contributors)) for item in records] == [(1, 10, 6)] * 3
