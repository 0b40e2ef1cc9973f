"""GPUs are counted as a node does, and unused ones are reported."""

import pytest

from fedjob._results.description import description
from fedjob_operator._adapters.kube.events import changes
from fedjob_operator._api.status import RecentRound
from fedjob_operator._core.state.actions import FetchInfo
from fedjob_operator._core.state.gpus import gpu_limits, gpus_of, names_gpu
from fedjob_operator._observations import Observations
from tests.support.builders import (
    CLUSTER,
    EPOCH,
    LOCAL,
    SeenBuilder,
    a_job,
    chain_digest,
    info,
    of_type,
    only,
    pod,
    seen,
    settled,
)


def container(gpus, more=None, **fields):
    return {"resources": {"limits": {"nvidia.com/gpu": gpus, **(more or {})}}, **fields}


@pytest.mark.parametrize("share", ["nvidia.com/gpumem", "nvidia.com/gpucores", "aliyun.com/gpu-mem"])
def test_a_share_of_a_gpu_is_no_gpu(share):
    pod = {"spec": {"containers": [container(1, {share: 3000})]}}
    assert (gpus_of(pod), gpu_limits(pod)) == (1, {"nvidia.com/gpu": "1"})
    assert names_gpu(f"Insufficient {share}")


NATIVE = container(1, restartPolicy="Always")


@pytest.mark.parametrize(
    ("init", "count"), [([container(1)], 1), ([NATIVE], 2), ([container(3), NATIVE], 3), ([NATIVE, container(3)], 4)]
)
def test_init_containers_count_while_they_run(init, count):
    assert gpus_of({"spec": {"initContainers": init, "containers": [container(1)]}}) == count


@pytest.mark.parametrize("problem", ["no NVIDIA driver", None])
def test_an_unused_gpu_is_a_condition_an_event_and_a_warning_until_it_is_used(problem):
    before, empty = a_job().clients(1, gpus=1).committed(1), seen().aggregator(committed=1)
    infos = {"client-0-0": info(0).model_copy(update={"device_problem": problem})}
    job, _ = settled(before, empty.ready(0).with_observed(infos=infos), platform=CLUSTER)
    (event,) = (change for change in changes(job.status, before.status) if change.reason == "GpuUnused")
    assert event.is_warning
    assert f"client 0: {problem or 'its log'}" in event.message
    assert not changes(job.status, job.status)
    job, _ = settled(job, empty, platform=CLUSTER)
    assert description(job, "j", EPOCH).warnings[0].startswith(event.message)
    job, _ = settled(job, empty.ready(0, backend="gpu"), platform=CLUSTER)
    assert job.status.holds("GpusUsed")
    assert not description(job, "j", EPOCH).warnings


def test_a_client_with_a_table_is_asked_once_more_after_it_has_trained():
    client, memory = pod(gpus_held=1), Observations()
    memory.learn(FetchInfo(pod=client), info(0, backend="gpu").model_copy(update={"has_table": True}))
    row = RecentRound(number=1, digest=chain_digest(1), contributors=(0,), committed_at=EPOCH)
    job = a_job().clients(1, gpus=1).committed(1).with_status(recent_rounds=(row,))
    job, step = settled(job, SeenBuilder(memory.look((client,))), platform=CLUSTER)
    memory.learn(only(step, FetchInfo), info(0, examples=5))
    job, step = settled(job, SeenBuilder(memory.look((client,))), platform=CLUSTER)
    assert (job.status.condition("GpusUsed").reason, of_type(step, FetchInfo)) == ("GpuUnused", [])
    assert memory.look((client,)).infos[client.incarnation].examples == 100


def answering(platform=CLUSTER, **fields):
    infos = {"client-0-0": info(0).model_copy(update=fields)}
    observed = seen().aggregator(committed=1).ready(0).with_observed(infos=infos)
    return settled(a_job().clients(1, gpus=2).committed(1), observed, platform=platform)[0]


@pytest.mark.parametrize(
    ("platform", "backend"),
    [(CLUSTER, "gpu"), (LOCAL, "cpu")],
    ids=["cluster", "local"],
)
def test_a_client_that_uses_one_of_two_gpus_is_named(platform, backend):
    job, named = (
        answering(platform, backend=backend, idle_gpus="uses 1 of 2"),
        "leaving GPUs idle: client 0: uses 1 of 2",
    )
    assert job.status.condition("GpusUsed").message == named
    assert job.status.message.endswith(named)
    assert description(job, "j", EPOCH).warnings[0].startswith(named)


def test_a_trainer_whose_device_is_not_known_is_neither_accused_nor_vouched_for():
    status = answering(is_backend_unknown=True, device_problem="it does not say").status
    assert (status.condition("GpusUsed"), status.condition("ClientsReady").reason) == (None, "ClientsReady")


def test_a_client_that_expects_to_use_its_gpus_is_asked_again_after_it_has_trained():
    client, memory = pod(gpus_held=2), Observations()
    memory.learn(FetchInfo(pod=client), info(0, backend="gpu"))
    row = RecentRound(number=1, digest=chain_digest(1), contributors=(0,), committed_at=EPOCH)
    job = a_job().clients(1, gpus=2).committed(1).with_status(recent_rounds=(row,))
    job, step = settled(job, SeenBuilder(memory.look((client,))), platform=CLUSTER)
    assert job.status.holds("GpusUsed")
    memory.learn(only(step, FetchInfo), info(0, backend="gpu").model_copy(update={"idle_gpus": "uses 1 of 2"}))
    job, _ = settled(job, SeenBuilder(memory.look((client,))), platform=CLUSTER)
    assert job.status.condition("GpusUsed").reason == "GpuUnused"


def test_a_site_on_the_cpu_is_called_by_its_name():
    groups = [{"name": name, "replicas": 1, "gpus": 1} for name in ("north", "south")]
    observed = seen().aggregator(committed=1).ready(0, 1)
    job, _ = settled(a_job().having(clientGroups=groups).committed(1), observed, platform=CLUSTER)
    for kind in ("GpusUsed", "ClientsReady"):
        assert "on the CPU: north (client 0), south (client 1)" in job.status.condition(kind).message
