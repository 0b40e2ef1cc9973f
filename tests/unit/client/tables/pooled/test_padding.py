"""Patients whose value a condition fixes hide nobody."""

import pytest

from tests.unit.client.tables.pooled.sites import Sites, made_up

SMALL = "could set apart fewer than 5 patients"
OLD = "age > 76.5"
HEAVY = "weight > 95"
KNOWN = "(sbp > 119.5 & sbp < 120.5)"


@pytest.fixture
def sites(tmp_path):
    """Only one patient is old and heavy, and only that one weighs 99.05 kg. Many have a pressure of exactly 120."""
    tables = made_up(rows=300)
    for table in tables:
        table["weight"][(table["age"] > 76.5) & (table["weight"] > 95)] -= 30
        table["sbp"] = 100 + 5 * (table["crp"] * 100 % 9).round()
    for name, value in {"age": 78, "weight": 99.05, "sbp": 157, "a": 1}.items():
        tables[0][name][0] = value
    return Sites(tmp_path, tables)


@pytest.mark.costly
def test_a_padded_group_may_not_hide_one_patient(sites):
    padded = f"({OLD} & {HEAVY}) | {KNOWN}"
    with_diagnosis = f"({OLD} & {HEAVY} & a == 1) | (weight > 70 & weight < 72)"
    for formula, settings in [
        (f"sbp ~ I({padded})", {}),
        (f"sbp ~ I(({OLD} | {KNOWN}) & ({HEAVY} | {KNOWN}))", {}),
        (f"sbp ~ I({OLD} | {KNOWN}):I({HEAVY} | {KNOWN})", {}),
        (f"sbp ~ I({HEAVY} | {KNOWN})", {"subset": f"{OLD} | {KNOWN}"}),
        (f"sbp ~ I(!({OLD} & {HEAVY}) & !{KNOWN})", {}),
        (f"weight ~ I({with_diagnosis})", {}),
        ("sbp ~ 1", {"subset": padded}),
        ("ill ~ 1", {"subset": padded, "describe": ["sbp"]}),
        ("ill ~ 1", {"derived": {"group": padded}, "by": "group", "describe": ["sbp"]}),
    ]:
        assert SMALL in sites.refusal(formula, **settings), (formula, settings)


def test_two_groups_may_not_differ_by_one_patient_and_known_values(sites):
    assert not sites.refusal("sbp ~ I(weight > 99.01 & sbp > 120.5)")
    assert SMALL in sites.refusal("sbp ~ I(weight > 99.09 & sbp > 119.5)")


@pytest.mark.costly
def test_everyday_conditions_on_summed_columns_are_accepted(sites):
    assert not sites.refusal("ill ~ age + sex + I(weight > 80)", subset="age >= 35")
    assert not sites.refusal("ill ~ sbp + I(sbp >= 130 | a == 1)", subset="age >= 35")
    assert not sites.refusal("weight ~ age * I(age > 60) + sex", subset="age >= 35 & weight < 95")


@pytest.mark.costly
def test_two_criteria_of_inclusion_need_no_patient_who_fails_both(sites):
    assert not sites.refusal("ill ~ age + weight + sex", subset="age < 77 & weight < 95")
