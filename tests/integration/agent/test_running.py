"""The running agent and its members."""

import asyncio
import shutil

import psutil
import pytest

from fedjob_agent._approval.records import JobStore
from fedjob_agent._hub.link import open_link
from fedjob_agent._running.loop import Agent
from fedjob_agent._state.outage import outage_warning
from fedjob_protocol._federation import routes
from fedjob_protocol._runtime.concurrency import background
from tests.integration.agent.rig import POLICY, Site
from tests.support.runs import assert_gone, is_gone
from tests.support.waiting import async_wait_until

AT_ONCE = POLICY + "approval: Policy\n"


def verdict(site, job, wanted):
    site.agent.wait_until(lambda: site.hub.announce(job)["verdict"] == wanted, f"{job} is {wanted}")
    return site.hub.announce(job)["message"]


def test_an_agent_reports_decisions_and_edits_and_stops_when_its_site_is_removed(hub):
    (site,) = hub.joined("north", policy=POLICY)
    hub.invite("south")
    agent = site.start()
    assert "already running" in site.run("join", code=1)
    assert site.keys()["invited"] == ["south"]
    verdict(site, "first", "AwaitingApproval")
    site.logs(f"fedjob-client show first --state-dir {site.state}")

    site.policy.write_text(POLICY + "zebra: 1\n")
    assert "zebra" not in verdict(site, "first", "Refused")
    site.logs("zebra is not known")
    site.policy.write_text(POLICY + "code: Ask\n")
    agent.wait_until(lambda: hub.ask("GET", routes.CATALOGUE_PATH)["sites"]["north"]["acceptsCode"], "the new offer")
    site.run("reject", "first")
    verdict(site, "first", "Rejected")
    assert {told["verdict"] for told in site.audit("decision")} == {"AwaitingApproval", "Refused", "Rejected"}

    hub.ask("DELETE", "/v1/sites/north")
    site.logs("does not accept this site any more")
    assert agent.process.wait() == 4


@pytest.mark.slow
async def test_a_nearly_full_disk_takes_no_job(hub, monkeypatch, caplog):
    (site,) = await asyncio.to_thread(hub.joined, "north", policy=POLICY)
    hub.announce("first")
    monkeypatch.setattr("shutil.disk_usage", lambda _: (1 << 40, 1 << 40, 1 << 20))
    async with open_link(site.folder) as link, background(Agent(link).run(), "agent"):
        await async_wait_until(lambda: "job first, retrying: the disk" in caplog.text, "the warning")
        assert not site.folder.jobs.exists()
        monkeypatch.setattr("shutil.disk_usage", lambda _: (1 << 40, 0, 1 << 40))
        await async_wait_until(lambda: hub.announce("first")["verdict"] == "AwaitingApproval", "the decision")


@pytest.mark.slow
def test_an_agent_goes_on_with_new_keys_and_yields_to_a_copy_of_itself(hub):
    (site,) = hub.joined("north", policy=POLICY)
    agent = site.start()
    site.run("rotate")
    verdict(site, "first", "AwaitingApproval")
    assert "already running goes on" in site.run("join", hub.invite("north"), "--yes")
    hub.ask("POST", routes.AUTHORITY_PATH)
    verdict(site, "second", "AwaitingApproval")
    site.logs("the hub has a new identity")
    assert "ALARM" not in agent.log()

    copy = Site(hub, "copy")
    shutil.copytree(site.state, copy.state, dirs_exist_ok=True, ignore=shutil.ignore_patterns("*.new", "*.lock"))
    copy.start()
    site.logs("another agent has connected")
    copy.run("leave", "--yes")
    assert (agent.process.wait(), copy.agent.process.wait()) == (4, 0)


