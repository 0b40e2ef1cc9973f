"""A project's analyses against the site's other jobs, in both orders."""

import sqlite3
from contextlib import closing

import pytest

from fedjob_protocol._messages.screening_api import Transcript
from fedjob_protocol._tables.summary import Question
from fedjob_workloads._tables.strict.history import FILE, RowHistory
from fedjob_workloads._tables.survey.statistic import SurveyStatistic
from tests.unit.workloads.tables.project.sites import SITES, SiteRefusalError

NEEDS_COVER = "pressure ~ age + sex"


async def test_a_site_whose_sums_are_known_hides_nobody(sites):
    sites.allow_overlap("risk")
    await sites.ordinary("south", "pressure ~ age")
    assert (await sites.verdict(NEEDS_COVER)).refusal
    assert (await sites.verdict("pressure ~ age")).clearance


@pytest.mark.costly
async def test_a_job_on_other_columns_may_have_equal_rows_but_not_similar_ones(sites):
    await sites.ordinary("south", "hdl ~ ldl")
    assert (await sites.verdict("pressure ~ age")).clearance.is_pooled
    await sites.ordinary("north", "hdl ~ ldl")
    assert (await sites.verdict(NEEDS_COVER)).clearance.is_pooled
    with pytest.raises(SiteRefusalError, match="differ from earlier ones"):  # the men are all rows but three
        await sites.ordinary("east", "hdl ~ ldl")


async def test_a_job_of_an_earlier_release_may_have_summed_any_column(sites):
    await sites.ordinary("south", "hdl ~ ldl")
    with closing(sqlite3.connect(sites.folder / "south" / FILE)) as database:
        database.executescript("DROP TABLE summed; DROP TABLE project_jobs")
    await sites.ordinary("south", "hdl ~ ldl")
    assert "an earlier job has summed" in (await sites.verdict(NEEDS_COVER)).refusal


async def test_a_site_that_has_given_cover_refuses_the_same_rows_until_it_lists_the_project(sites):
    await sites.verdict(NEEDS_COVER)
    for limits in ({}, {"allowSimilarRows": True, "allowSmallGroups": True}, {"allowOverlapWith": ["other"]}):
        sites.set_limits("south", **limits)
        with pytest.raises(SiteRefusalError, match="allowOverlapWith") as refusal:
            await sites.ordinary("south", "pressure ~ age")
        assert "risk" not in str(refusal.value)
    sites.set_limits("south", allowOverlapWith=["risk"])
    await sites.ordinary("south", "pressure ~ age")


async def test_a_refused_analysis_blocks_no_other_job(sites):
    assert (await sites.verdict("pressure ~ I(age > 50) + I(age > 51)")).refusal
    await sites.ordinary("north", "pressure ~ age")


@pytest.mark.costly
@pytest.mark.parametrize("formula", [NEEDS_COVER, "pressure ~ age + .site"])
async def test_nothing_else_sums_a_projects_columns_over_some_of_its_patients(sites, formula):
    assert (await sites.verdict(formula)).clearance
    for job in ("pressure ~ 1", "hdl ~ ldl"):  # the second counts by a column of the project
        with pytest.raises(SiteRefusalError, match="shares patients and columns"):
            await sites.ordinary("south", job, subset="age < 50")
    await sites.ordinary("south", "hdl ~ 1", subset="ldl < 100")
    second = await sites.verdict("pressure ~ 1", project="second", terms={"subset": "age < 50"}, exception=SITES)
    assert "another project" in second.refusal


async def test_a_project_is_refused_after_a_job_on_some_of_its_patients(sites):
    await sites.ordinary("south", "pressure ~ 1", subset="age < 50")
    refusal = (await sites.verdict("pressure ~ 1", exception=SITES)).refusal
    assert "an earlier job has summed" in refusal
    assert "south" not in refusal
    assert (await sites.verdict("pressure ~ 1", project="old", terms={"subset": "age > 50"})).clearance


