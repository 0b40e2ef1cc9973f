"""The checks of `fedjob doctor`, given a cluster's responses."""

import json
from datetime import timedelta

import pytest

from fedjob._cluster import doctor
from fedjob._cluster.client import Cluster
from fedjob._cluster.doctor import Finding, images_of, operator_finding, unavailable_images, verdict
from fedjob._errors import ClusterError
from tests.support.builders import EPOCH


def lease(age, holder="operator-1"):
    renewed = (EPOCH - timedelta(seconds=age)).isoformat()
    return {"metadata": {"namespace": "fedjob"}, "spec": {"holderIdentity": holder, "renewTime": renewed}}


@pytest.mark.parametrize(
    ("leases", "found", "is_wrong"),
    [
        ([], "none has ever run here", True),
        ([lease(5)], "operator-1 in fedjob", False),
        ([lease(500)], "none is running; jobs wait", True),
        ([lease(5, holder="")], "none is running; jobs wait", True),
    ],
)
def test_an_operator_runs_if_it_renews_its_lease(leases, found, is_wrong):
    finding = operator_finding(leases, EPOCH)
    assert (finding.found, bool(finding.remedy)) == (found, is_wrong)


def test_the_images_match_the_chart():
    jobs = {"client": {"image": "r/client:1"}, "aggregator": {"image": "r/aggregator:1"}, "template": {"a": "$$(B)"}}
    container = {"image": "r/operator:1", "args": ["--log-level=info", f"--jobs={json.dumps(jobs)}"]}
    operator = {"spec": {"template": {"spec": {"containers": [container]}}}}
    assert images_of(operator) == {"r/operator:1", "r/client:1", "r/aggregator:1"}


def test_an_image_is_missing_if_a_pod_waits_for_it():
    waiting = {"image": "r/client:2", "state": {"waiting": {"reason": "ImagePullBackOff"}}}
    running = {"image": "r/client:1", "state": {"running": {}}}
    assert unavailable_images({"status": {"containerStatuses": [running, waiting]}}) == ["r/client:2"]
    assert unavailable_images({"status": {}}) == []


class Listed(Cluster):
    """Lists objects by kind; as a tenant, only those of the namespace `fedjob`."""

    def __init__(self, *, is_tenant=False, **objects):
        super().__init__(namespace="fedjob")
        self._objects, self._is_tenant = objects, is_tenant

    def items(self, path, **_):
        if self._is_tenant and "/namespaces/" not in path:
            raise ClusterError("you need permission to list it", reason="Forbidden")
        return self._objects.get(path.rpartition("/")[2], [])


def deployment(*arguments):
    spec = {"containers": [{"image": "r/operator:1", "args": [*arguments]}]}
    return {"metadata": {"namespace": "fedjob"}, "spec": {"template": {"spec": spec}}}


@pytest.mark.parametrize(
    ("objects", "start"),
    [
        ({"leases": [lease(5)], "deployments": [deployment("--namespaces=a,fedjob")]}, "ok   operator: operator-1"),
        ({"leases": [lease(5)], "deployments": [deployment("--namespaces=a")]}, "FIX  operator: none watches"),
        ({"leases": [lease(500)], "deployments": [deployment()], "is_tenant": True}, "FIX  operator: none is running"),
        ({"leases": [lease(500)], "is_tenant": True}, "SKIP operator: not checked"),
    ],
)
def test_only_an_operator_of_the_namespace_counts(objects, start, monkeypatch):
    monkeypatch.setattr(doctor, "utc_now", lambda: EPOCH)
    assert str(doctor._operator(Listed(**objects))).startswith(start)


@pytest.mark.parametrize(
    ("state", "status"),
    [({"running": {}}, "ok"), ({"waiting": {}}, "skipped"), ({"waiting": {"reason": "ErrImagePull"}}, "fix")],
)
def test_an_image_is_fine_only_if_a_pod_has_started_with_it(state, status):
    container = {"name": "c", "image": "r/operator:1"}
    pod = {"metadata": {"namespace": "fedjob"}, "spec": {"containers": [container]}}
    pod["status"] = {"containerStatuses": [{**container, "state": state}]}
    assert doctor._images(Listed(deployments=[deployment()], pods=[pod])).status == status


