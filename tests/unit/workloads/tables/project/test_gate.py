"""A site sends no sum before the verdict."""

import json
import re

import pytest

from fedjob_agent._member.answers import described
from fedjob_agent._projects.cohorts import resume
from fedjob_protocol._messages.registration import MemberAnswer, MemberRequest
from fedjob_protocol._messages.screening_api import AskedCounts, Transcript
from fedjob_protocol._statistics.screening import COUNTING_STATISTICS
from fedjob_protocol._tables.summary import Question
from fedjob_workloads._studies.inputs.statistics import InputSurvey
from fedjob_workloads._studies.schemas.inputs import AskedInputs
from fedjob_workloads._tables.cohort import changes
from fedjob_workloads._tables.survey.statistic import SurveyStatistic
from tests.unit.workloads.tables.project.sites import ROWS, SITES, SiteRefusalError, patients

ONE_PATIENT = "pressure ~ I(age > 50) + I(age > 51)"


@pytest.mark.costly
async def test_three_women_at_each_site_are_enough_and_no_site_tells_its_rows(sites):
    job = await sites.job("pressure ~ age + sex")
    verdict = await job.run()
    assert verdict.clearance.is_pooled
    assert job.preparation.design.clearance == verdict.clearance
    assert job.survey.sites[0].summary.rows == sum(ROWS.values())
    plain_numbers = set(map(int, re.findall(r'(?<!"size"): (\d+)[,}]', json.dumps(job.answers))))
    assert plain_numbers.isdisjoint(ROWS.values())


@pytest.mark.costly
async def test_the_strictest_limit_holds_at_all_sites(sites):
    sites.set_limits("east", minCell=7)
    assert "sex" in (await sites.verdict("pressure ~ sex")).refusal
    job = await sites.job("pressure ~ sex")
    terms = (await job.step(Transcript())).terms
    with pytest.raises(SiteRefusalError, match=r"east: .* this site's limits"):
        await job.step(Transcript(terms=terms.model_copy(update={"min_cell": 5})))


@pytest.mark.costly
@pytest.mark.parametrize("formula", [ONE_PATIENT, "pressure ~ age"])
async def test_no_sum_leaves_before_the_verdict_is_committed(sites, formula):
    job = await sites.job(formula)
    for _ in ("before the screening", "after it"):
        for statistic, question in [(SurveyStatistic(), Question()), (InputSurvey(), AskedInputs())]:
            with pytest.raises(SiteRefusalError, match="have not accepted"):
                await job.ask("north", statistic, question)
        await job.screen()


async def test_counts_leave_only_masked_once_and_with_all_sites(sites):
    job = await sites.job("pressure ~ age")
    transcript = Transcript(terms=(await job.step(Transcript())).terms)
    asked = AskedCounts(transcript=transcript, size=(await job.step(transcript)).size)
    with pytest.raises(SiteRefusalError, match="no plain tasks"):
        await job.ask("north", COUNTING_STATISTICS[0], asked, is_masked=False)
    with pytest.raises(SiteRefusalError, match="in their order"):
        await job.ask("north", COUNTING_STATISTICS[1], asked)
    east = job.members.pop("east")
    with pytest.raises(SiteRefusalError, match="the sum lacks east"):
        await job.total(COUNTING_STATISTICS[0], asked)
    job.members["east"] = east


async def test_a_refusal_names_no_site_and_is_audited(sites):
    job = await sites.job(ONE_PATIENT)
    refusal = (await job.run()).refusal
    assert "age > 51" in refusal
    assert not re.search(rf"\b({'|'.join(SITES)})\b", refusal)
    request = MemberRequest(id="0" * 32, method="POST", path="/v1/steps", body='{"purpose": "Screening"}')
    answer = MemberAnswer(boot_id="boot", status=200, body=json.dumps(job.answers[-1]))
    assert described(request, answer, job.scope.config, {}).refused == refusal
    assert not any(sites.history(site).has_sent_sums() for site in SITES)


@pytest.mark.costly
async def test_an_exception_needs_all_stewards(sites):
    assert (await sites.verdict(ONE_PATIENT, exception=SITES[:2])).refusal
    assert (await sites.verdict(ONE_PATIENT, exception=SITES)).clearance.is_exception
    assert (await sites.verdict("pressure ~ pulse")).refusal


