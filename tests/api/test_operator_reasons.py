"""A job reports the cluster's message when it waits or fails, and continues once the cause is fixed.

Further reasons, which need a real node, are in ``tests/e2e``.
"""

import re

import pytest

from tests.support.cluster.cluster import OWNED
from tests.support.cluster.jobs import a_job, a_steered_job, hold, release, steered_template
from tests.support.waiting import wait_until


def in_template(**spec):
    """Build a group with extra pod fields."""
    return {"template": {"spec": spec}}


def in_container(**fields):
    """Build a group with extra container fields."""
    return in_template(containers=[{"name": "client", **fields}])


def until(cluster, namespace, reason, name="j"):
    """Wait until the job's own reason is this one; return its message."""
    return cluster.until(
        namespace, name, lambda status: status.get("reason") == reason and status["message"], f"reason {reason}"
    )


def test_unschedulable_pods(cluster, home):
    cluster.submit(home, a_job("j", group=in_template(nodeSelector={"disk": "fast"})))
    assert "didn't match Pod's node affinity/selector" in until(cluster, home, "Unschedulable")
    cluster.fix_group(home, "j", template=None)
    cluster.until_phase(home, "j", "Complete")


def test_a_missing_volume(cluster, home):
    volume = {"name": "d", "persistentVolumeClaim": {"claimName": "records"}}
    cluster.submit(home, a_job("j", group=in_template(volumes=[volume])))
    assert '"records" not found' in until(cluster, home, "VolumeUnavailable")
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    claim = {"kind": "PersistentVolumeClaim", "apiVersion": "v1", "metadata": {"name": "records"}, "spec": spec}
    cluster.api.create("persistentvolumeclaims", home, claim)
    cluster.until_phase(home, "j", "Complete")


def test_a_pod_that_is_refused_after_the_job_was_accepted(cluster, home, folder):
    hold(folder, 1)
    template = steered_template(folder)
    template["spec"]["containers"][0]["resources"] = {"limits": {"cpu": "2"}}
    cluster.submit(home, a_steered_job("j", folder, group={"template": template}))
    cluster.until_committed(home, "j", 0)

    limits = {"metadata": {"name": "small"}, "spec": {"limits": [{"type": "Container", "max": {"cpu": "1"}}]}}
    cluster.api.create("limitranges", home, limits)
    cluster.crash((home, "j-client-0-0"))

    assert "maximum cpu usage per Container is 1, but limit is 2" in until(cluster, home, "PodRefused")
    cluster.api.delete("limitranges", home, "small")
    release(folder, 1)
    cluster.until_phase(home, "j", "Complete")


RESTRICTED = {"pod-security.kubernetes.io/enforce": "restricted"}


def test_a_job_runs_in_a_restricted_namespace(cluster, home):
    cluster.api.patch("namespaces", None, home, {"metadata": {"labels": RESTRICTED}})
    cluster.submit(home, a_job("j", evaluation={"modes": ["Evaluator"]}))
    cluster.until_phase(home, "j", "Complete")


@pytest.mark.parametrize(
    ("group", "message"),
    [
        (in_container(ports=[{"containerPort": 99999}]), r"spec.clientGroups\[0\].template.*containerPort"),
        (in_template(nodeSelectr={"disk": "fast"}), 'unknown field "spec.nodeSelectr"'),
        (
            {"gpus": 1, **in_container(resources={"limits": {"nvidia.com/mig-1g.5gb": 1}})},
            r"spec.clientGroups\[0\].template: it sets nvidia.com/mig-1g.5gb: 1, but gpus is 1",
        ),
    ],
)
def test_an_invalid_template_is_reported_before_anything_is_created(cluster, home, group, message):
    cluster.submit(home, a_job("j", group=group))
    assert re.search(message, until(cluster, home, "InvalidPodTemplate"))
    assert cluster.leftovers(home, [*OWNED, "persistentvolumeclaims"]) == []
    cluster.fix_group(home, "j", template=None, gpus=None)
    cluster.until_phase(home, "j", "Complete")


def test_the_default_job_runs_in_a_namespace_with_a_limit_range(cluster, home):
    limits = {"limits": [{"type": "Container", "max": {"cpu": "2", "memory": "2Gi"}}]}
    cluster.api.create("limitranges", home, {"metadata": {"name": "small"}, "spec": limits})
    cluster.submit(home, a_job("j", evaluation={"modes": ["Evaluator"]}))
    cluster.until_phase(home, "j", "Complete")


def test_a_client_that_is_evicted_is_replaced(cluster, home, folder):
    """The start of round 1 annotates the job, so the first status about the eviction may be refused."""
    hold(folder, 1)
    job = cluster.submit(home, a_steered_job("j", folder, group={"template": steered_template(folder)}))
    cluster.until_committed(home, "j", 0)

    cluster.evict((home, "j-client-0-0"), "The node was low on resource: memory.")

    # The reason lasts only until the next pod exists.
    version = job["metadata"]["resourceVersion"]
    wait_until(lambda: "Evicted" in [each.get("reason") for each in cluster.statuses_since(home, version)], "Evicted")
    release(folder, 1)
    cluster.until_phase(home, "j", "Complete")
    (stop,) = cluster.status(home, "j")["stoppedPods"]
    assert (stop["role"], stop["ordinal"], stop["reason"], stop["isFailure"]) == ("client", 0, "Evicted", False)
    message = "pod client-0-0: The node was low on resource: memory. (does not count as a failure)"
    assert message in [event["message"] for event in cluster.events(home) if event["reason"] == "Evicted"]


def test_the_volume_of_another_job(cluster, home):
    cluster.submit(home, a_job("first", rounds=1))
    cluster.until_phase(home, "first", "Complete")
    (claim,) = cluster.api.list("persistentvolumeclaims", home)
    cluster.delete(home, "first")
    wait_until(lambda: not cluster.pods(home, "first"), "the end of the first job's pods")

    name = claim["metadata"]["name"]
    cluster.submit(home, a_job("j", aggregator={"storage": {"claimName": name}}))

    cluster.until_phase(home, "j", "Failed")
    assert claim["metadata"]["labels"]["fedjob.dev/job-uid"] in until(cluster, home, "ForeignVolume")
    assert cluster.committed(home, "j") == -1


def test_a_job_that_does_not_start_releases_its_pods(cluster, home):
    cluster.submit(home, a_job("j", startupDeadlineSeconds=3, group={"image": "missing/client:1"}))
    cluster.until_reason(home, "j", "StartupDeadlineExceeded")
    assert "not started within 3 s" in cluster.condition(home, "j", "Progressing")["message"]
    wait_until(lambda: not cluster.pods(home, "j"), "the release of all pods")


def test_a_client_of_another_release(cluster, home, tmp_path):
    code = "import fedjob_protocol._codes.routes as v; v.PROTOCOL_VERSION += 7"
    (tmp_path / "sitecustomize.py").write_text(code, encoding="utf-8")
    cluster.submit(home, a_job("j", group=in_container(env=[{"name": "PYTHONPATH", "value": str(tmp_path)}])))
    until(cluster, home, "ProtocolMismatch")
    cluster.fix_group(home, "j", template=None)
    cluster.until_phase(home, "j", "Complete")