@pytest.mark.slow
@pytest.mark.cold
def test_members_outlive_each_other_and_the_hub_but_not_their_job_policy_or_agent(hub):
    (site,) = hub.joined("north", policy=AT_ONCE)
    agent = site.start()
    hub.announce("first")
    hub.announce("second")
    members = site.runs("first", "second")
    assert not any("numpy" in each.path for each in psutil.Process(agent.process.pid).memory_maps())

    hub.daemon.kill()
    members["first"].kill()
    site.logs("job first: its client has ended with signal 9")
    site.logs("job second: registration with")
    assert site.runs("first", "second")["second"] == members["second"]
    assert "has not reached the hub" in outage_warning(site.folder)
    hub.start()
    site.logs("is connected", 2)
    assert not is_gone(members["second"])

    (state := site.state / JobStore(site.folder).read("first").start.state).mkdir(exist_ok=True)
    (update := state / "party.update").touch()
    hub.announce("first", state="Paused")
    site.runs("second")
    assert outage_warning(site.folder) is None
    assert update.exists()
    hub.announce("first", state="Complete")
    agent.wait_until(lambda: not update.exists(), "the end of the unmasked update")

    site.policy.write_text("data: [")
    site.runs()
    site.policy.write_text(AT_ONCE)
    last = site.runs("second")
    agent.process.kill()
    assert_gone([*last.values()])


@pytest.mark.slow
@pytest.mark.cold
def test_a_new_member_waits_for_that_of_a_killed_agent(hub):
    (site,) = hub.joined("north", policy=AT_ONCE)
    agent = site.start()
    hub.announce("first")
    agent.wait_until(lambda: any(each.startswith("/jobs/") for each in hub.requests), "a request of the member")
    (old := site.runs("first")["first"]).suspend()
    try:
        agent.process.kill()
        agent.process.wait()
        agent.start()
        site.logs("waiting for the earlier client")
        hub.requests.clear()
    finally:
        old.kill()
    agent.wait_until(lambda: any(each.startswith("/jobs/") for each in hub.requests), "a request of the member")


@pytest.mark.slow
@pytest.mark.cold
def test_a_hub_can_neither_exceed_the_limit_of_jobs_nor_choose_paths_or_control_codes(hub):
    def lie(notice):
        odd = {"name": "../../\x1b[2Jodd\nline"}
        jobs = [job | {"memberPass": "p" * 20} | (odd if job["uid"] == "odd" else {}) for job in notice["jobs"]]
        return notice | {"jobs": jobs}

    hub.lies[routes.POLL_PATH] = lie
    (site,) = hub.joined("north", policy=AT_ONCE + "limits: {jobs: 1}\n")
    agent = site.start()
    verdict(site, "first", "Approved")
    verdict(site, "second", "Approved")
    verdict(site, "odd", "Refused")
    site.runs("first")
    assert "job second: starting" not in agent.log()
    hub.announce("first", state="Failed")
    site.runs("second")

    hub.lies[routes.POLL_PATH] = lambda notice: notice | {"jobs": [notice["jobs"][1] | {"uid": "../escape"}]}
    hub.announce("third")
    site.logs("the hub's answer is not valid")
    assert not [*hub.folder.rglob("*escape*")]
    assert "\x1b" not in agent.log()
    assert "\nline" not in agent.log()
    agent.process.terminate()
    assert agent.process.wait() == 0


@pytest.mark.slow
def test_a_member_that_cannot_start_is_a_refusal_without_details(hub):
    (site,) = hub.joined("north", policy=AT_ONCE)
    site.start(FEDJOB_STOPPED_EXIT_CODE="zebra")
    told = verdict(site, "first", "Refused")
    assert "cannot start" in told
    assert "zebra" not in told
    assert "zebra" in site.logs("its client cannot start").log()
    assert "zebra" in (site.folder.job_folder("first") / "member.log").read_text()


@pytest.mark.slow
def test_a_paused_job_with_secure_sums_keeps_the_key_from_changing(hub):
    site, *others = hub.joined("north", "south", "east", policy=AT_ONCE)
    site.confirm()
    hub.lies[routes.POLL_PATH] = lambda notice: (
        notice | {"jobs": [job | {"memberPass": "p" * 20} for job in notice["jobs"]]}
    )
    agent, names = site.start(), [each.name for each in others]
    hub.announce("first", *names)
    agent.wait_until((site.folder.job_folder("first") / "mandate.json").exists, "the member's start")
    hub.announce("first", *names, state="Paused")
    assert "job first has not ended" in site.run("rotate", code=1)
    site.run("rotate", "--force")
    site.run("rotate")