@pytest.mark.parametrize(
    ("check", "fields", "expected"),
    [
        ("GPUs", {}, ("Ready: all checks have passed.", 0)),
        ("GPUs", {"is_skipped": True}, ("No problem was found. Not checked: GPUs.", 0)),
        ("storage", {"remedy": "r"}, ("Not ready. To fix: storage.", 1)),
        (
            "operator",
            {"is_skipped": True},
            ("No problem was found, but it is unknown whether jobs would run. Not checked: operator.", 3),
        ),
    ],
)
def test_the_summary_names_what_was_not_checked(check, fields, expected):
    findings = [Finding(check=check, found="", **fields)]
    assert verdict(findings, is_strict=True) == expected
    assert verdict(findings) == (expected[0], int("remedy" in fields))


@pytest.mark.parametrize(("lacked", "status"), [(("list", "secrets"), "ok"), (("list", "pods"), "fix")])
def test_each_missing_permission_is_named_but_only_a_basic_one_needs_a_fix(lacked, status, monkeypatch):
    monkeypatch.setattr(doctor, "is_allowed", lambda _, *right: right != lacked)
    finding = doctor._rights(Listed())
    assert (finding.status, f"you may not {' '.join(lacked)}," in finding.found) == (status, True)


HOLDER = "fedjob-operator-7648d9c5b7-x2k4q"


@pytest.mark.parametrize(
    ("holder", "pods", "is_tenant", "status"),
    [
        (HOLDER, [{"name": HOLDER}], True, "ok"),
        (HOLDER, [], True, "skipped"),
        (HOLDER, [], False, "fix"),
        (HOLDER, [{"name": HOLDER, "deletionTimestamp": "now"}], False, "fix"),
        ("my-operator-laptop", [], False, "ok"),  # runs outside the cluster
    ],
)
def test_a_fresh_lease_counts_only_while_its_pod_exists(holder, pods, is_tenant, status, monkeypatch):
    monkeypatch.setattr(doctor, "utc_now", lambda: EPOCH)
    cluster = Listed(leases=[lease(10, holder)], pods=[{"metadata": pod} for pod in pods], is_tenant=is_tenant)
    assert doctor._operator(cluster).status == status


def test_the_lease_decides_if_its_pod_may_not_be_read(monkeypatch):
    class WithoutPods(Listed):
        def items(self, path, **_):
            if path.endswith("/pods"):
                raise ClusterError("you need permission to list it", reason="Forbidden")
            return super().items(path)

    monkeypatch.setattr(doctor, "utc_now", lambda: EPOCH)
    assert doctor._operator(WithoutPods(leases=[lease(10, HOLDER)])).status == "ok"


@pytest.mark.parametrize(
    ("age", "replicas", "conditions", "is_starting"),
    [
        (5, 1, [], True),
        (900, 1, [{"type": "Progressing", "status": "True", "lastUpdateTime": EPOCH.isoformat()}], True),
        (900, 1, [], False),
        (900, 1, [{"type": "Progressing", "status": "False", "lastUpdateTime": EPOCH.isoformat()}], False),
        (5, 0, [], False),
        (5, 1, [{"type": "ReplicaFailure", "status": "True"}], False),
    ],
)
def test_an_operator_that_was_just_rolled_out_is_starting(age, replicas, conditions, is_starting, monkeypatch):
    monkeypatch.setattr(doctor, "utc_now", lambda: EPOCH)
    operator = deployment() | {"status": {"conditions": conditions}}
    operator["metadata"]["creationTimestamp"] = (EPOCH - timedelta(seconds=age)).isoformat()
    operator["spec"]["replicas"] = replicas
    finding = doctor._operator(Listed(deployments=[operator]))
    assert (finding.status, "still starting" in finding.found) == ("fix", is_starting)