@pytest.mark.costly
async def test_an_analysis_by_site_needs_enough_patients_at_each(sites):
    assert (await sites.verdict("pressure ~ sex + .site")).refusal
    assert not (await sites.verdict("pressure ~ age + .site")).clearance.is_pooled


@pytest.mark.costly
async def test_a_withdrawal_stops_the_running_analysis_and_the_next_one_says_so(sites):
    assert not (await sites.verdict("pressure ~ age")).clearance.has_changed_cohort
    job = await sites.job("pressure ~ age")
    verdict = await job.screen()
    patient = patients("south").loc[20]
    cells = [f"pressure={patient.pressure}", f"pulse={patient.pulse}"]
    changes.forget(sites.policies["south"], sites.projects("south"), "patients", cells)
    with pytest.raises(SiteRefusalError, match=r"south: .* has changed"):
        await job.total(SurveyStatistic(), Question(transcript=verdict.digest))
    for is_judged_again in (True, False):
        job = await sites.job("pressure ~ age")
        assert (await job.run()).clearance.has_changed_cohort
        assert job.transcript.terms.has_changed == is_judged_again
        assert job.survey.sites[0].summary.rows <= sum(ROWS.values()) - 5


@pytest.mark.costly
async def test_a_project_pauses_if_too_few_remain_until_all_stewards_go_on(sites):
    assert (await sites.verdict("pressure ~ sex")).clearance
    for _, patient in patients("south")[:2].iterrows():
        cells = [f"pressure={patient.pressure}", f"pulse={patient.pulse}"]
        changes.forget(sites.policies["south"], sites.projects("south"), "patients", cells)
        resume(sites.projects("south") / "risk")
    assert "paused" in (await sites.verdict("pressure ~ age")).refusal
    for site in SITES:
        with pytest.raises(SiteRefusalError, match=f"{site}: .* paused"):
            await sites.verdict("pressure ~ age")
        sites.history(site).renew()
    for _ in range(2):
        assert (await sites.verdict("pressure ~ age")).clearance


@pytest.mark.parametrize("projects", [("risk", "risk", "risk"), (None, "risk", None), ("risk", "other", None)])
async def test_projects_of_two_sites_and_single_studies_share_a_ledger(sites, projects):
    async def mean(project, **subset):
        job = await sites.job("pressure ~ 1", project=project, sites=SITES[:2], **subset)
        await job.ask("north", SurveyStatistic(), Question(), is_masked=False)

    first, second, third = projects
    await mean(first)
    await mean(second, subset="age > 51")
    with pytest.raises(SiteRefusalError, match=r"north: .*together with earlier studies, the choice of rows"):
        await mean(third, subset="age < 51")
    await mean(third, subset="age <= 51")


async def test_the_ledger_knows_the_subset_of_a_project_of_two_sites(sites):
    await sites.ordinary("north", "pressure ~ 1")
    job = await sites.job("pressure ~ 1", sites=SITES[:2], terms={"subset": "age > 51"})
    await job.ask("north", SurveyStatistic(), Question(), is_masked=False)
    with pytest.raises(SiteRefusalError, match="together with earlier studies"):
        await sites.ordinary("north", "pressure ~ 1", subset="age < 51")


async def test_a_masked_study_outside_a_project_tells_no_site_s_rows(sites):
    job = await sites.job("pressure ~ age", project=None, subset="age > 40")
    for site in SITES:
        view = await job.ask(site, SurveyStatistic(), Question())
        assert set(view.party.ready.examples.values()) == {1}
        assert (await job.members[site].call("GET", "/v1/info", None))["examples"] == 1
    survey, _ = await job.total(SurveyStatistic(), Question())
    assert survey.sites[0].summary.rows == sum((patients(site).age > 40).sum() for site in SITES)


async def test_two_sites_keep_their_own_rules_unless_they_grant_an_exception(sites):
    with pytest.raises(SiteRefusalError, match="allowSmallGroups"):
        await sites.job("pressure ~ sex", sites=SITES[:2])
    job = await sites.job("pressure ~ sex", sites=SITES[:2], exception=SITES)
    assert not sites.history("north").has_sent_sums()
    await job.ask("north", SurveyStatistic(), Question(), is_masked=False)
    assert sites.history("north").has_sent_sums()
