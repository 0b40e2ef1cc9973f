"""A steward's own trial of a project's list, and the joint trials that a site takes part in."""

import csv
from pathlib import Path

import pytest

from fedjob_agent._page.screens import project_screen
from tests.unit.agent.projects.site import NAME, ProjectSite, a_project

TITLE = "A trial of the list on your rows"
COLUMNS = ("age", "weight", "arm", "ill")
LISTED = [
    {"name": "older", "formula": "weight ~ I(age > 50)"},
    {"name": "nearly", "formula": "weight ~ I(age > 51)"},
    {"name": "by-site", "formula": "Surv(weight, ill) ~ I(age > 87) + strata(.site)"},
]
pytestmark = pytest.mark.costly


@pytest.fixture
def site(tmp_path):
    return with_rows(ProjectSite(tmp_path / "north", trusts=False))


def with_rows(site, **policy):
    """The patient number n is 20 + n years old. The first two have no weight."""
    site.edit(trainers=["builtin:logistic", "builtin:linear", "builtin:cox"], **policy)
    with Path(site.policy.data["patients"].path).open("w", newline="") as file:
        rows = [(20 + n, 50 + n * 7 % 31 if n > 1 else "", "ab"[n % 2], int(n % 3 == 0)) for n in range(70)]
        csv.writer(file).writerows([COLUMNS, *rows])
    return site


def project(analyses=LISTED, **changes):
    return a_project(columns=COLUMNS, analyses=analyses, **changes)


def tried(screen):
    return next((section.lines for section in screen.sections if section.title == TITLE), None)


def test_the_steward_sees_each_verdict_and_nothing_is_kept_or_told(site):
    answer = site.propose(project())
    rows, gaps, older, nearly, by_site, *_ = tried(site.review.screen(NAME))
    assert (rows, gaps[-3:]) == ("The project would have 68 of your 70 rows.", ": 2")
    assert older == '"older": passes'
    assert nearly.startswith('"nearly": would be refused: "statistics.minCell: I(age > 51)')
    assert "Your own rules object" in by_site
    assert [file.name for file in site.folder.project_folder(NAME).iterdir()] == ["project.json"]
    assert site.verdict() == answer == "AwaitingApproval"
    assert "fewer than 15 of your patients lack" in site.screen()


def test_a_project_of_two_sites_is_tried_by_the_own_rules_and_keeps_all_rows(site):
    with_rows(site, require={})
    site.propose(project([LISTED[0], {"name": "few", "formula": "weight ~ I(age > 87)"}], sites=("north", "south")))
    rows, older, few, _ = tried(site.review.screen(NAME))
    assert ("70 of your 70" in rows, older) == (True, '"older": passes')
    assert few.startswith('"few": would be refused: "statistics.allowSmallGroups')


def test_the_page_has_the_same_trial_until_the_approval(site):
    site.propose(project(LISTED[:1]))
    assert tried(project_screen(site.folder, NAME))[2] == '"older": passes'
    site.accept(project(LISTED[:1]))
    assert tried(site.review.screen(NAME)) is None
    assert "Rows left out since few patients lack the same values: 2" in site.screen()


def test_the_trial_of_an_amendment_leaves_the_cohort_alone(site):
    site.accept(project(LISTED[:1]))
    cohort = site.folder.project_folder(NAME) / "cohort.frozen"
    frozen = cohort.read_bytes()
    site.propose(project(LISTED[:1], keep_incomplete=True, revision=2))
    rows, older, *_ = tried(site.review.screen(NAME))
    assert ("70 of your 70" in rows, "amend complete with weight" in older) == (True, True)
    assert cohort.read_bytes() == frozen


def test_the_agent_deletes_the_rows_of_a_killed_trial(site):
    site.propose(project())
    left = site.folder.project_folder(NAME) / "trial-rows" / NAME
    left.mkdir(parents=True)
    site.verdict()
    assert not left.parent.exists()


@pytest.mark.parametrize(
    ("formula", "exception", "is_taken"),
    [("ill ~ age", None, True), ("weight ~ age", None, False), ("ill ~ age", "please", False)],
)
def test_a_joint_trial_is_only_for_listed_analyses(site, formula, exception, is_taken):
    site.accept(project([{"name": "main", "formula": "ill ~ age"}]))
    privacy = {"secureAggregation": {}, "columns": [{"name": name} for name in COLUMNS if name in formula]}
    answer = site.ask(site.study(formula, privacy=privacy), trial="1" * 32, exception=exception)
    assert answer == "Approved" if is_taken else "a trial is only for the listed analyses" in answer


def test_a_hub_cannot_turn_a_trial_into_the_analysis(site):
    site.accept(project([{"name": "main", "formula": "ill ~ age"}]))
    study = site.study()
    request = site.signed(study, trial="1" * 32).model_copy(update={"trial": None})
    assert "it is not signed with the key" in site.announce(study, request=request)
