"""A job reports within a minute why it is waiting, and continues once the cause is fixed."""

import json
from pathlib import Path

from fedjob_protocol._codes.reasons import Reason
from tests.e2e.jobs import JOB_SECONDS, REASON_SECONDS, UNEVALUATED, digits, fix_group, is_complete
from tests.support.kubectl import RESOURCE, Kubectl
from tests.support.runs import fedjob


def wait_for_reason(kubectl: Kubectl, name: str, reason: str) -> str:
    """Wait until a job shows a reason, which `fedjob describe` explains; return its message."""
    status = kubectl.wait_for_job(name, lambda status: status.get("reason") == reason, reason, REASON_SECONDS)
    described = fedjob("describe", name, "-n", kubectl.namespace, "-o", "json", cwd=Path.cwd())
    info = json.loads(described.stdout)
    assert info["cause"]
    advice = Reason(info["reason"]).remedy.partition(" On one machine")[0]
    assert info["remedy"].startswith(advice.replace("NAME", f"{name} -n {kubectl.namespace}"))
    return status["message"]


def with_memory(limit: str) -> dict:
    container = {"name": "client", "resources": {"requests": {"memory": "16Mi"}, "limits": {"memory": limit}}}
    return {"template": {"spec": {"containers": [container]}}}


def test_what_a_kubelet_reports_is_explained_and_fixable(kubectl, loaded_images):
    volume = {"name": "sites", "configMap": {"name": "sites"}}
    container = {"name": "client", "volumeMounts": [{"name": "sites", "mountPath": "/sites"}]}
    mounting = {"template": {"spec": {"volumes": [volume], "containers": [container]}}}
    groups = {
        "mount": mounting,
        "image": {"image": "registry.invalid/nowhere/client:1"},
        "small": with_memory("40Mi"),
        "wrong": {"image": loaded_images["aggregator"]},
    }
    for name, group in groups.items():
        kubectl.apply(digits(name, rounds=1, clients=1, group=group | {"backoffLimit": 100}, **UNEVALUATED))

    assert 'configmap "sites" not found' in wait_for_reason(kubectl, "mount", "VolumeMountFailed")
    kubectl.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "sites"}, "data": {"a": "1"}})
    wait_for_reason(kubectl, "wrong", "ContainerCannotRun")
    kubectl("delete", RESOURCE, "wrong")
    assert "137" in wait_for_reason(kubectl, "small", "OOMKilled")
    fix_group(kubectl, "small", with_memory("1Gi"))
    assert "registry.invalid/nowhere/client:1" in wait_for_reason(kubectl, "image", "ImagePullFailed")
    fix_group(kubectl, "image", {"image": loaded_images["client"]})
    for name in ("small", "image", "mount"):
        kubectl.wait_for_job(name, is_complete, "Complete", JOB_SECONDS + 120)  # a mount is retried after a backoff


def test_an_exceeded_quota_is_reported_and_fixable(kubectl):
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "pods"}, "spec": {"hard": {"pods": "2"}}}
    kubectl.apply(quota)
    kubectl.apply(digits("many", rounds=1, clients=2, **UNEVALUATED))
    assert "quota" in wait_for_reason(kubectl, "many", "QuotaExceeded")
    kubectl("delete", "resourcequota", "pods")
    kubectl.wait_for_job("many", is_complete, "Complete", JOB_SECONDS)
