"""Sites share one GPU for the survey, the rounds and the evaluations of a study."""

import pytest

from tests.support.cluster.operators import tracebacks
from tests.support.cohorts import cohort, study
from tests.support.packings import completed
from tests.support.runs import write_manifest


@pytest.fixture
def _one_gpu(cluster):
    cluster.set_gpus(1)
    yield
    cluster.set_gpus(0)


@pytest.mark.usefixtures("_one_gpu")
def test_a_study_in_turns_survives_its_operator_and_gives_the_same_results(cluster, operators, namespace, tmp_path):
    sites = {"north": cohort(0, model="linear"), "south": cohort(1, model="linear")}
    job = study(tmp_path, sites, "linear", {"heldOut": 0.2}, rounds=1, strategy={"name": "FedAvg"})
    expected = completed(write_manifest(tmp_path, job), "permanent").document()["status"]
    job["spec"]["clientPods"] = "PerRound"
    for group in job["spec"]["clientGroups"]:
        group |= {"gpus": 1, "device": "CPU"}
    first = operators.start(namespace)
    cluster.submit(namespace, job)
    cluster.until(namespace, "study", lambda status: "survey" in status, "the survey")
    cluster.set_gpus(0)  # so that the second site has to wait

    def is_halfway(status):
        turns = status.get("currentRound", {}).get("turns", {})
        return turns.get("pending") == 1 and status["reason"] == "GpuUnavailable"

    cluster.until(namespace, "study", is_halfway, "the first answer")
    assert "1 of 2 clients have answered" in cluster.condition(namespace, "study", "Progressing")["message"]
    first.stop()
    second = operators.start(namespace, beside=first)
    cluster.set_gpus(1)

    status = cluster.until_phase(namespace, "study", "Complete")
    assert status["metrics"]
    for field in ("model", "metrics", "survey"):
        assert status[field] == expected[field], field
    assert "warnings" not in status
    assert tracebacks(first) + tracebacks(second) == []
