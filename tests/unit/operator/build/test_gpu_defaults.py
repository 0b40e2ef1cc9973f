"""`gpus` selects the device, the image, the requests and the scratch space."""

import json
from dataclasses import replace

import pytest

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._build.limit_ranges import within
from fedjob_operator._core.lifecycle.acceptance import as_accepted
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._validation.gpus import gpu_contradictions
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import CLUSTER, a_job, chain_digest, seen, settled
from tests.unit.operator.build.test_code_steps import built, containers, variables

BEFORE = {
    "client": {"image": "client:1", "resources": {"requests": {"cpu": "50m"}}},
    "clientTorch": {"image": "torch:1"},
}
GPU = {"image": "cuda:1", "fakeImage": "torch-cpu:1", "resources": {"requests": {"cpu": "1500m", "memory": "8Gi"}}}
ON = JobSettings.model_validate(BEFORE | {"gpu": GPU})
ARCHIVE = {"configMap": "code", "digest": chain_digest(0)}


def accepted(builder, settings=ON):
    return as_accepted(builder.build(), replace(CLUSTER, jobs=settings))


def client(builder, settings=ON, role=PodRole.CLIENT):
    return containers(built(accepted(builder, settings), role, settings))["client"]


def limited(**limits):
    return {"spec": {"containers": [{"name": "client", "resources": {"limits": limits}}]}}


@pytest.mark.parametrize(
    ("spec", "group", "image"),
    [
        ({"model": {"name": "softmax"}}, {}, "cuda:1"),
        ({"model": {"name": "mlp"}}, {}, "torch:1"),
        ({"model": {"name": "mlp"}}, {"gpus": 0}, "client:1"),
        ({"model": {"name": "mlp"}}, {"gpus": 0, "template": limited(**{"nvidia.com/mig-1g.5gb": 1})}, "torch:1"),
        ({"model": {"name": "mlp"}}, {"image": "own:1"}, "own:1"),
        ({"model": {"name": "mlp"}}, {"device": "CPU"}, "client:1"),
        ({"code": ARCHIVE | {"torch": True}}, {"trainer": "own:Own", "device": "CPU"}, "torch-cpu:1"),
        ({"code": ARCHIVE | {"torch": True}}, {"trainer": "own:Own", "device": "CPU", "gpus": 0}, "torch:1"),
        ({"code": ARCHIVE}, {"trainer": "own:Own"}, "cuda:1"),
        ({"code": ARCHIVE | {"torch": True}}, {"trainer": "own:Own"}, "torch:1"),
        ({"code": ARCHIVE | {"fallback": True}}, {"trainer": "own:Own"}, "client:1"),
        ({}, {"trainer": "own:Own"}, "client:1"),
    ],
)
def test_gpus_select_the_image_that_can_use_them(spec, group, image):
    assert client(a_job().having(**spec).clients(1, **{"gpus": 1, **group}))["image"] == image


def test_requests_and_shared_memory_grow_with_the_gpus():
    pod = built(accepted(a_job().clients(1, gpus=3)), settings=ON)
    requests = containers(pod)["client"]["resources"]["requests"]
    assert requests == {"cpu": "4500m", "memory": "24Gi", "nvidia.com/gpu": "3"}
    scratch = {volume["name"]: volume["emptyDir"] for volume in pod["spec"]["volumes"]}
    assert scratch["shm"] == {"medium": "Memory", "sizeLimit": "48Gi"}
    assert scratch["home"] == scratch["tmp"] == {"sizeLimit": "200Gi"}


def test_requests_stay_within_the_limits_of_template_chart_and_namespace():
    assert "memory" not in client(a_job().clients(1, gpus=1, template=limited(memory="2Gi")))["resources"]["requests"]
    chart = JobSettings.model_validate({"client": {"image": "a", "resources": {"limits": {"cpu": 1}}}, "gpu": GPU})
    assert client(a_job().clients(1, gpus=1), chart)["resources"]["requests"]["cpu"] == "1"
    item = {"type": "Container", "default": {"memory": "3Gi"}, "defaultRequest": {"memory": "1Gi"}, "max": {"cpu": 8}}
    requests = client(a_job().clients(1, gpus=1), within(ON, [{"spec": {"limits": [item]}}]))["resources"]["requests"]
    assert (requests["cpu"], requests["memory"]) == ("1500m", "3Gi")