@pytest.mark.costly
async def test_projects_on_other_patients_or_columns_run_until_an_amendment_joins_them(sites):
    young = {"project": "young", "terms": {"subset": "age < 50"}}
    old = {"project": "old", "terms": {"subset": "age >= 50", "columns": ["pressure", "age", "hdl"]}}
    part = {"project": "part", "terms": {"subset": "age < 56", "columns": ["ldl", "age"]}}
    for project in (young, old, part):  # all are frozen before the first analysis
        await sites.job("age ~ 1", **project)
    for project in (young, old, young):
        assert (await sites.verdict("pressure ~ age", **project)).clearance
    assert "another project" in (await sites.verdict("ldl ~ 1", **part)).refusal
    assert (await sites.verdict("ldl ~ 1", project="lipids", terms={"columns": ["ldl"]})).clearance
    amended = await sites.verdict("ldl ~ 1", project="lipids", terms={"columns": ["ldl", "hdl"]})
    assert "another project" in amended.refusal


@pytest.mark.costly
async def test_projects_that_overlapped_before_this_rule_go_on(sites, monkeypatch):
    second = {"project": "second", "terms": {"subset": "age < 50"}}
    pair = {"project": "pair", "sites": SITES[:2], "terms": {"subset": "age > 44", "columns": ["pressure", "age"]}}

    async def run_all(formula):
        assert (await sites.verdict(formula)).clearance
        assert (await sites.verdict(formula, **second)).clearance
        job = await sites.job(formula, **pair)
        for site in job.members:
            await job.ask(site, SurveyStatistic(), Question(), is_masked=False)

    with monkeypatch.context() as before:
        before.setattr(RowHistory, "_check_shared_patients", lambda *_: None)
        await run_all("pressure ~ 1")
    await run_all("pressure ~ age")
    with pytest.raises(SiteRefusalError, match="shares patients and columns"):
        await sites.job("pressure ~ 1", **pair | {"project": "new-pair"})


@pytest.mark.costly
async def test_rows_that_differ_by_one_patient_are_refused_in_both_orders(sites):
    await sites.verdict("pressure ~ age + .site")
    with pytest.raises(SiteRefusalError, match="shares patients and columns"):
        await sites.ordinary("north", "pressure ~ pulse")
    sites.set_limits("north", allowOverlapWith=["risk"])
    await sites.ordinary("north", "pressure ~ pulse")
    assert (await sites.verdict("pressure ~ age")).clearance

    sites.set_limits("north")
    assert "at some site" in (await sites.verdict("pressure ~ age")).refusal
    assert (await sites.verdict("pressure ~ age", exception=SITES)).clearance


@pytest.mark.costly
async def test_a_second_project_needs_the_consent_of_the_first_and_then_gets_no_cover(sites):
    await sites.verdict(NEEDS_COVER)
    assert "another project" in (await sites.verdict("pressure ~ age", project="second", exception=SITES)).refusal
    sites.allow_overlap("second")
    assert "another project" in (await sites.verdict("pressure ~ age", project="second")).refusal
    sites.allow_overlap("risk")
    assert (await sites.verdict(NEEDS_COVER, project="second")).refusal
    assert not (await sites.verdict("pressure ~ age", project="second")).clearance.is_pooled


@pytest.mark.costly
async def test_a_job_that_begins_during_the_screening_takes_the_cover_away(sites):
    sites.allow_overlap("risk")
    job = await sites.job(NEEDS_COVER)
    await job.step(Transcript(terms=(await job.step(Transcript())).terms))
    await sites.ordinary("south", "pressure ~ age")
    with pytest.raises(SiteRefusalError, match=r"south: .* meanwhile"):
        await job.run()


@pytest.mark.costly
async def test_trees_cannot_hold_out_a_few_patients_nor_a_few_more_than_before(sites):
    async def trees(held_out):
        sites.set_limits("north", table={"heldOut": held_out})
        return await sites.verdict(None)

    assert "held out" in (await trees(0.03)).refusal
    for _ in range(2):
        assert not (await trees(0.3)).clearance.is_pooled
    assert "earlier job" in (await trees(0.32)).refusal
    sites.set_limits("north")
    assert (await sites.verdict(NEEDS_COVER)).clearance
