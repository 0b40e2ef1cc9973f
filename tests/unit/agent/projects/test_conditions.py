"""A consent screen sets the conditions of past and new analyses side by side, with the site's own counts."""

import csv
import re
from pathlib import Path

import pytest

from tests.unit.agent.approval.hospital import SECURE, a_study
from tests.unit.agent.projects.site import NAME, ProjectSite, a_project

COLUMNS = ("age", "weight", "arm", "ill")


@pytest.fixture
def site(tmp_path):
    """The patient number n is 20 + n years old, and weighs 50 + n kg."""
    site = ProjectSite(tmp_path / "north", trusts=False)
    with Path(site.policy.data["patients"].path).open("w", newline="") as file:
        rows = [(20 + number, 50 + number, "ab"[number % 2], int(number % 3 == 0)) for number in range(70)]
        csv.writer(file).writerows([COLUMNS, *rows])
    return site


def compared(text):
    section = text.partition("\nThe conditions of all analyses, side by side\n")[2].partition("\n  The results")[0]
    return [
        re.sub(r"\s+", " ", line).strip().replace("your patients between these two: ", "")
        for line in section.splitlines()
    ]


def test_a_proposal_compares_its_analyses_within_its_sample(site):
    analyses = [
        {"name": "first", "formula": "ill ~ age", "subset": "weight <= 80"},
        {"name": "second", "formula": "ill ~ cut(weight, c(-Inf, 60, Inf))", "subset": "age >= 34 & weight < 80"},
    ]
    site.propose(a_project(columns=COLUMNS, analyses=analyses, subset="age >= 35"))
    assert compared(site.screen()) == [
        "age",
        'age >= 34 in "second" (new)',
        "weight",
        'weight > 60 in "second" (new)',
        "15",
        'weight < 80 in "second" (new)',
        "1 <- fewer than your limit of 5",
        'weight <= 80 in "first" (new)',
    ]


def test_a_request_stands_beside_its_neighbour_however_it_is_written(site):
    listed = {"name": "main", "formula": "ill ~ I(weight > 80) + I(weight >= 55)"}
    site.accept(a_project(columns=COLUMNS, analyses=[listed]))
    assert site.ask(site.study("ill ~ age", study={"subset": "weight / 2 < 40"})).startswith("AwaitingApproval")
    assert compared(site.show()) == [
        "weight",
        'weight >= 55 in "main"',
        "25",
        'weight/2 < 40 in "risk" (new)',
        "1 <- fewer than your limit of 5",
        'weight > 80 in "main"',
    ]
    assert 'read "The conditions of all analyses' in site.show()


def test_single_studies_are_compared_even_after_a_withdrawal_but_not_if_rejected_unrun(site):
    for name, subset in (("ran", "weight > 80"), ("rejected", "weight > 90"), ("asked", "weight < 80")):
        site.announce(a_study("ill ~ age", study={"subset": subset}, privacy=SECURE, job_uid=name, job_name=name))
        if name == "ran":
            site.approve()
            site.start()
        if name != "asked":
            site.review.reject(name)
    assert compared(site.show()) == [
        "weight",
        'weight < 80 in "asked" (new)',
        "1 <- fewer than your limit of 5",
        'weight > 80 in "ran"',
    ]


def test_steps_of_time_are_conditions_and_a_lost_table_costs_only_the_counts(site):
    analyses = [{"name": f"grid {grid}", "formula": "Surv(age, ill) ~ arm", "timeGrid": grid} for grid in (30, 31)]
    site.propose(a_project(columns=COLUMNS, analyses=analyses))
    assert compared(site.screen())[1:] == [
        'age <= 30 in "grid 30" (new)',
        "1 <- fewer than your limit of 5",
        'age <= 31 in "grid 31" (new)',
    ]
    with Path(site.policy.data["patients"].path).open("w") as file:
        file.write("")
    assert "Your patients cannot be counted" in site.screen()
    assert 'age <= 31   in "grid 31"' in site.review.screen(NAME).sections[-1].lines[2]


@pytest.mark.parametrize(
    ("age", "is_shown"), [({"name": "age"}, False), ({"name": "age", "categories": ["30", "31"]}, True)]
)
def test_a_request_shows_its_declared_columns_only_if_they_add_to_the_project(site, age, is_shown):
    site.accept(a_project(columns=COLUMNS))
    privacy = SECURE | {"columns": [age, {"name": "ill"}]}
    assert site.ask(site.study("ill ~ age", privacy=privacy)).startswith("AwaitingApproval")
    (line,) = (line for line in site.screen().splitlines() if "for ada: " in line)
    assert 'formula "ill ~ age"' in line
    assert ('privacy {"columns"' in line) is is_shown