def device_of(container):
    return json.loads(variables(container)["FEDJOB_CONFIG"])["device"]


RESTRICTED = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
SERVER = {"name": "server", "image": "a", "securityContext": RESTRICTED, "resources": {"limits": {"nvidia.com/gpu": 1}}}
SIDECAR = {"spec": {"containers": [SERVER]}}


@pytest.mark.parametrize(
    ("group", "device"),
    [
        ({"gpus": 1}, "GPU"),
        ({"template": limited(**{"nvidia.com/mig-1g.5gb": 1})}, "GPU"),
        ({"gpus": 1, "device": "CPU"}, "CPU"),
        ({"template": SIDECAR}, "Auto"),
        ({}, "Auto"),
    ],
)
def test_a_client_has_to_use_the_gpus_that_it_holds(group, device):
    assert device_of(client(a_job().clients(1, **group))) == device


def test_fake_gpus_are_held_with_the_usual_requests():
    resources = client(a_job().clients(1, gpus=2, device="CPU"))["resources"]
    assert resources == {"requests": {"cpu": "50m", "nvidia.com/gpu": "2"}, "limits": {"nvidia.com/gpu": "2"}}


@pytest.mark.parametrize("device", ["Auto", "GPU"])
def test_only_an_evaluator_with_gpus_needs_one(device):
    builder = a_job().having(code=ARCHIVE).clients(1, gpus=1, device=device, trainer="own:Own")
    without, having = (client(builder.evaluated(gpus=gpus), role=PodRole.EVALUATOR) for gpus in (0, 1))
    assert (device_of(without), without["image"], without["resources"]) == ("Auto", "client:1", ON.client.resources)
    assert (device_of(having), having["image"]) == ("GPU", "cuda:1")


def test_a_client_counts_the_cards_of_its_claim():
    template = {"spec": {"containers": [{"name": "client", "resources": {"claims": [{"name": "gpu"}]}}]}}
    container = client(a_job().clients(1, template=template, device="GPU"))
    assert (container["image"], variables(container)["FEDJOB_GPUS"]) == ("torch:1", "visible")


@pytest.mark.parametrize(("device", "gpus", "is_refused"), [("Auto", 0, True), ("Auto", 2, False), ("CPU", 0, False)])
def test_an_evaluator_needs_a_gpu_for_each_rank(device, gpus, is_refused):
    builder = a_job().clients(1, gpus=2, device=device, trainer="train.py", torchrunProcesses=2).evaluated(gpus=gpus)
    job, _ = settled(builder, seen().checked(), platform=CLUSTER)
    assert (job.status.reason == Reason.INVALID_SPEC) is is_refused
    assert job.status.message.startswith("spec.evaluation.gpus") is is_refused


TABLE = {"name": "table", "path": "/rows.csv", "parameters": {"label": "sick"}}
WEIGHTED = TABLE | {"parameters": {"label": "sick", "classWeights": "Balanced"}}
NOISE = {"differential": {"unit": "Record", "maxEpsilon": 3, "delta": 1e-5, "clipNorm": 1, "noiseMultiplier": 1}}


@pytest.mark.parametrize(
    ("spec", "cause"),
    [
        ({"model": {"name": "poisson"}, "data": TABLE}, "never trains on a GPU"),
        ({"model": {"name": "logistic"}, "data": WEIGHTED}, "classWeights"),
        ({"model": {"name": "mlp"}, "privacy": NOISE}, "differential privacy"),
        ({"model": {"name": "mlp"}, "evaluation": {"gpus": 1}}, "evaluated on the CPU"),
    ],
)
def test_gpus_that_a_built_in_model_never_uses_are_refused(spec, cause):
    def problems(**group):
        return [
            problem.message for problem in gpu_contradictions(a_job().having(**spec).clients(1, **group).build().spec)
        ]

    (message,) = problems(gpus=1)
    assert cause in message
    assert problems(gpus=1, device="CPU") == problems(gpus=1, trainer="own:Own") == []


@pytest.mark.parametrize("model", ["linear", "logistic", "softmax", "mlp", "cnn", "text-classifier", "of-an-own-image"])
def test_models_that_may_use_a_gpu_get_one(model):
    spec = a_job().having(model={"name": model}, data=TABLE).clients(1, gpus=1).build().spec
    assert list(gpu_contradictions(spec)) == []
