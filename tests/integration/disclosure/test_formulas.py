"""Formulas from whose report or error a researcher alone could read one patient's value."""

import pytest

from tests.integration.disclosure.patients import patients
from tests.support.disclosure.project import LocalProject

VICTIM = 2


@pytest.fixture
def table():
    """Only the victim takes both drugs. No other patient with insulin has a dose, or is over 80."""
    table = patients()
    table["statin"] = (table.index // 3 % 3 == 0) * 1
    table["insulin"] = ((table.index // 3 % 3 == 1) | (table.index == VICTIM)) * 1
    table["dose"] = table.statin * (1 + table.index // 9 % 3)
    table["age"] += 60 * table.statin
    return table


@pytest.mark.parametrize(
    "formula",
    [
        "dose ~ insulin",
        "I(dose * marker) ~ insulin",
        "I(insulin * marker) ~ dose",
        "log(marker + statin) ~ insulin",
        "pmin(marker / 1000, statin) ~ insulin + .site",
        "pmax(age, 80) ~ insulin",
        "I(statin * marker) ~ pulse + offset(insulin)",
        "ill ~ I(statin + insulin) + pulse",
    ],
)
def test_the_only_patient_in_two_groups_is_refused_however_the_product_is_written(tmp_path, table, formula):
    analysis = LocalProject(tmp_path, table).ask(formula)
    assert "minCell" in analysis.refusal
    assert analysis.exchanges == []


def test_such_a_product_would_give_the_value(tmp_path, table):
    analysis = LocalProject(tmp_path, table).fit("I(dose * marker) ~ insulin", is_exception=True)
    mean = sum(term.adjusted.estimate for term in analysis.result.regression.coefficients)
    assert mean * table.insulin.sum() == pytest.approx(table.marker[VICTIM])


@pytest.mark.parametrize(
    "formula",
    [
        "I(visits > 2) ~ I(marker / pulse^2) + sex + age + strata(.site)",
        "marker ~ age * sex + pulse + ward",
        "marker ~ age * pulse + sex",
        "ill ~ pmin(age, 50) + sex",
    ],
)
def test_ordinary_products_are_accepted(tmp_path, formula):
    assert LocalProject(tmp_path, patients(rows=180)).fit(formula).clearance.is_pooled


@pytest.mark.parametrize(
    ("formula", "settings"), [("ill ~ sex * .site", {}), ("ill ~ age", {"validation": "leaveSiteOut"})]
)
def test_an_exception_gives_no_consent_to_estimates_by_site(tmp_path, formula, settings):
    project = LocalProject(tmp_path, patients(rows=240, sites=4), statistics={"allowSiteEstimates": False})
    assert "a site's rules" in project.ask(formula, is_exception=True, **settings).refusal
