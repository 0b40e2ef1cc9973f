"""A person reads, approves, amends and ends a project."""

from datetime import UTC, date, datetime

import pytest

from fedjob_agent._approval import commands
from fedjob_agent._projects import ending
from fedjob_agent._projects.consent import changes
from fedjob_agent._projects.desk import ProjectDesk
from fedjob_client._policy.cohort_state import COHORT_FILE
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_client.errors import SettingsError
from fedjob_workloads._tables.cohorts import COHORTS
from tests.unit.agent.approval.hospital import COLUMNS, SECURE, SITES, an_analysis
from tests.unit.agent.projects.site import KEYS, NAME, a_project


def test_only_a_person_approves_a_project(site, typed):
    site.edit(approval="Policy")
    assert site.propose(a_project(reference="vote 114", subset="age >= 40", complete=["age"])) == "AwaitingApproval"
    assert site.ask().startswith("Refused: project: the site has not approved")
    text = typed("show", NAME)
    for part in ("Risk factors", "vote 114", "ada", '"arm"', "age >= 40", "2999-12-31", "limit of 5", "no guarantee"):
        assert part in text
    assert not site.has_cohort()
    assert "Rows of this site in the project: 120 of 160" in typed("approve", NAME)
    assert site.audit()[-1]["approved"] == site.project.digest
    assert site.verdict() == "Approved"


def test_a_purpose_cannot_pass_for_a_line_of_ours(site, typed):
    site.propose(a_project(purpose='<b>[red]"\x1b[2J\nTo approve it: something else'))
    text = typed("show", NAME)
    assert '  Purpose: "<b>[red]\\" [2J To approve it: something else"\n' in text


def test_a_terminal_shows_an_unread_project_before_it_asks(site, typed, monkeypatch):
    site.propose()
    monkeypatch.setattr(commands, "_is_interactive", lambda: True)
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("builtins.input", lambda _: "n")
    text = typed("approve", NAME)
    assert "What risk remains" in text
    assert "you have not agreed" in text
    assert site.verdict() == "AwaitingApproval"


def test_an_approval_covers_only_what_was_shown(site, typed):
    site.propose()
    shown = site.review.project_screen(NAME).digest
    site.propose(a_project(columns=COLUMNS))
    assert "has changed since it was last shown" in typed("approve", NAME)
    assert "has changed, or never had" in typed("approve", NAME, "--digest", shown)
    assert not site.has_cohort()


def test_a_project_cannot_take_the_approval_of_a_job_of_its_name(site, typed):
    site.announce(an_analysis(job_name=NAME, privacy=SECURE))
    site.propose()
    assert "fits a project and a job" in typed("approve", NAME)
    typed("approve", f"job/{NAME}")
    assert (site.answer(), site.verdict()) == ("Approved", "AwaitingApproval")


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"columns": ["age", "crp"]}, "patients has no column 'crp'"),
        ({"complete": ["weight"]}, "uses 'weight', but does not list it"),
        ({"data": "staff"}, "does not offer staff"),
        ({"until": date(2020, 1, 1)}, "its last day was 2020-01-01"),
        ({"hub": KEYS["eve"].public}, "another federation"),
        ({"sites": ["south", "lake", "west"]}, "must list north"),
        ({"sites": ["north", "south"]}, "at least 3 sites"),
        ({"workloads": ["finetuning"]}, "cannot run finetuning"),
        ({"keys": {name: key.public for name, key in KEYS.items()}}, "a key for each, and no others"),
    ],
)
def test_nobody_can_approve_a_project_that_breaks_a_rule(site, fields, cause):
    assert cause in site.propose(a_project(**fields))
    assert not site.review.project_screen(NAME).can_approve
    with pytest.raises(SettingsError, match=cause):
        site.review.approve(NAME)


def test_a_subset_cannot_use_a_column_outside_the_project(site, typed):
    site.propose(a_project(subset="crp > 2"))
    assert "failed" in typed("approve", NAME)
    assert not site.has_cohort()


def test_only_the_announced_document_is_stored(site):
    assert "cannot read it" in site.propose(sent=b"<html>")
    assert "another document" in site.propose(sent=a_project(columns=COLUMNS).model_dump_json().encode())
    assert site.propose() == "AwaitingApproval"


@pytest.mark.costly
def test_an_amendment_is_a_difference_and_the_approved_revision_serves_meanwhile(approved, typed):
    first = approved.project
    second = a_project(revision=2, columns=COLUMNS, researchers=["ada", "eve"])
    assert approved.propose(second) == "AwaitingApproval: a person has to approve the amendment"
    assert approved.ask(project=first.digest) == "Approved"
    assert "not for revision 1" in approved.ask()
    assert "has changed since it was last shown" in typed("approve", NAME)
    assert '  researchers: adds "eve"\n  researchers: drops "ben"\n  columns: adds "weight"\n' in approved.screen()
    typed("approve", NAME)
    assert approved.ask(approved.study("ill ~ weight"), researcher="eve") == "Approved"

    assert "gone back to revision 1" in approved.propose(first)
    assert "not for revision 2" in approved.ask()
    assert "has been altered" in approved.propose(a_project(revision=2))
    assert "cannot change the hub, the sites" in approved.propose(a_project(revision=3, sites=[*SITES, "west"]))


