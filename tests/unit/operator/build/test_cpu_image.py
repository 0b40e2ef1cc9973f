"""The choice between the PyTorch images with and without CUDA."""

import pytest

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import Images
from fedjob_operator._build.limit_ranges import within
from fedjob_operator._build.pods import build_pod, server_deployment
from fedjob_operator._core.lifecycle.acceptance import as_accepted
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.context import Platform
from fedjob_operator._core.state.observed import PodRole
from tests.unit.operator.build.test_code_and_stores import CODE, GROUP
from tests.unit.operator.build.test_pods import a_job
from tests.unit.operator.build.test_serving import SERVING

CHART = {"client_torch": {"image": "cuda"}, "client_torch_cpu": {"image": "cpu"}, "pod_security": "privileged"}
BOTH = JobSettings(**CHART)
ONLY_CUDA = JobSettings(client_torch={"image": "cuda"})
GPU = {"limits": {"nvidia.com/gpu": 1}}


def platform(settings):
    return Platform(jobs=settings, images=Images(client="plain", aggregator="aggregator"))


def accepted(settings=BOTH, group=None, *, torch=True, **spec):
    job = a_job(clientGroups=[GROUP | (group or {})], code={**CODE, "torch": torch}, **spec)
    return as_accepted(job.model_copy(update={"status": FederatedJobStatus()}), platform(settings))


def image(job, settings=BOTH, role=PodRole.CLIENT):
    return build_pod(job, CreatePod(role=role, index=0, ordinal=0), settings)["spec"]["containers"][0]["image"]


def client(**fields):
    return {"spec": {"containers": [{"name": "client", **fields}]}}


def test_each_pod_gets_the_image_for_its_own_devices():
    roles = (PodRole.CLIENT, PodRole.EVALUATOR, PodRole.AGGREGATOR)
    assert [image(accepted(group={"gpus": 1}), role=role) for role in roles] == ["cuda", "cpu", "aggregator"]
    assert [image(accepted(evaluation={"gpus": 1}), role=role) for role in roles] == ["cpu", "cuda", "aggregator"]
    servers = server_deployment(accepted(), SERVING, BOTH)["spec"]["template"]
    assert servers["spec"]["containers"][0]["image"] == "cpu"
    assert image(accepted(torch=False)) == "plain"
    assert image(accepted(group={"template": client(resources={"limits": {"memory": "8Gi"}})})) == "cpu"


@pytest.mark.parametrize(
    "template",
    [
        client(resources=GPU),
        client(resources={"limits": {"example.com/slice": 1}}),
        client(resources={"claims": [{"name": "card"}]}),
        client(env=[{"name": "NVIDIA_VISIBLE_DEVICES", "value": "all"}]),
        client(env=[{"name": "NVIDIA_VISIBLE_DEVICES", "valueFrom": {"configMapKeyRef": {"name": "a", "key": "b"}}}]),
        client(securityContext={"privileged": True}),
        client(image="cuda"),
        {"spec": {"containers": [{"name": "sidecar", "image": "x", "resources": GPU}]}},
        {"spec": {"runtimeClassName": "nvidia"}},
        {"spec": {"volumes": [{"name": "card", "hostPath": {"path": "/dev/nvidia0"}}]}},
        {"metadata": {"annotations": {"gpu-fraction": "0.5"}}},
        {"metadata": {"annotations": {"cdi.k8s.io/card": "example.com/card=0"}}},
    ],
)
def test_a_template_of_the_job_or_the_chart_keeps_cuda(template):
    assert image(accepted(group={"template": template})) == "cuda"
    assert image(accepted(), JobSettings(**CHART, template=template)) == "cuda"


def test_routes_outside_of_templates_keep_cuda():
    assert image(accepted(group={"device": "GPU"})) == "cuda"
    assert image(accepted(group={"image": "cuda"})) == "cuda"
    assert image(accepted(commonMetadata={"annotations": {"gpu-memory": "2000"}})) == "cuda"
    assert image(accepted(), JobSettings(**CHART, client={"image": "plain", "resources": GPU})) == "cuda"
    limit_range = {"spec": {"limits": [{"type": "Container", "default": GPU["limits"]}]}}
    assert image(accepted(), within(BOTH, [limit_range])) == "cuda"


@pytest.mark.parametrize(("before", "after", "kept"), [(ONLY_CUDA, BOTH, "cuda"), (BOTH, ONLY_CUDA, "cpu")])
def test_an_accepted_job_keeps_its_image_when_the_chart_changes(before, after, kept):
    assert image(as_accepted(accepted(before), platform(after)), after) == kept
