"""`kubectl apply` can correct a job until it is accepted, and cannot change its analysis afterwards."""

import json

import pytest

from tests.support.cluster.access import MERGE, path
from tests.support.cluster.hubs import a_federation
from tests.support.cluster.jobs import a_job
from tests.support.cohorts import cohort, study
from tests.support.waiting import wait_until

FORMULA = "ill ~ age + smoker"


@pytest.fixture
def apply(cluster, home):
    def run(manifest):
        done = cluster.server.kubectl("apply", "-n", home, "-f", "-", stdin=json.dumps(manifest))
        assert done.returncode == 0, done.stderr

    return run


def warnings(status):
    return [warning["reason"] for warning in status.get("warnings", ())]


def test_a_swapped_parameter_does_not_change_the_report(cluster, home, apply, call, tmp_path):
    def report():
        done = call("report", "study", "-n", home, "-o", "json")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    strategy = {"name": "Study", "parameters": {"formula": FORMULA, "robust": False}}
    job = study(tmp_path, {"north": cohort(1)}, "none", strategy=strategy, data={"name": "table"})
    apply(job)
    record = cluster.until_phase(home, "study", "Complete")["acceptedSpec"]
    before = report()

    job["spec"]["strategy"]["parameters"] = {"formula": FORMULA, "subset": "age > 60"}
    apply(job)
    wait_until(lambda: "EditIgnored" in [event["reason"] for event in cluster.events(home)], "the Event")
    after = report()
    (warning,) = [line for line in after["warnings"] if line not in before["warnings"]]
    assert "has no effect" in str(warning)
    assert after | {"warnings": before["warnings"]} == before
    assert "spec.strategy.parameters.subset has no effect" in call("describe", "study", "-n", home).stdout

    # As an operator before 0.4 has left it: the record then comes from the job's claim.
    older = {"status": {"acceptedSpec": None, "warnings": None}}
    cluster.server.request("PATCH", f"{path('federatedjobs', home, 'study')}/status", older, content_type=MERGE).ok()
    assert wait_until(lambda: cluster.status(home, "study").get("acceptedSpec"), "the record") == record


def test_a_job_that_is_continued_with_a_swapped_parameter_waits_until_that_is_undone(cluster, home, apply):
    def job(parameters, **spec):
        return a_job("j", clients=1, data={"name": "synthetic-linear", "parameters": parameters}, **spec)

    apply(job({"numSamples": 30}, rounds=1))
    cluster.until_phase(home, "j", "Complete")
    apply(job({"features": 2}, rounds=3))
    cluster.until_reason(home, "j", "InvalidSpec")
    status = cluster.status(home, "j")
    assert (status["rounds"]["committed"], status.get("completionTime")) == (1, None)
    apply(job({"numSamples": 30}, rounds=3))
    status = cluster.until_phase(home, "j", "Complete")
    assert [row["examples"] for row in status["recentRounds"] if row["number"]] == [30, 30, 30]
    assert "EditIgnored" not in warnings(status)


def test_a_mistyped_model_and_template_are_corrected(cluster, home, apply):
    apply(a_job("j", model={"name": "linar"}))
    cluster.until_reason(home, "j", "InvalidSpec")
    assert "InvalidSpec" in cluster.server.kubectl("get", "fj", "-n", home).stdout
    apply(a_job("j", group={"template": {"spec": {"nodeSelektor": {"a": "b"}}}}))
    cluster.until_reason(home, "j", "InvalidPodTemplate")
    apply(a_job("j", clients=1))
    assert "EditIgnored" not in warnings(cluster.until_phase(home, "j", "Complete"))


def test_a_job_that_is_not_corrected_ends_and_starts_once_it_is(cluster, home, apply):
    apply(a_job("j", model={"name": "linar"}, startupDeadlineSeconds=1))
    status = cluster.until_phase(home, "j", "Failed")
    assert status["reason"] == "InvalidSpec"
    assert status["completionTime"]
    apply(a_job("j", clients=1))
    assert not warnings(cluster.until_phase(home, "j", "Complete"))


def test_a_job_that_is_corrected_to_another_federation_gets_its_sites(cluster, home, apply):
    def job(federation):
        return a_job("j", minClients=3, clientGroups=[{"name": "sites", "external": {"federation": federation}}])

    apply(a_federation("small", members=["north", "south"]))
    apply(a_federation("large", members=["a", "b", "c"]))
    apply(job("small"))
    assert "north, south" in cluster.until_reason(home, "j", "InvalidSpec")["message"]
    apply(job("large"))
    status = cluster.until_phase(home, "j", "AwaitingApproval")
    assert [site["name"] for site in status["federation"]["sites"]] == ["a", "b", "c"]