@pytest.mark.parametrize(
    "fields",
    [
        {"purpose": "Marketing"},
        {"subset": "age > 60"},
        {"complete": ["age"]},
        {"until": date(3000, 1, 1)},
        {"refresh": date(2030, 1, 1)},
        {"workloads": ["studies", "trees"]},
        {"keys": {"ada": KEYS["eve"].public, "ben": KEYS["ben"].public}},
        {"declared": [{"name": "age", "categories": ["50"]}, {"name": "arm"}, {"name": "ill"}]},
    ],
)
def test_each_change_has_a_line(fields):
    assert list(changes(a_project(), a_project(**fields)))


def test_a_rejection_holds_until_the_proposal_changes(site, typed):
    site.propose()
    typed("reject", NAME, "--reason", "no ethics vote")
    assert site.propose() == "Rejected: no ethics vote"
    assert site.propose(a_project(revision=2, reference="vote 114")) == "AwaitingApproval"


@pytest.mark.costly
@pytest.mark.parametrize("cause", ["withdrawn its approval", "last day", "coordinator", "left the federation"])
def test_an_end_stops_members_deletes_the_cohort_and_is_final(approved, monkeypatch, cause):
    approved.ask()
    assert approved.runs_member()
    with monkeypatch.context() as patch:
        if cause == "last day":
            patch.setattr(ending, "utc_now", lambda: datetime(3000, 1, 1, tzinfo=UTC))
        elif cause == "coordinator":
            approved.propose(is_ended=True)
        elif cause == "left the federation":
            approved.folder.amend(has_left=True)
        else:
            approved.review.reject(NAME)
        approved.verdict()
    assert not approved.has_cohort()
    assert not approved.runs_member()
    approved.propose(a_project(revision=2, until=date(3001, 1, 1)))
    assert cause in approved.ask()
    assert "State: Ended" in approved.screen()
    with pytest.raises(SettingsError, match=cause):
        approved.review.approve(NAME)


def test_a_project_that_the_hub_omits_rests_and_keeps_its_cohort(approved):
    ProjectDesk(approved.folder).receive([])
    assert "no longer lists" in approved.ask()
    assert approved.propose() == "Approved"


def after_freezing(patch, event):
    freeze = COHORTS.freeze

    def disturbed(*arguments):
        state = freeze(*arguments)
        event()
        return state

    patch.setattr(COHORTS, "freeze", disturbed)


@pytest.mark.costly
def test_an_interrupted_approval_runs_nothing_and_can_be_repeated(site, monkeypatch):
    def interrupt():
        raise KeyboardInterrupt

    def approve_halfway(project):
        with monkeypatch.context() as patch:
            after_freezing(patch, interrupt)
            with pytest.raises(KeyboardInterrupt):
                site.accept(project)

    approve_halfway(a_project())
    assert (site.verdict(), site.has_cohort()) == ("AwaitingApproval", False)
    site.accept()
    approve_halfway(a_project(revision=2, columns=COLUMNS))
    assert "has not finished approving" in site.ask(project=a_project().digest)
    site.accept(site.project)
    assert site.ask() == "Approved"


def test_a_rejection_during_the_freezing_wins(site, monkeypatch):
    after_freezing(monkeypatch, lambda: site.review.reject(NAME))
    with pytest.raises(SettingsError, match="in the meantime"):
        site.accept()
    assert (site.has_cohort(), site.verdict()) == (False, "Rejected")


@pytest.mark.costly
def test_approving_again_ends_a_pause_that_was_shown(approved, typed):
    history = ProjectHistory(approved.folder.project_folder(NAME))
    history.pause("a group has become too small")
    assert "is paused" in approved.ask()
    assert "can reveal a patient" in typed("approve", NAME, "--digest", approved.project.digest)
    assert "the risk of going on" in approved.screen()
    typed("approve", NAME)
    assert approved.audit()[-1]["analysis"]["acceptedRisk"] == "a group has become too small"
    assert approved.ask() == "Approved"


def test_a_damaged_or_lost_cohort_is_never_made_anew(approved, typed):
    file = approved.folder.project_folder(NAME) / COHORT_FILE
    file.write_bytes(b"half")
    assert "it is damaged" in approved.ask()
    assert "it is damaged" in approved.screen()
    file.unlink()
    assert "has lost the cohort" in approved.verdict()
    assert "is lost" in typed("approve", NAME)

    ProjectHistory(file.parent).note_plain_sums()
    file.with_name("project.json").unlink()
    approved.propose()
    assert "is lost" in typed("approve", NAME)


def test_the_steward_reads_each_named_expression_and_its_amendments(site):
    site.propose(a_project(derived={"frail": "age^3 + ill"}))
    assert '"frail", defined as "age^3 + ill"' in " ".join(site.screen().split())
    site.accept(site.project)
    site.propose(a_project(derived={"frail": "age^30 + ill"}, revision=2))
    assert 'derived: defines "frail" as "age^30 + ill"' in " ".join(site.screen().split())


def test_a_terminal_shows_an_unread_analysis_before_it_asks(site, typed, monkeypatch):
    site.accept()
    site.ask(site.study(study={"subset": "age > 50"}), exception="planned")
    monkeypatch.setattr(commands, "_is_interactive", lambda: True)
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("builtins.input", lambda _: "n")
    text = typed("approve", site.notice.uid)
    assert "side by side" in text
    assert "you have not agreed" in text
    assert site.answer().startswith("AwaitingApproval")
