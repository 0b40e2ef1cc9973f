"""The catalogue follows a site's files, and one bad file spares the others."""

import asyncio

import pytest

from fedjob_agent._hub.link import open_link
from fedjob_agent._offer.editing import PolicyEditor
from fedjob_agent._running.loop import Agent
from fedjob_client.errors import SettingsError
from fedjob_protocol._federation import routes
from fedjob_protocol._runtime.concurrency import background
from tests.integration.agent.rig import Site
from tests.support.federations import write_patients
from tests.support.waiting import async_wait_until

POLICY = """
approval: Ask
statistics: {}
data:
  ward: {name: table, path: ward.csv}
  lab: {name: table, path: lab.csv}
"""


@pytest.fixture
def site(hub):
    site = Site(hub, "north", POLICY)
    write_patients(site.state / "ward.csv", 1, rows=100)
    assert "no file or folder" in site.join(hub.invite("north"), code=1)
    write_patients(site.state / "lab.csv", 2, rows=200)
    site.join(hub.invite("north"))
    return site


@pytest.mark.slow
async def test_the_catalogue_follows_new_absent_and_broken_files(hub, site, monkeypatch):
    def sizes():
        offered = hub.ask("GET", routes.CATALOGUE_PATH)["sites"]["north"]["data"]
        return ["unavailable" if data.get("isUnavailable") else data["rows"] for data in offered.values()]

    async def shows(*wanted):
        await async_wait_until(lambda: sizes() == [*wanted], f"a catalogue with {wanted}")

    monkeypatch.setattr("fedjob_agent._running.loop.DATA_SECONDS", 0.05)
    async with open_link(site.folder) as link, background(Agent(link).run(), "agent"):
        (site.state / "lab.csv").unlink()
        await shows(100, "unavailable")
        write_patients(site.state / "lab.csv", 2, rows=450)
        await shows(100, 450)
        (site.state / "ward.csv").write_bytes(b"PK\x03\x04")
        await shows("unavailable", 450)
        assert "ward: table, unavailable" in await asyncio.to_thread(site.run, "offer")


@pytest.mark.slow
def test_a_steward_works_on_beside_an_absent_file_but_cannot_add_one(site):
    (site.state / "lab.csv").unlink()
    assert "no jobs" in site.run("jobs")
    site.run("set", "statistics.minCell=6")
    with pytest.raises(SettingsError, match="no file or folder"):
        PolicyEditor(site.folder).set(["data.ward.path=mistyped.csv"])
