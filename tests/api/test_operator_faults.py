"""Rounds run exactly once and the status stays accurate despite faults between operator and API server."""

from contextlib import suppress

import pytest

from tests.support.cluster.access import ApiError
from tests.support.cluster.jobs import a_job, a_steered_job, hold, release
from tests.support.cluster.operators import tracebacks
from tests.support.waiting import wait_until

CRD = "federatedjobs.fedjob.dev"


def rounds(status):
    return [entry["number"] for entry in status["recentRounds"]]


def test_a_job_completes_despite_constant_concurrent_writes(cluster, operator, namespace, folder, tmp_path):
    cluster.submit(namespace, a_steered_job("baseline", tmp_path / "baseline", rounds=6))
    cluster.submit(namespace, a_steered_job("j", folder, rounds=6))
    count = iter(range(10**9))

    def meddle():
        """Write to the job; return its status once it is complete."""
        with suppress(ApiError):
            note = {"metadata": {"annotations": {"example.com/count": str(next(count))}}}
            cluster.api.patch("federatedjobs", namespace, "j", note)
            cluster.api.patch("federatedjobs", namespace, "j", {"status": {"message": "from another writer"}}, "status")
        status = cluster.status(namespace, "j")
        return status if status.get("phase") == "Complete" else None

    status = wait_until(meddle, "the end of the job", pause=0.05)
    undisturbed = cluster.until_phase(namespace, "baseline", "Complete")
    assert rounds(status) == list(range(7))
    assert status["term"] == 1
    assert status["model"]["digest"] == undisturbed["model"]["digest"]
    assert tracebacks(operator) == []


def test_an_operator_that_is_asked_to_stop_hands_over_at_once(cluster, operators, namespace, folder):
    hold(folder, 2)
    first = operators.start(namespace)
    cluster.submit(namespace, a_steered_job("j", folder))
    cluster.until_committed(namespace, "j", 1)
    second = operators.start(namespace, beside=first)
    assert "waiting" in second.probe("/readyz")[1]["message"]

    first.stop()
    release(folder, 2)

    assert first.returncode == 0
    assert cluster.until_phase(namespace, "j", "Complete", seconds=30)["term"] == 2
    lease = cluster.api.get("leases", first.own_namespace, "fedjob-operator")
    assert lease["spec"]["leaseTransitions"] == 1


@pytest.fixture
def lax_crd(cluster):
    """The CRD takes any spec and any status, as one of another version might."""
    crd = cluster.api.get("customresourcedefinitions", None, CRD)
    (version,) = crd["spec"]["versions"]
    anything = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    replace_version(cluster, {**version, "schema": {"openAPIV3Schema": anything}})
    wait_until(lambda: takes_anything(cluster), "a CRD that takes anything")
    yield
    replace_version(cluster, version)
    wait_until(lambda: not takes_anything(cluster), "the CRD as it was")


def replace_version(cluster, version):
    cluster.api.patch("customresourcedefinitions", None, CRD, {"spec": {"versions": [version]}})


def takes_anything(cluster):
    manifest = a_job("nonsense") | {"spec": "nonsense"}
    with suppress(ApiError):
        return bool(cluster.api.create("federatedjobs", "default", manifest, dryRun="All"))
    return False


NONSENSE = {
    "text-for-rounds": {"rounds": "many"},
    "no-groups": {"clientGroups": None},
    "a-list-for-a-model": {"model": ["mlp"]},
    "a-template-of-numbers": {"clientGroups": [{"name": "clients", "replicas": 2, "template": {"spec": 7}}]},
    "another-group": {"clientGroups": [{"name": "others", "replicas": 1}]},
    "fewer-rounds-than-there-are": {"rounds": 0},
}


@pytest.mark.usefixtures("lax_crd")
def test_an_invalid_edit_during_operator_downtime_blocks_only_that_job(cluster, operators, namespace, folder):
    operator = operators.start(namespace)
    hold(folder, 2)
    for name in NONSENSE:
        cluster.submit(namespace, a_steered_job(name, folder, clients=1))
    before = {}
    for name in NONSENSE:
        cluster.until_committed(namespace, name, 1)
        before[name] = cluster.job(namespace, name)["spec"]
    operator.kill()
    for name, spec in NONSENSE.items():
        cluster.change(namespace, name, **spec)
    # Also add a status that no operator would write, and an invalid object.
    cluster.api.create("federatedjobs", namespace, a_job("strange") | {"spec": 7, "status": {"phase": ["x"]}})
    cluster.api.patch("federatedjobs", namespace, "strange", {"status": {"conditions": "none", "term": "x"}}, "status")

    operator.start()
    cluster.submit(namespace, a_job("sane"))

    cluster.until_phase(namespace, "sane", "Complete")
    # This edit can be parsed, so its job goes on with the accepted spec.
    (warning,) = wait_until(lambda: cluster.status(namespace, "another-group").get("warnings"), "a warning")
    assert "the edit of spec.clientGroups has no effect" in warning["message"]
    for name in NONSENSE.keys() - {"another-group"}:
        wait_until(lambda name=name: refusal(cluster, namespace, name), f"what is wrong with {name}")
    assert refusal(cluster, namespace, "strange")
    assert tracebacks(operator) == []
    assert operator.is_running
    for name, spec in before.items():
        edited = cluster.job(namespace, name) | {"spec": spec}
        cluster.api.call("PUT", f"/apis/fedjob.dev/v1alpha1/namespaces/{namespace}/federatedjobs/{name}", edited)
    release(folder, 2)
    for name in NONSENSE:
        assert cluster.until_phase(namespace, name, "Complete")["rounds"]["committed"] == 3


def refusal(cluster, namespace, name):
    """Check whether the job reports that it cannot be parsed."""
    conditions = cluster.status(namespace, name).get("conditions")
    found = [item for item in conditions if item["type"] == "Accepted"] if isinstance(conditions, list) else []
    return bool(found) and found[0]["status"] == "False" and found[0]["reason"] == "InvalidSpec"


def test_losing_the_operator_key_only_replaces_the_pods_of_a_running_job(cluster, operators, namespace, folder):
    hold(folder, 2)
    operator = operators.start(namespace)
    cluster.submit(namespace, a_steered_job("j", folder))
    cluster.until_committed(namespace, "j", 1)
    before = {pod["metadata"]["uid"] for pod in cluster.pods(namespace, "j")}
    operator.stop()
    cluster.api.delete("secrets", operator.own_namespace, "fedjob-operator-key")
    release(folder, 2)

    operator.start()

    status = cluster.until_phase(namespace, "j", "Complete")
    assert [entry["number"] for entry in status["recentRounds"]] == [0, 1, 2, 3]
    assert not before & {pod["metadata"]["uid"] for pod in cluster.pods(namespace, "j")}
