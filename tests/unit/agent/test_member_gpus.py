"""A site's agent divides its GPUs among the members of its jobs."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from fedjob_agent._member import processes as members
from fedjob_client._policy.pod_settings import PodSettings
from fedjob_protocol._runtime import gpu_driver
from tests.support.waiting import async_wait_until
from tests.unit.client.builders import a_config


@pytest.fixture
def variables_of(tmp_path, monkeypatch):
    """Return the variables with which three equal members start on a machine with some GPUs."""
    seen = []

    async def run(_launch, _log, stop, variables):
        seen.append(variables)
        await stop.wait()

    async def start(machine, *, told="", gpus=None, pods=None, **config):
        monkeypatch.setenv("FEDJOB_GPUS", told)
        monkeypatch.setattr(gpu_driver, "gpus_of_first_type", lambda _: dict.fromkeys(machine, 1 << 30))
        agent = members.Members(lambda: None)
        job = {"config": a_config(**config), "analysis": SimpleNamespace(gpus=gpus), "pods": pods}
        mandates = {name: SimpleNamespace(folder=tmp_path / name, **job) for name in "abc"}
        agent.keep({name: SimpleNamespace(name=name, mandate=mandate) for name, mandate in mandates.items()})
        await async_wait_until(lambda: len(seen) == 3, "three members")
        await agent.close()
        return seen

    monkeypatch.setattr(members, "_run_new", run)
    monkeypatch.setattr(members, "_working_folder", lambda _: nullcontext({}))
    return start


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, ["0", "1", "2"]),
        ({"told": "2"}, ["0,1", "2,0", "1,2"]),
        ({"told": "visible"}, [None] * 3),
        ({"gpus": 2}, ["0,1", "2,0", "1,2"]),
        ({"gpus": 1, "told": "2"}, ["0", "1", "2"]),
        ({"gpus": 1, "trainer": "train.py", "torchrun_processes": 2}, ["0,1", "2,0", "1,2"]),
        ({"gpus": 1, "trainer": "train.py", "torchrun_processes": 1, "nodes": 2}, ["0,1", "2,0", "1,2"]),
        ({"gpus": 2, "pods": PodSettings(image="client")}, [""] * 3),
    ],
)
async def test_each_member_sees_only_its_own_gpus(variables_of, values, expected):
    seen = await variables_of("012", **values)
    assert [variables.get("CUDA_VISIBLE_DEVICES") for variables in seen] == expected


@pytest.mark.parametrize(
    ("machine", "gpus", "told", "is_short"),
    [("012", 2, "2", False), ("01", 4, "2", True), ("", 1, "1", True), ("", 1024, "1", True)],
)
async def test_a_member_starts_with_the_gpus_that_there_are(variables_of, caplog, machine, gpus, told, is_short):
    seen = await variables_of(machine, gpus=gpus)
    assert [variables["FEDJOB_GPUS"] for variables in seen] == [told] * 3
    assert (f"it has gpus: {gpus}, but its client gets {len(machine)}" in caplog.text) == is_short
