"""A member's refusal is its site's verdict, and a job without a task uses up no rows."""

from datetime import timedelta

import pytest

from fedjob_agent._approval.desk import Desk
from fedjob_agent._commands.site_options import SiteOptions
from fedjob_agent._member.refusal_reporter import RefusalReporter
from fedjob_agent._running.jobs import SiteJobs
from fedjob_client._policy.mandate import MANDATE_VARIABLE
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client.errors import GpuUnavailableError, SettingsError
from fedjob_protocol._runtime.process import utc_now
from tests.unit.agent.approval.hospital import a_study, an_analysis
from tests.unit.agent.approval.member import member_for

SMALL_GROUP = "weight ~ I(age > 68)"


def review(site):
    notice = site.notice.model_copy(update={"member_pass": "p" * 20})
    return SiteJobs(site.folder, Desk(site.folder)).review([notice], site.policy)


def listed_verdict(site):
    return site.review.jobs()[0][-1]["verdict"]


def drop_last_row(site):
    file = site.path / "rows.csv"
    file.write_text("".join(file.read_text().splitlines(keepends=True)[:-1]))


def relax_policy(site):
    file = site.folder.policy_file
    file.write_text(file.read_text().replace('"statistics": {}', '"statistics": {"allowSmallGroups": true}'))
    site.policy = site.folder.policy()


def an_hour_later(monkeypatch):
    monkeypatch.setattr("fedjob_agent._approval.assessment.utc_now", lambda: utc_now() + timedelta(hours=1))


def reporter_of(site):
    site.announce(an_analysis())
    site.approve()
    return RefusalReporter(site.mandate, site.policy)


@pytest.mark.costly
@pytest.mark.parametrize("way_on", [relax_policy, drop_last_row, lambda site: site.approve()])
async def test_a_refusal_for_the_rows_stops_the_member_until_the_steward_acts(site, way_on, monkeypatch):
    site.edit(trainers=["builtin:linear"])
    async with member_for(site, a_study(SMALL_GROUP)) as member:
        rule = await member.take()
    an_hour_later(monkeypatch)
    assert rule.startswith("statistics.allowSmallGroups")
    assert site.answer() == f"Refused: {rule}"
    assert listed_verdict(site) == "Refused"
    assert "here: Refused" in site.show()
    assert not review(site).launches
    way_on(site)
    assert site.answer() == "Approved"
    assert review(site).launches


async def test_the_verdict_on_a_broken_file_quotes_nothing_of_it(site):
    (site.path / "rows.csv").write_bytes(b"PK\x03\x04zebrafinch")
    async with member_for(site, an_analysis()) as member:
        await member.take()
    assert site.answer() == "Refused: DataError: the client's log has the details"


def test_a_cause_outside_policy_and_data_is_tried_again(site, monkeypatch):
    reporter_of(site).job_refused(GpuUnavailableError("busy"), "see the log")
    assert site.answer().startswith("Refused")
    an_hour_later(monkeypatch)
    assert site.answer() == "Approved"


@pytest.mark.parametrize(
    ("task", "reason", "rule", "verdict"),
    [
        ("train", "RefusedBySite", "statistics.minRows: few", "Refused"),
        ("evaluate", "RefusedBySite", "statistics.minRows: few", "Approved"),
        ("train", "RefusedBySite", "require.secureAggregation: a site is missing", "Approved"),
        ("train", "PrivacyBudgetSpent", "the budget is spent", "Approved"),
    ],
)
def test_a_refused_task_is_a_verdict_if_the_site_cannot_take_part(site, monkeypatch, task, reason, rule, verdict):
    reporter = reporter_of(site)
    reporter.observe(Outgoing(task=task).failing(reason, rule))
    an_hour_later(monkeypatch)
    assert listed_verdict(site) == verdict
    reporter.observe(Outgoing(task=task, sent_bytes=8))
    assert listed_verdict(site) == "Approved"


@pytest.mark.parametrize("rule", ["statistics.minRows: few", "require.secureAggregation: a site is missing"])
def test_the_hub_hears_of_the_refusal_that_has_ended_a_job(site, rule):
    reporter_of(site).observe(Outgoing(task="survey").failing("RefusedBySite", rule))
    site.announce(an_analysis(), state="Failed")
    assert review(site).decisions[site.notice.uid].verdict == listed_verdict(site) == "Refused"


def test_a_refusal_by_the_policy_outlasts_the_job(site):
    site.announce(analysis := an_analysis(model={"name": "mlp"}))
    review(site)
    site.announce(analysis, state="Failed")
    assert listed_verdict(site) == "Refused"


def test_an_absent_file_refuses_its_jobs_until_it_is_back(site):
    site.announce(an_analysis())
    moved = (site.path / "rows.csv").rename(site.path / "moved")
    assert site.approve().startswith("Refused: data: patients is unavailable")
    assert "here: Refused" in site.show()
    moved.rename(site.path / "rows.csv")
    assert site.answer() == "Approved"


@pytest.mark.parametrize("has_task", [False, True])
async def test_rows_are_used_up_by_the_first_task(site, has_task):
    async with member_for(site, a_study("ill ~ age")) as member:
        assert await member.take() is None
        if has_task:
            assert await member.refusal(member.survey()) is None
    drop_last_row(site)
    async with member_for(site, a_study("ill ~ age"), uid="second") as member:
        assert ("allowSimilarRows" in (await member.take() or "")) == has_task


async def test_a_study_learns_the_number_of_rows_only_once_they_are_in_the_history(site):
    async with member_for(site, a_study("ill ~ age")) as member:
        assert await member.take() is None
        assert member.last.get("examples") is None
        assert await member.refusal(member.survey()) is None
        assert await member.take() is None
        assert member.last["examples"] > 0


async def test_a_training_that_has_learnt_the_number_of_rows_is_in_the_history(site):
    async with member_for(site, an_analysis()) as member:
        assert await member.take() is None
        assert member.last["examples"] > 0
    drop_last_row(site)
    async with member_for(site, an_analysis(), uid="second") as member:
        assert "allowSimilarRows" in await member.take()


async def test_of_two_accepted_jobs_on_similar_rows_only_one_answers(site):
    async with member_for(site, a_study("ill ~ age")) as first:
        assert await first.take() is None
        drop_last_row(site)
        async with member_for(site, a_study("ill ~ age", job_uid="second")) as second:
            assert await second.take() is None
            assert await second.refusal(second.survey() | {"jobUid": "second"}) is None
        assert "allowSimilarRows" in await first.refusal(first.survey())
        assert "allowSimilarRows" in await first.refusal(first.survey(hasValues=True))


async def test_a_member_works_beside_the_absent_file_of_other_data(site, monkeypatch):
    file = site.folder.policy_file
    file.write_text(file.read_text().replace('"data": {', '"data": {"lab": {"path": "gone.csv"}, '))
    with pytest.raises(SettingsError, match="no file or folder"):
        SiteOptions(file=file).read()
    monkeypatch.setenv(MANDATE_VARIABLE, "mandate.json")
    site.policy = SiteOptions(file=file).read()
    async with member_for(site, a_study("ill ~ age")) as member:
        assert await member.take() is None
        assert await member.refusal(member.survey()) is None
