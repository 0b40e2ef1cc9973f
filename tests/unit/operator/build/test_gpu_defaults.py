"""With the chart's `jobs.gpu.enabled`, `gpus` selects the image, the requests and the scratch space."""

from dataclasses import replace

import pytest

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._build.limit_ranges import within
from fedjob_operator._core.lifecycle.acceptance import as_accepted
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import CLUSTER, a_job, chain_digest, record, seen, settled
from tests.unit.operator.build.test_code_steps import built, containers, variables

BEFORE = {
    "client": {"image": "client:1", "resources": {"requests": {"cpu": "50m"}}},
    "clientTorch": {"image": "torch:1"},
}
GPU = {"image": "cuda:1", "resources": {"requests": {"cpu": "1500m", "memory": "8Gi"}}}
OFF = JobSettings.model_validate(BEFORE)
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
        ({"model": {"name": "poisson"}}, {}, "client:1"),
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


def test_a_job_that_was_accepted_without_the_value_keeps_its_pods():
    job = accepted(a_job().clients(1, gpus=1), OFF)
    assert built(job, settings=ON) == built(job, settings=OFF)
    assert containers(built(job, settings=ON))["client"]["image"] == "client:1"


def test_a_pod_without_gpus_is_the_same_with_the_value():
    builder = a_job().clients(1, gpus=1).evaluated()
    assert client(builder, ON, PodRole.EVALUATOR) == client(builder, OFF, PodRole.EVALUATOR)


def test_a_client_counts_the_cards_of_its_claim():
    template = {"spec": {"containers": [{"name": "client", "resources": {"claims": [{"name": "gpu"}]}}]}}
    container = client(a_job().clients(1, template=template, device="GPU"))
    assert (container["image"], variables(container)["FEDJOB_GPUS"]) == ("torch:1", "visible")


@pytest.mark.parametrize(("settings", "gpus", "is_refused"), [(ON, 0, True), (ON, 2, False), (OFF, 0, False)])
def test_an_evaluator_needs_a_gpu_for_each_rank(settings, gpus, is_refused):
    builder = a_job().clients(1, gpus=2, trainer="train.py", torchrunProcesses=2).evaluated(gpus=gpus)
    job, _ = settled(builder, seen().checked(), platform=replace(CLUSTER, jobs=settings))
    assert (job.status.reason == Reason.INVALID_SPEC) is is_refused
    assert job.status.message.startswith("spec.evaluation.gpus") is is_refused


@pytest.mark.parametrize("settings", [ON, OFF])
def test_a_complete_job_that_has_trained_on_the_cpu_keeps_a_warning(settings):
    platform = replace(CLUSTER, jobs=settings)
    observed = seen().aggregator(committed=0).ready(0)
    job, _ = settled(a_job().clients(1, gpus=1).rounds(1).in_round(1, 0), observed, platform=platform)
    assert not job.status.warnings
    observed = seen().aggregator(committed=1).ready(0).round(1, RoundState.COMMITTED, record=record(1, 0))
    job, _ = settled(job, observed, platform=platform)
    (warning,) = job.status.warnings
    assert (job.status.phase, warning.reason) == ("Complete", "GpuUnused")
    assert ("jobs.gpu.enabled" in warning.message) is (settings is OFF)
