"""Client replacement requests: repetition, persistence across restarts, and rejection."""

import asyncio

from fedjob_aggregator._storage.disk import Disk
from tests.unit.aggregator.harness import full, running


async def replaced(api, generation=0):
    return (await api.call("DELETE", f"/v1/clients/3?generation={generation}"))[1]["generation"]


async def test_the_replacement_is_replaced_when_its_generation_is_reported(api):
    assert [await replaced(api), await replaced(api, 1), await replaced(api, 0)] == [1, 2, 2]


async def test_concurrent_requests_replace_once(api):
    assert set(await asyncio.gather(*(replaced(api) for _ in range(20)))) == {1}


async def test_acknowledged_requests_survive_a_restart(tmp_path):
    async with running(tmp_path) as api:
        await replaced(api)
    async with running(tmp_path) as api:
        assert (await api.get("/v1/clients"))["clients"] == [{"client": 3, "generation": 1}]
        assert await replaced(api) == 1


async def test_a_full_disk_refuses_and_changes_nothing(api, monkeypatch):
    with monkeypatch.context() as patched:
        patched.setattr(Disk, "write_new", full)
        assert (await api.call("DELETE", "/v1/clients/3"))[1]["code"] == "storage-full"
    assert (await api.get("/v1/clients"))["clients"] == []
