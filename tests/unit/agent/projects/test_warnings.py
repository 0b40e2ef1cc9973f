"""A site's people learn where a policy and a project do not fit together."""

from datetime import date

import pytest

from fedjob_agent._page.history import events
from fedjob_agent._projects.desk import ProjectDesk
from fedjob_agent._state.audit import AuditReader
from fedjob_client._policy.cohort_state import read_state
from tests.unit.agent.projects.site import NAME, a_project


def decision(site):
    return ProjectDesk(site.folder).decide(site.listed, site.policy)[NAME]


def logged_overlaps(site):
    log = AuditReader(site.folder.state_dir / "audit.jsonl")
    return [event.text for event in events(log) if "other jobs" in event.text]


def hold_out(site, share):
    table = site.policy.data["patients"].model_dump(mode="json", by_alias=True, exclude_unset=True)
    site.edit(data={"patients": table | {"heldOut": share}})


def test_only_a_site_that_trusts_researchers_reads_that_they_can_read_single_patients(site, typed):
    site.accept()
    site.ask()
    for text in (site.screen(), site.show(), typed("jobs")):
        assert "can read the values of single patients" in text
    site.edit(trustResearchers=False, approval="Policy")
    assert "can read the values" not in site.screen()
    assert "Any other waits for your approval" in site.screen()


def test_a_steward_who_allows_an_overlap_is_warned_and_the_hub_is_told(site, typed, caplog):
    site.accept()
    assert not decision(site).allows_overlap
    site.edit(statistics={"allowOverlapWith": [NAME]})
    assert decision(site).allows_overlap
    for text in (site.screen(), typed("jobs"), caplog.text):
        assert "Your policy names this project" in text
    site.propose(overlap_allowed_by=[site.folder.site])
    assert logged_overlaps(site) == ["This site has allowed other jobs on the project's patients"]


@pytest.mark.costly
@pytest.mark.parametrize("is_ended", [False, True])
def test_the_other_stewards_read_of_it_once(site, caplog, is_ended):
    site.accept()
    for removed in ((), ("ben",)):
        site.propose(overlap_allowed_by=["elsewhere"], removed=removed, is_ended=is_ended)
    assert logged_overlaps(site) == ["The site elsewhere has allowed other jobs on the project's patients"]
    for text in (site.screen(), caplog.text):
        assert "were allowed by elsewhere" in text


def test_the_hub_hears_of_a_bar_while_an_amendment_waits(site):
    site.accept()
    site.propose(a_project(revision=2, purpose="Further risks"))
    site.review.reject(NAME, researcher="ada")
    assert decision(site).barred == ("ada",)


def test_held_out_rows_do_not_enter_a_cohort_for_studies(site, typed):
    hold_out(site, 0.2)
    assert site.propose().startswith("Refused: heldOut: ")
    assert "cannot be approved" in typed("approve", NAME)
    assert not site.has_cohort()
    site.accept(a_project(workloads=["trees"]))
    assert site.propose(a_project(revision=2, workloads=["trees", "studies"])).startswith("Refused: heldOut: ")
    hold_out(site, 0)
    assert site.verdict().startswith("AwaitingApproval")


def test_a_stored_cohort_keeps_its_held_out_rows_and_its_steward_is_told(site, caplog):
    site.accept()
    rows = read_state(site.folder.project_folder(NAME)).rows
    hold_out(site, 0.2)
    site.accept(a_project(revision=2, purpose="Further risks"))
    assert site.ask() == "Approved"
    assert read_state(site.folder.project_folder(NAME)).rows == rows
    for text in (site.screen(), caplog.text):
        assert "includes the held-out ones" in text
    assert site.propose(a_project(revision=3, refresh=date(2026, 1, 1))).startswith("Refused: heldOut: ")
