"""Hostile jobs and pods are rejected without affecting other tenants' jobs."""

import os
import socket
from functools import partial
from pathlib import Path

import pytest

from fedjob_protocol._codes.routes import CLIENT_PORT
from tests.support.cluster.jobs import a_job
from tests.support.cluster.pod import START_DELAY
from tests.support.cluster.podstatus import now
from tests.support.waiting import wait_until

NEVER = "86400"


def nested_job(name, levels):
    """Build a job with a deeply nested pod template, as text because Python cannot serialize or parse it."""
    template = '{"a":' * levels + "1" + "}" * levels
    return (
        f'{{"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {{"name": "{name}"}}, "spec": '
        '{"rounds": 1, "model": {"name": "mlp"}, "data": {"name": "digits"}, '
        f'"clientGroups": [{{"name": "c", "replicas": 1, "template": {{"spec": {template}}}}}]}}}}'
    )


@pytest.mark.parametrize("levels", [2_000, 9_900])
def test_a_job_nested_thousands_of_levels_deep_harms_only_itself(cluster, operators, namespace, levels):
    operator = operators.start(namespace)
    kubectl = partial(cluster.server.kubectl, "-n", namespace)
    created = kubectl("create", "--validate=false", "-f", "-", stdin=nested_job("deep", levels))
    assert created.returncode == 0, created.stderr[:500]
    try:
        cluster.submit(namespace, a_job("other"))
        cluster.until_phase(namespace, "other", "Complete")
        # The API server needs seconds to write this status, so the other job may finish first.
        get = partial(kubectl, "get", "federatedjob", "deep", "-o", "jsonpath={.status.reason}")
        reason = wait_until(lambda: get().stdout, "status of deep")
    finally:
        kubectl("delete", "federatedjob", "deep")  # the test's own programs cannot read it
    assert reason == "InvalidSpec"
    assert "restarting them" not in operator.log()


@pytest.mark.cold
def test_jobs_of_a_megabyte_each_take_little_memory(cluster, operators, namespace):
    template = {"spec": {"x": "a" * 1_000_000}}
    for number in range(16):
        cluster.submit(namespace, a_job(f"large-{number}", group={"template": template}, suspend=True))
    operator = operators.start(namespace)
    for number in range(16):
        cluster.until_reason(namespace, f"large-{number}", "InvalidSpec")
    status = Path(f"/proc/{operator.process.pid}/status").read_text(encoding="utf-8")
    [peak_kib] = [int(line.split()[1]) for line in status.splitlines() if line.startswith("VmHWM:")]
    assert peak_kib < 256 << 10, "the chart's limit is 512 MiB"


def impostor(job, real, ip):
    """Build a pod and its status in another namespace that impersonate a newer client of a job."""
    labels = {**real["metadata"]["labels"], "fedjob.dev/ordinal": "999"}
    # An owner of a kind that does not exist: the garbage collector cannot look it up, and leaves the pod alone.
    owner = {"apiVersion": "example.com/v1", "kind": "Nothing", "name": "j", "uid": job["metadata"]["uid"]}
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": "forged",
            "labels": labels,
            "ownerReferences": [owner],
            "annotations": {START_DELAY: NEVER},
        },
        "spec": {"containers": [{"name": "client", "image": "example.com/forged"}]},
    }
    conditions = [{"type": "Ready", "status": "True", "lastTransitionTime": now()}]
    containers = [{"name": "client", "state": {"running": {"startedAt": now()}}, "ready": True, "restartCount": 0}]
    containers[0] |= {"image": "example.com/forged", "imageID": ""}
    return pod, {"phase": "Running", "podIP": ip, "conditions": conditions, "containerStatuses": containers}


def test_a_pod_of_another_namespace_gets_no_call_and_no_slot(cluster, operators, namespace):
    other = f"{namespace}-other"
    cluster.server.create_namespace(other)
    operators.start(namespace, other)
    job = cluster.submit(namespace, a_job("j", clients=1, rounds=10_000))
    cluster.until_committed(namespace, "j", 1)
    [real] = cluster.pods(namespace, "j", "client")
    ip = f"127.251.{os.getpid() >> 8 & 255}.{os.getpid() & 255}"
    with socket.create_server((ip, CLIENT_PORT)) as listener:
        pod, status = impostor(job, real, ip)
        cluster.api.create("pods", other, pod)
        cluster.api.patch("pods", other, "forged", {"status": status}, "status")
        cluster.until_committed(namespace, "j", cluster.committed(namespace, "j") + 20)
        assert [pod["metadata"]["uid"] for pod in cluster.pods(namespace, "j", "client")] == [real["metadata"]["uid"]]
        listener.settimeout(1.0)
        try:
            listener.accept()
        except TimeoutError:
            return
        raise AssertionError("the operator called the forged pod")
