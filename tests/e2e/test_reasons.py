"""A job reports within a minute why it is waiting, and continues once the cause is fixed."""

import json
from pathlib import Path

from fedjob_protocol._codes.reasons import Reason
from tests.e2e.jobs import JOB_SECONDS, REASON_SECONDS, digits, fix_group, is_complete, job_selector
from tests.support.kubectl import Kubectl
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


def test_a_bad_image_is_reported_and_fixable(kubectl, loaded_images):
    kubectl.apply(digits("image", rounds=2, group={"image": "registry.invalid/nowhere/client:1"}))
    assert "registry.invalid/nowhere/client:1" in wait_for_reason(kubectl, "image", "ImagePullFailed")
    fix_group(kubectl, "image", {"image": loaded_images["client"]})
    kubectl.wait_for_job("image", is_complete, "Complete", JOB_SECONDS)


def test_a_client_without_enough_memory_is_reported_and_fixable(kubectl):
    def limited(memory: str) -> dict:
        container = {"name": "client", "resources": {"requests": {"memory": "16Mi"}, "limits": {"memory": memory}}}
        return {"template": {"spec": {"containers": [container]}}, "backoffLimit": 0}

    kubectl.apply(digits("small", rounds=2, clients=2, group={**limited("40Mi"), "backoffLimit": 100}))
    assert "137" in wait_for_reason(kubectl, "small", "OOMKilled")
    fix_group(kubectl, "small", {"template": limited("1Gi")["template"]})
    kubectl.wait_for_job("small", is_complete, "Complete", JOB_SECONDS)


def test_an_image_without_the_program_is_reported(kubectl, loaded_images):
    kubectl.apply(digits("wrong", rounds=2, group={"image": loaded_images["aggregator"], "backoffLimit": 100}))
    kubectl.wait_for_job(
        "wrong",
        lambda status: status.get("reason") == "ContainerCannotRun",
        "ContainerCannotRun",
        REASON_SECONDS,
    )


def test_a_rejected_template_is_reported_before_anything_is_created(kubectl):
    template = {"spec": {"containers": [{"name": "client", "securityContext": {"privileged": True}}]}}
    kubectl.apply(digits("bold", rounds=2, group={"template": template}))
    assert "privileged" in wait_for_reason(kubectl, "bold", "InvalidPodTemplate")
    assert not kubectl.names("pods", job_selector("bold"))


def test_a_volume_that_cannot_be_mounted_is_reported_and_fixable(kubectl):
    volume = {"name": "sites", "configMap": {"name": "sites"}}
    container = {"name": "client", "volumeMounts": [{"name": "sites", "mountPath": "/sites"}]}
    template = {"spec": {"volumes": [volume], "containers": [container]}}
    kubectl.apply(digits("mount", rounds=2, group={"template": template}))
    assert 'configmap "sites" not found' in wait_for_reason(kubectl, "mount", "VolumeMountFailed")
    kubectl.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "sites"}, "data": {"a": "1"}})
    # The kubelet retries with a backoff of up to two minutes.
    kubectl.wait_for_job("mount", is_complete, "Complete", JOB_SECONDS + 120)


def test_an_exceeded_quota_is_reported_and_fixable(kubectl):
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "pods"}, "spec": {"hard": {"pods": "2"}}}
    kubectl.apply(quota)
    kubectl.apply(digits("many", rounds=2, clients=3, evaluation={"modes": []}, objective=None))
    assert "quota" in wait_for_reason(kubectl, "many", "QuotaExceeded")
    kubectl("delete", "resourcequota", "pods")
    kubectl.wait_for_job("many", is_complete, "Complete", JOB_SECONDS)
