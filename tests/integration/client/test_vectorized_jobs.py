"""Jobs with ``training.vectorize`` in real processes. tests/contract has masks, members and kills."""

import json

import pytest

from fedjob import Job
from tests.support.cohorts import OUTCOMES, cohort, write_table
from tests.support.packings import assert_same_results, completed, packed_job
from tests.support.repository import ROOT
from tests.support.runs import Folder, fedjob

pytestmark = pytest.mark.slow

EXAMPLE = ROOT / "examples/57-vectorized.yaml"
TOGETHER = {"vectorize": True}
OWN = """
from sklearn.linear_model import SGDClassifier
from fedjob_client.sklearn import SklearnTrainer

class Own(SklearnTrainer):
    def make_estimator(self, config):
        return SGDClassifier(loss="log_loss")
"""


def test_the_example_learns_what_the_loop_learns(tmp_path):
    job = Job.from_yaml(EXAMPLE).replace(rounds=10)
    together, loop = (job.replace(vectorize=each).run(tmp_path / str(each)).rounds()[-1] for each in (True, False))
    assert together["accuracy"] > 0.7
    assert together["loss"] == pytest.approx(loop["loss"], rel=1e-3)


@pytest.mark.parametrize(
    "spec",
    [
        {"training": TOGETHER | {"updateType": "Int8"}, "strategy": {"parameters": {"clipNorm": 0.2}}},
        {"training": TOGETHER, "clientPods": "PerRound", "roundPolicy": {"clientsPerRound": 5}},
    ],
    ids=["8 bits and clipping", "on-demand"],
)
def test_the_packing_changes_nothing(tmp_path, spec):
    assert_same_results(tmp_path, clients=9, packings=(4, 9), **spec)


def test_a_table_with_class_weights(tmp_path):
    path, parameters = (
        write_table(tmp_path / "all.csv", cohort(1, 900)),
        OUTCOMES["logistic"] | {"classWeights": "Balanced"},
    )
    data = {"name": "table", "path": str(path), "parameters": parameters, "partition": {"scheme": "IID"}}
    assert_same_results(tmp_path, clients=5, packings=(2, 5), data=data, model={"name": "logistic"}, training=TOGETHER)


def test_over_selection_takes_as_many_updates_as_a_round_needs(tmp_path):
    file = packed_job(tmp_path, 20, 10, roundPolicy={"clientsPerRound": 6, "overSelect": 4}, training=TOGETHER)
    assert [(item.attempt, len(item.contributors)) for item in completed(file, "run").rounds()[1:]] == [(1, 6)] * 3


def test_a_custom_trainer_keeps_its_ordinary_loop(tmp_path):
    (tmp_path / "own.py").write_text(OWN, encoding="utf-8")
    loop = completed(packed_job(tmp_path, 2, 2, "own:Own"), "loop")
    file = packed_job(tmp_path, 2, 2, "own:Own", training=TOGETHER)
    assert completed(file, "set").digests() == loop.digests()
    assert "your trainer has its ordinary loop" in fedjob("try", file, cwd=tmp_path).stdout


def test_local_steps_of_scikit_learn_are_refused_before_round_1(tmp_path):
    (tmp_path / "own.py").write_text(OWN, encoding="utf-8")
    file = packed_job(tmp_path, 2, 2, "own:Own", training={"localSteps": 3})
    cause = "training.localSteps: scikit-learn's estimators choose their own steps"
    for command in (["try", file], ["run", file, "--dir", "run"]):
        done = fedjob(*command, cwd=tmp_path)
        assert done.returncode != 0
        assert cause in " ".join((done.stdout + done.stderr).split())
    assert Folder(tmp_path / "run").committed() == -1


def test_a_trial_measures_both_ways_if_a_host_has_several_clients(tmp_path):
    done = fedjob("try", EXAMPLE, "-o", "json", cwd=tmp_path)
    assert "vectorize: a worker trains 25 clients in" in done.stderr
    assert json.loads(done.stdout)["vectorize"].keys() == {"clients", "seconds_together", "seconds_one_by_one"}
    single = fedjob("try", EXAMPLE, "--set", "spec.clientGroups[0].clientsPerPod=1", cwd=tmp_path)
    assert "vectorize: possible, but it gains only if a worker has several clients" in single.stdout
