"""A site's agent divides its GPUs among the members of its jobs."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from fedjob_client._federation import members
from fedjob_protocol._runtime import gpu_driver
from tests.support.waiting import async_wait_until
from tests.unit.client.builders import a_config


@pytest.mark.parametrize(
    ("told", "expected"), [("", ["0", "1", "2"]), ("2", ["0,1", "2,0", "1,2"]), ("visible", [None] * 3)]
)
async def test_each_member_sees_only_its_own_gpus(tmp_path, monkeypatch, told, expected):
    seen = []

    async def run(_launch, _log, stop, variables):
        seen.append(variables.get("CUDA_VISIBLE_DEVICES"))
        await stop.wait()

    monkeypatch.setenv("FEDJOB_GPUS", told)
    monkeypatch.setattr(gpu_driver, "gpus_of_first_type", lambda _: dict.fromkeys("012", 1 << 30))
    monkeypatch.setattr(members, "_run_new", run)
    monkeypatch.setattr(members, "_working_folder", lambda _: nullcontext({}))
    agent = members.Members(lambda: None)
    mandates = {name: SimpleNamespace(config=a_config(), folder=tmp_path / name) for name in "abc"}
    agent.keep({name: SimpleNamespace(name=name, mandate=mandate) for name, mandate in mandates.items()})
    await async_wait_until(lambda: len(seen) == 3, "three members")
    await agent.close()
    assert seen == expected
