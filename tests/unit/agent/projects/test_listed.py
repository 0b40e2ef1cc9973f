"""How a steward reads a project's list, and extends it by approving the analyses that wait."""

import pytest

from fedjob_agent._approval.records import JobStore
from fedjob_agent._page.waiting import pending_decisions
from fedjob_client._policy.project_history import ProjectHistory
from tests.unit.agent.approval.hospital import a_study
from tests.unit.agent.projects.site import NAME, ProjectSite, a_project

WAITS = "AwaitingApproval: the analysis is not listed, so the steward has to approve it"
MAIN = {"name": "main", "formula": "ill ~ age"}


@pytest.fixture
def site(tmp_path):
    site = ProjectSite(tmp_path / "north", trusts=False)
    site.accept(project())
    return site


def project(analyses=(MAIN,), **changes):
    declared = [{"name": name} for name in ("age", "arm", "ill")]
    return a_project(analyses=analyses, declared=declared, **changes)


def ask(site, formula, subset=None, **request):
    columns = [{"name": name} for name in ("age", "arm", "ill") if name in formula]
    privacy = {"secureAggregation": {}, "columns": columns}
    return site.ask(site.study(formula, study=subset and {"subset": subset}, privacy=privacy), **request)


def test_the_screen_writes_out_the_list_and_what_an_amendment_changes_in_it(site):
    assert '- "main": formula "ill ~ age"' in site.screen()
    plan = {"name": "plan", "formula": "ill~old", "models": {"few": {"subset": "age<80"}}}
    site.accept(project([plan, MAIN | {"name": "spare"}], derived={"old": "age>60"}, revision=2))
    assert 'and the model "few", which differs in: subset "age < 80"' in site.screen()
    site.propose(project([plan, MAIN], derived={"old": "age>61"}, revision=3))
    changes = site.review.screen(NAME).sections[0].lines
    assert [line for line in changes if "analysis" in line or "where" in line] == [
        '- replaces the analysis "plan": formula "ill ~ old"',
        '  where "old" is "age > 60"',
        '  where "old" is "age > 61"',
        '- adds the analysis "main": formula "ill ~ age"',
        '- drops the analysis "spare"',
    ]


def test_a_site_refuses_a_list_that_it_cannot_read(site):
    answer = site.propose(project([MAIN | {"sample": 0.5}], revision=2))
    assert answer.startswith("Refused: analyses: 'main': sample")
    assert '"main": it is not valid' in site.screen()


def test_an_entry_covers_jobs_only_from_its_approval_until_it_is_dropped(site):
    assert ask(site, "ill ~ age") == "Approved"
    site.start()
    site.accept(project([{"name": "arms", "formula": "ill ~ arm"}], revision=2))
    assert (ask(site, "ill ~ age"), ask(site, "ill ~ arm")) == (WAITS, "Approved")


def test_an_approved_analysis_counts_as_listed_but_not_as_an_exception(site):
    assert ask(site, "ill ~ arm") == WAITS
    approved = site.notice
    assert site.approve() == "Approved"
    assert ask(site, "ill ~ arm", researcher="ben") == "Approved"
    assert ask(site, "ill ~ arm", exception="rare") == "AwaitingApproval: a person has to approve the exception"
    site.review.reject(approved.uid)
    assert ask(site, "ill ~ arm") == WAITS


def test_an_approval_outside_the_project_lists_nothing_in_it(site):
    site.announce(
        a_study("ill ~ arm", privacy={"secureAggregation": {}, "columns": [{"name": "arm"}, {"name": "ill"}]})
    )
    site.approve()
    assert ask(site, "ill ~ arm") == WAITS


def test_what_ran_on_trust_is_not_listed_afterwards(site):
    site.edit(trustResearchers=True)
    assert ask(site, "ill ~ arm") == "Approved"
    site.start()
    site.edit(trustResearchers=False)
    assert (site.answer(), ask(site, "ill ~ arm")) == (WAITS, WAITS)


@pytest.mark.parametrize(("fate", "answer"), [("ran", "Approved"), ("unstarted", WAITS), ("refused", WAITS)])
def test_what_an_earlier_release_ran_is_listed(site, fate, answer):
    site.edit(trustResearchers=True)
    ask(site, "ill ~ arm")
    if fate != "unstarted":
        site.start()
    if fate == "refused":
        ProjectHistory(site.folder.project_folder(NAME)).note_refusal(site.notice.analysis, "a small group")
    store = JobStore(site.folder)
    record = store.read(site.notice.uid)
    store.write(record.with_approval(record.approval.model_copy(update={"predates_lists": True})))
    site.edit(trustResearchers=False)
    assert (site.answer(), ask(site, "ill ~ arm")) == (answer, answer)


def test_one_command_approves_the_waiting_analyses_that_were_shown(site, typed):
    ask(site, "ill ~ 1", "age <= 50")
    ask(site, "ill ~ 1", "age < 50", researcher="ben")
    ask(site, "ill ~ 1", "age < 31", exception="rare")
    headlines = [each.headline for each in pending_decisions(site.folder, [], site.review.jobs()[0])]
    assert f"ben asks for a further analysis in the project {NAME}" in headlines
    assert "its waiting analyses have not been shown yet" in typed("approve", NAME)

    screen = site.review.screen(NAME)
    asked, compared, *_ = ("\n".join(section.lines) for section in screen.sections)
    assert 'for ben: formula "ill ~ 1"; subset "age < 50"' in asked
    assert "age < 31" not in asked
    assert "age <= 50" in compared
    ask(site, "ill ~ 1", "age < 49")
    assert "failed" in typed("approve", NAME, "--digest", screen.digest)
    assert "Others have arrived since" in typed("approve", NAME)
    verdicts = [entry["verdict"] for entry in site.review.jobs(NAME)[0]]
    assert verdicts == ["Approved", "Approved", "AwaitingApproval", "AwaitingApproval"]


def test_approving_the_project_or_an_amendment_approves_no_waiting_analysis(site, typed):
    first = site.project
    ask(site, "ill ~ arm")
    site.screen()
    typed("approve", NAME, "--digest", first.digest)
    site.propose(project(revision=2))
    site.screen()
    site.propose(first)  # the hub takes the amendment back
    assert "failed" in typed("approve", NAME)
    assert site.answer() == WAITS
