"""The Job of a training pod, and the templates that a site may give it."""

import pytest

from fedjob_agent._pods.kubernetes.documents import AgentPod, PodOrder, slot_of, training_job
from fedjob_agent._pods.kubernetes.template import check_template
from fedjob_client._policy.pod_settings import PodSettings
from fedjob_client.errors import SettingsError
from fedjob_protocol._kubernetes.pods.needs import Needs

AGENT = AgentPod(name="agent-1", uid="uid-1")
CLAIMS = {
    "volumes": [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in ("scans", "bases")],
    "containers": [{"volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in ("scans", "bases")]}],
}


def site(spec=None, **fields):
    return PodSettings(image="site", agent_image="agent", state_claim="keys", template={"spec": spec or {}}, **fields)


def job(settings, *, is_pinned=False, data="scans", **order):
    check_template(settings)
    return training_job("training-1", PodOrder(job_uid="j", data=data, **order), settings, AGENT, is_pinned=is_pinned)


def pod(settings, **order):
    return job(settings, **order)["spec"]["template"]["spec"]


def variables(container):
    return {variable["name"]: variable.get("value") for variable in container["env"]}


def test_the_jobs_image_follows_a_probe_of_the_agents_image_without_data_or_gpus():
    spec = pod(site(CLAIMS), image="theirs", gpus=2)
    (probe,), (trainer,) = spec["initContainers"], spec["containers"]
    assert (probe["image"], trainer["image"]) == ("agent", "theirs")
    assert [mount["name"] for mount in probe["volumeMounts"]] == ["tmp"]
    assert variables(probe)["NVIDIA_VISIBLE_DEVICES"] == "void"
    assert trainer["resources"]["limits"] == {"nvidia.com/gpu": "2"}
    assert variables(trainer)["FEDJOB_GPUS"] == "2"
    assert "NVIDIA_VISIBLE_DEVICES" not in variables(trainer)
    assert (spec["automountServiceAccountToken"], spec["enableServiceLinks"]) == (False, False)


@pytest.mark.parametrize(
    ("resources", "cpu", "memory"),
    [({}, "4", "16Gi"), ({"requests": {"memory": "40Gi"}}, "4", "40Gi"), ({"limits": {"cpu": "3"}}, "3", "16Gi")],
)
def test_a_pod_requests_room_for_each_gpu_within_the_sites_limits(resources, cpu, memory):
    (trainer,) = pod(site({"containers": [{"resources": resources}]}), gpus=2)["containers"]
    assert trainer["resources"]["requests"] == {"cpu": cpu, "memory": memory, "nvidia.com/gpu": "2"}


def test_several_pods_are_one_job_and_divide_the_sites_limits():
    resources = {"limits": {"cpu": "1", "memory": "12Gi"}, "requests": {"cpu": "500m", "memory": "1Gi"}}
    settings = site({"containers": [{"resources": resources}]}, queue="gpus")
    order = PodOrder(job_uid="j", data="scans", gpus=1, nodes=3)
    whole = training_job("training-1", order, settings, AGENT, is_pinned=False, slot="0")
    spec = whole["spec"]
    assert (spec["completionMode"], spec["parallelism"], spec["completions"]) == ("Indexed", 3, 3)
    assert (spec["suspend"], spec["backoffLimit"]) == (True, 0)
    assert slot_of(whole) == slot_of(spec["template"]) == "0"
    each = {"cpu": "333m", "memory": "4Gi", "nvidia.com/gpu": "1"}
    assert spec["template"]["spec"]["containers"][0]["resources"] == {"limits": each, "requests": each}
    assert slot_of(job(settings)["spec"]["template"]) is None


def test_the_volume_of_the_state_grows_to_the_jobs_disk_space():
    volumes = pod(site(), needs=Needs(ephemeral_storage="900Gi"))["volumes"]
    assert {"name": "state", "emptyDir": {"sizeLimit": "900Gi"}} in volumes


def test_a_pod_without_gpus_sees_none_whatever_the_template_says():
    given = [{"name": "NVIDIA_VISIBLE_DEVICES", "value": "all"}, {"name": "TZ", "value": "UTC"}]
    (trainer,) = pod(site({"containers": [{"env": given}]}))["containers"]
    assert trainer["image"] == "site"
    assert variables(trainer).items() >= {"NVIDIA_VISIBLE_DEVICES": "void", "TZ": "UTC", "HF_HUB_OFFLINE": "1"}.items()


def test_a_waiver_removes_the_probe_and_lets_bases_be_downloaded():
    spec = pod(site(waives_isolation=True))
    assert "initContainers" not in spec
    assert "HF_HUB_OFFLINE" not in variables(spec["containers"][0])


@pytest.mark.parametrize(("data", "expected"), [("scans", {"scans", "bases"}), ("notes", {"bases"})])
def test_a_job_gets_only_its_claims_and_cannot_write_to_them(data, expected):
    spec = pod(site(CLAIMS, only_for={"scans": ("scans",)}), data=data)
    assert {volume["name"] for volume in spec["volumes"] if "emptyDir" not in volume} == expected
    assert {mount["name"] for mount in spec["containers"][0]["volumeMounts"] if mount.get("readOnly")} == expected


def test_only_a_queued_job_starts_suspended():
    queued = job(site(queue="gpus"))
    assert queued["metadata"]["labels"]["kueue.x-k8s.io/queue-name"] == "gpus"
    assert (queued["spec"]["suspend"], job(site())["spec"]["suspend"]) == (True, False)


def test_a_pinned_pod_keeps_the_sites_affinity():
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    given = {"nodeAffinity": {"a": 1}, "podAffinity": {required: [{"b": 2}]}}
    affinity = pod(site({"affinity": given}), is_pinned=True)["affinity"]
    first, second = affinity["podAffinity"][required]
    assert (affinity["nodeAffinity"], first) == ({"a": 1}, {"b": 2})
    assert second["labelSelector"] == {"matchLabels": {"fedjob.dev/site-role": "agent"}}


def test_a_template_cannot_take_a_pod_out_of_its_network_policy():
    settings = PodSettings(image="site", template={"metadata": {"labels": {"fedjob.dev/site-role": "agent"}}})
    assert job(settings)["spec"]["template"]["metadata"]["labels"]["fedjob.dev/site-role"] == "training"


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"hostNetwork": True}, "spec.hostNetwork is not allowed"),
        ({"initContainers": [{"name": "early"}]}, "spec.initContainers"),
        ({"serviceAccountName": "agent"}, "spec.serviceAccountName"),
        ({"containers": [{}, {}]}, "only one container"),
        ({"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "keys"}}]}, "has the agent's keys"),
        ({"volumes": [{"name": "v", "secret": {"secretName": "invitation"}}]}, "v of the type secret"),
        ({"volumes": [{"name": "v", "projected": {"sources": [{"serviceAccountToken": {}}]}}]}, "type projected"),
        ({"volumes": [{"name": "v", "hostPath": {"path": "/"}}]}, "type hostPath"),
        ({"volumes": [{"name": "tmp", "persistentVolumeClaim": {"claimName": "big"}}]}, "has to be an emptyDir"),
        ({"containers": [{"volumeMounts": [{"name": "typo"}]}]}, "typo has no volume"),
        ({"containers": [{"envFrom": []}]}, "envFrom"),
        ({"containers": [{"env": [{"name": "A", "valueFrom": {"secretKeyRef": {}}}]}]}, "A would show a Secret"),
        ({"containers": [{"securityContext": {"privileged": True}}]}, "securityContext"),
        ({"containers": [{"resources": {"limits": {"rdma/hca": 1}}}]}, "limits.rdma/hca"),
        ({"volumes": ["data"]}, "no valid template"),
    ],
)
def test_a_template_that_gives_a_key_or_a_network_is_refused(spec, words):
    with pytest.raises(SettingsError, match=words):
        check_template(site(spec))


def test_a_second_network_is_refused():
    template = {"metadata": {"annotations": {"k8s.v1.cni.cncf.io/networks": "fast"}}}
    with pytest.raises(SettingsError, match="another network"):
        check_template(PodSettings(image="site", template=template))
