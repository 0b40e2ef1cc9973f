"""The running agent ends a project by itself while its hub is unreachable."""

import asyncio
from datetime import UTC, datetime

import pytest

from fedjob_agent._approval import assessment
from fedjob_agent._hub.transport import HubError
from fedjob_agent._member.processes import Members
from fedjob_agent._projects import ending
from fedjob_agent._running import loop
from fedjob_protocol._federation.site_api import Notice
from tests.support.waiting import async_wait_until
from tests.unit.agent.projects.site import NAME


class VanishingHub:
    """A link that answers one poll."""

    def __init__(self, site):
        self.folder = site.folder
        self._notices = [Notice(tag="1", hub=1, keys=site.keys.digest, jobs=[site.notice], projects=site.listed)]

    async def connect(self):
        if not self._notices:
            raise HubError("it does not answer")

    async def send(self, *_):
        await self.connect()
        return self._notices.pop().model_dump_json(by_alias=True).encode()


@pytest.mark.costly
@pytest.mark.parametrize("event", ["withdrawal", "bar", "midnight"])
async def test_the_member_stops_without_the_hub(approved, monkeypatch, event):
    member = []

    async def supervise(_members, _launch, stop):
        member.append("started")
        await stop.wait()
        member.append("stopped")

    monkeypatch.setattr(Members, "_supervise", supervise)
    monkeypatch.setattr(loop, "DATA_SECONDS", 0.1)
    approved.ask()
    agent = loop.Agent(VanishingHub(approved))
    running = asyncio.create_task(agent.run())
    try:
        await async_wait_until(lambda: member == ["started"], "the member's start")
        if event == "midnight":
            for module in (loop, assessment, ending):
                monkeypatch.setattr(module, "utc_now", lambda: datetime(3000, 1, 1, tzinfo=UTC))
        else:
            approved.review.reject(NAME, researcher="ada" if event == "bar" else None)
        await async_wait_until(lambda: member == ["started", "stopped"], "the member's end")
        await async_wait_until(lambda: approved.has_cohort() == (event == "bar"), "the deletion")
    finally:
        agent.stopping.set()
        await running
