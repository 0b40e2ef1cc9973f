"""A fit may count a small group, but may not divide one by a further attribute."""

import pytest

from tests.unit.client.policy import strict_member
from tests.unit.workloads.tables.pooled.sites import LEVELS, Sites, made_up

SMALL = "could set apart fewer than 5 patients"
FLAGS = LEVELS | {"heavy": [0, 1], "old": [0, 1]}
ATTEMPTS = [
    ("I(weight >= 90) ~ I(age >= 70) * a", {"model": "linear"}),
    ("I(weight >= 90) ~ I(age >= 70) * a", {}),
    ("I(weight >= 90) ~ I(age >= 70)", {"subset": "a == 1"}),
    ("I(weight >= 90 & a == 1) ~ I(age >= 70)", {"model": "linear"}),
    ("crp ~ I(weight >= 90) + I(age >= 70 & a == 1)", {}),
    ("crp ~ I(weight >= 90) + I(age >= 70) + factor(a, levels = 1)", {}),
    ("Surv(crp, weight >= 90) ~ I(age >= 70) * a + strata(.site)", {}),
    ("heavy ~ old * a", {}),
    ("crp ~ heavy + old", {"subset": "a == 1"}),
]


def with_one_old_and_heavy(diagnosis, sites=3):
    tables = made_up(sites, rows=200)
    for table in tables:
        table["weight"][(table["age"] >= 70) & (table["weight"] >= 90)] -= 30
    for name, value in {"age": 75, "weight": 95, "a": diagnosis}.items():
        tables[0][name][0] = value
    return [table | {"heavy": (table["weight"] >= 90) * 1, "old": (table["age"] >= 70) * 1} for table in tables]


@pytest.mark.costly
def test_the_only_old_and_heavy_patient_gets_the_same_refusals_with_or_without_the_diagnosis(tmp_path):
    answers = []
    for diagnosis in (0, 1):
        sites = Sites(tmp_path / str(diagnosis), with_one_old_and_heavy(diagnosis), FLAGS)
        answers.append([sites.refusal(formula, **settings) for formula, settings in ATTEMPTS])
    assert answers[0] == answers[1]
    for attempt, answer in zip(ATTEMPTS, answers[0], strict=True):
        assert answer.startswith("statistics.minCell"), attempt


@pytest.mark.costly
def test_a_small_count_without_a_further_attribute_is_accepted(tmp_path):
    sites = Sites(tmp_path, with_one_old_and_heavy(1), FLAGS)
    assert not sites.refusal("crp ~ heavy + old + a")
    assert not sites.refusal("heavy ~ a * sex")


@pytest.mark.costly
def test_two_thresholds_may_not_differ_by_one_patient_within_a_group(tmp_path):
    tables = made_up(rows=600)
    for table in tables:
        is_between = (table["weight"] >= 85) & (table["weight"] < 88)
        table["b"][is_between] = 0
    tables[0]["weight"][0] = 86
    tables[0]["b"][0] = 1
    sites = Sites(tmp_path, tables)
    assert not sites.refusal("I(weight >= 85) ~ a * b")
    assert SMALL in sites.refusal("I(weight >= 88) ~ a * b")


def test_the_spread_of_a_described_sum_may_not_have_a_product_of_one_patient(tmp_path):
    tables = made_up(rows=300)
    for table in tables:
        table["age"][table["age"] == 60] = 61
    tables[0]["age"][0] = 60
    derived = {"x": "weight * (age > 40 & age <= 60) + 1000 * (age >= 60 & age < 70)"}
    sites = Sites(tmp_path, tables)
    assert SMALL in sites.refusal("ill ~ sex", derived=derived, describe=["x"])


def test_a_site_applies_these_rules_where_it_has_no_others_to_count_with(tmp_path):
    table, *_ = with_one_old_and_heavy(1)
    member = strict_member.Member(tmp_path, table)
    assert member.answer("ill ~ age * sex + log(crp) + heavy") == strict_member.ACCEPTED
    for formula, settings in ATTEMPTS:
        assert member.answer(formula, **settings).startswith(strict_member.SMALL), formula
