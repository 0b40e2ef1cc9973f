"""No number or product may rest on one patient, at whichever site that patient is."""

import numpy as np
import pytest

from tests.unit.workloads.tables.pooled.sites import Sites, made_up

DOMINATED = "could rest on a single patient"


def with_heaviest(weight, beside=16):
    """Sixteen patients at each site weigh just over 100 kg, but only ``beside`` of them at that of the heaviest."""
    tables = made_up(rows=150)
    for site, table in enumerate(tables):
        table["weight"] = table["weight"].clip(max=99)
        count = 16 if site else beside
        table["weight"][1 : 1 + count] = 100.1 + 0.1 * np.arange(count)
    tables[0]["weight"][0] = weight
    for table in tables:
        table["a"][:17] = np.arange(17) % 2
    return tables


@pytest.mark.costly
@pytest.mark.parametrize("beside", [0, 16])
def test_a_narrow_group_may_not_turn_the_heaviest_patient_into_an_outlier(tmp_path, beside):
    sites = Sites(tmp_path, with_heaviest(130, beside))
    for formula, settings in [
        ("crp ~ pmax(weight, 100)", {}),
        ("crp ~ weight + pmin(weight, 100)", {}),
        ("crp ~ weight * I(weight > 100)", {}),
        ("pmax(weight, 100) ~ a", {}),
        ("crp ~ ns(weight, knots = 100.85, Boundary.knots = c(100, 200))", {}),
    ]:
        assert DOMINATED in sites.refusal(formula, **settings), formula
    assert not sites.refusal("crp ~ weight + I(weight^2) + I(weight > 100)")


def test_neither_may_a_subset(tmp_path):
    sites = Sites(tmp_path, with_heaviest(130))
    assert DOMINATED in sites.refusal("a ~ weight", subset="weight > 100", model="linear")


def test_the_same_group_passes_without_the_outlier(tmp_path):
    assert not Sites(tmp_path, with_heaviest(102)).refusal("crp ~ pmax(weight, 100)")


@pytest.mark.costly
def test_an_outlier_of_the_table_stops_its_square_and_products(tmp_path):
    tables = made_up(rows=150)
    tables[1]["crp"][0] = 5000
    sites = Sites(tmp_path, tables)
    for term in ("I(crp^2)", "crp:sex", "crp:age", "I(crp / weight)"):
        assert DOMINATED in sites.refusal(f"stage ~ {term}"), term
    assert DOMINATED in sites.refusal("weight ~ crp:sex + .site")
    assert not sites.refusal("weight ~ log(crp) * sex")
    assert not sites.refusal("weight ~ I(crp^2)", is_exception=True)


@pytest.mark.parametrize("sites_of_pair", [(0, 0), (0, 1)])
def test_two_outliers_do_not_hide_each_other(tmp_path, sites_of_pair):
    tables = made_up(rows=150)
    for row, site in enumerate(sites_of_pair):
        tables[site]["weight"][row] = 900 + row
    assert DOMINATED in Sites(tmp_path, tables).refusal("age ~ I(weight^2)")


def test_a_site_with_two_women_takes_part_in_an_interaction(tmp_path):
    tables = made_up(rows=150)
    tables[2]["sex"] = np.where(np.arange(150) < 2, "female", "male")
    assert not Sites(tmp_path, tables).refusal("ill ~ age * sex + weight * sex + I(weight^2)")


def test_the_hub_learns_nothing_about_the_size_of_the_outlier(tmp_path):
    seen = []
    for weight in (130, 150):
        sites = Sites(tmp_path / str(weight), with_heaviest(weight))
        assert DOMINATED in sites.refusal("crp ~ pmax(weight, 100)")
        seen.append(sites.totals)
    assert seen[0] == seen[1]


@pytest.mark.costly
@pytest.mark.parametrize("rows", [30, 170])
def test_one_extreme_value_of_a_plain_column_needs_a_logarithm_a_cut_or_an_exception(tmp_path, rows):
    tables = made_up(rows=rows)
    tables[1]["crp"][0] = 412
    sites = Sites(tmp_path, tables)
    for formula in ("weight ~ crp", "weight ~ age + I(crp / 10)", "crp ~ age", "ill ~ crp + strata(.site)"):
        refusal = sites.refusal(formula)
        assert DOMINATED in refusal, formula
        assert all(way in refusal for way in ("log()", "cut()", "exception="))
    for formula in ("weight ~ log(crp)", "log(crp) ~ age", "weight ~ cut(crp, c(0, 3, Inf))"):
        assert not sites.refusal(formula), formula
    assert not sites.refusal("weight ~ age", describe=["crp"])
    assert not sites.refusal("weight ~ crp", is_exception=True)
    assert DOMINATED in sites.refusal("weight ~ crp")


@pytest.mark.costly
@pytest.mark.parametrize(("leverage", "is_refused"), [(0.35, False), (0.7, True), (0.81, True)])
def test_a_large_study_allows_a_leverage_of_about_one_half(tmp_path, leverage, is_refused):
    tables = made_up(rows=170)
    others = np.concatenate([table["crp"] for table in tables])[1:]
    spread = np.square(others - others.mean()).sum()
    tables[0]["crp"][0] = round(others.mean() + np.sqrt(spread * leverage / (1 - leverage)))
    sites = Sites(tmp_path, tables)
    assert (DOMINATED in sites.refusal("weight ~ crp")) == is_refused
    assert not sites.refusal("weight ~ log(crp)")


@pytest.mark.costly
@pytest.mark.parametrize("rows", [15, 40, 300])
def test_skewed_laboratory_values_pass_at_small_and_large_sites(tmp_path, rows):
    for seed in range(4):
        sites = Sites(tmp_path / str(seed), made_up(rows=rows, seed=seed))
        assert not sites.refusal("weight ~ crp + age")
        assert not sites.refusal("crp ~ age")


def test_the_gaps_of_a_described_number_are_no_outliers(tmp_path):
    tables = [table | {"sodium": 140 + table["weight"] / 50} for table in made_up()]
    tables[0]["sodium"][0] = np.nan
    sites = Sites(tmp_path, tables, incomplete=["sodium"])
    assert not sites.refusal("ill ~ age", derived={"x": "log(sodium)"}, describe=["x"])
