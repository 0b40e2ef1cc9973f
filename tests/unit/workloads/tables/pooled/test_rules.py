"""A project accepts ordinary analyses, and refuses each known way to a few patients' values."""

import numpy as np
import pytest

from fedjob_client.errors import ColumnError, RefusedError
from tests.unit.workloads.tables.pooled.sites import LEVELS, Sites, made_up

SMALL = "could set apart fewer than 5 patients"
EACH_SITE = "rules of each site alone"


def with_a(counts):
    """Return sites at which some numbers of patients have ``a``."""
    tables = made_up(len(counts))
    for table, count in zip(tables, counts, strict=True):
        table["a"] = (np.arange(120) < count) * 1
    return tables


def with_one_weighing(weight):
    tables = made_up()
    for table in tables:
        table["weight"][table["weight"] == weight] += 0.1
    tables[0]["weight"][0] = weight
    return tables


def with_one_aged_fifty():
    tables = made_up(rows=200)
    tables[0]["age"][0] = 50
    return tables


@pytest.mark.slow_except("False")
@pytest.mark.costly
@pytest.mark.parametrize("is_complete", [True, False])
def test_ordinary_analyses_follow_each_other(tmp_path, is_complete):
    tables = made_up(rows=500)
    for table in tables:
        table["admitted"] = np.datetime64("2030-01-01") + np.arange(500) % 300
        table["left"] = table["admitted"] + 1 + np.arange(500) % 37
        table["smokes"] = np.where(np.arange(500) % 3, "no", "yes")
        table["insured"] = np.where(np.arange(500) % 7, "Y", "N")
    levels = LEVELS | {"smokes": ["no", "yes"], "insured": ["N", "Y"], "stage": [1, 2, 3, 4]}
    sites = Sites(tmp_path, tables, levels, incomplete=() if is_complete else tables[0])
    for formula, settings in [
        ("ill ~ age + sex", {"subset": "age >= 18"}),
        ("ill ~ age * sex + log(crp)", {"by": "sex", "describe": ["weight", "stage"]}),
        ("ill ~ factor(stage) + relevel(sex, 'male') + I((age - 60)/10) + strata(.site)", {}),
        ("ill ~ smokes + insured + stage", {"by": "smokes"}),
        ("ill ~ cut(age, c(0, 18, 45, 60, Inf)) + a * b", {}),
        ("ill ~ ns(age, knots = c(45, 60), Boundary.knots = c(30, 80))", {}),
        ("weight ~ pmin(age, 60) + pmax(60, age) + I(age^2)", {}),
        ("ill ~ cut(weight/(age/30)^2, c(0, 20, 30, Inf))", {}),
        ("I(weight - age) ~ age + offset(crp)", {}),
        ("stage ~ age + offset(log(as.numeric(left - admitted)))", {"model": "poisson"}),
        ("ill ~ sex * age + strata(.site)", {"effect": "sex"}),
        ("stage ~ age + strata(.site)", {"positive": [2, 3]}),
        ("ill ~ age + a", {"subset": "sex == 'male' & smokes == 'no' & admitted >= '2030-03-01'"}),
        ("ill ~ age + sex + .site", {}),
        ("ill ~ age + sex", {"robust": True}),
        ("Surv(left - admitted, ill) ~ age + sex + strata(.site)", {"by": "sex"}),
        ("ordered(stage) ~ age", {"model": "ordinal"}),
        ("weight ~ 1", {}),
    ]:
        verdict = sites.ask(formula, **settings)
        assert (verdict.refusal, verdict.withheld) == (None, ()), formula


def test_a_repeated_analysis_takes_one_exchange(tmp_path):
    sites = Sites(tmp_path, made_up())
    ledger = sites.ask("ill ~ age + sex + a").ledger
    assert sites.ask("ill ~ age + sex + a").ledger == ledger
    assert sites.totals == [[0]]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("counts", "answer"),
    [
        ((2, 2, 2, 1), "pooled"),
        ((60, 2, 2), None),
        ((60, 60, 0), "by site"),
        ((60, 0, 0), "by site"),
        ((3, 2, 0), None),
    ],
)
def test_a_group_needs_enough_patients_without_any_one_site(tmp_path, counts, answer):
    verdict = Sites(tmp_path, with_a(counts)).ask("weight ~ a")
    if answer:
        assert (verdict.refusal, verdict.is_pooled) == (None, answer == "pooled")
    else:
        assert f"a {SMALL}" in verdict.refusal


def test_the_visits_of_one_patient_count_once(tmp_path):
    tables = [table | {"patient": np.char.add("P-", (np.arange(120) // 4).astype(str))} for table in with_a([8, 8, 8])]
    sites = Sites(tmp_path, tables, group="patient")
    assert SMALL in sites.refusal("weight ~ a")
    assert not sites.refusal("weight ~ b + age")


@pytest.mark.costly
@pytest.mark.parametrize("levels", [LEVELS, {}], ids=["declared", "undeclared"])
def test_two_main_effects_may_not_meet_in_one_patient(tmp_path, levels):
    tables = with_a([40, 40, 40])
    for table in tables:
        table["b"][:40] = 0
    tables[0]["b"][0] = 1
    sites = Sites(tmp_path, tables, levels)
    assert f"a with b {SMALL}" in sites.refusal("ill ~ a + b + age")
    assert SMALL in sites.refusal("ill ~ I(2 * a) + I(b + weight/1e4) + age")
    assert SMALL in sites.refusal("weight ~ a * age + b")
    assert SMALL in sites.refusal("I(weight * a) ~ b")
    assert 'model="logistic"' in sites.refusal("as.numeric(ill) ~ a + b + age")
    assert not sites.refusal("weight ~ a + b + age")


def test_three_analyses_may_not_leave_one_patient(tmp_path):
    tables = made_up()
    for table in tables:
        table |= {name: (table["stage"] == level) * 1 for level, name in enumerate("abc", 1)}
    for name in "abc":
        tables[1][name][0] = 0
    sites = Sites(tmp_path, tables, LEVELS | {"c": [0, 1]})
    assert not sites.refusal("weight ~ a")
    assert not sites.refusal("weight ~ b")
    assert SMALL in sites.refusal("weight ~ c")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "settings"),
    [
        ("weight ~ pmin(age, 50)", {}),
        ("weight ~ I(age > 50)", {}),
        ("weight ~ I((age > 50) + crp/1e4)", {}),
        ("weight ~ 1", {"subset": "age > 50"}),
        ("weight ~ 1", {"subset": "age > 49 & age < 51"}),
        ("weight ~ cut(age, c(0, 49, 50, Inf))", {}),
        ("weight ~ I(age > 49 & age < 51) + I(crp > 999)", {}),
    ],
)
def test_a_guess_gets_the_same_refusal_whether_or_not_the_patient_exists(tmp_path, formula, settings):
    answers = set()
    for name, tables in (("one", with_one_aged_fifty()), ("none", made_up(rows=200))):
        tables[1]["crp"][0] = 1000
        sites = Sites(tmp_path / name, tables)
        assert not sites.refusal("weight ~ pmin(age, 49)")
        answers.add(sites.refusal(formula, **settings))
    (answer,) = answers
    assert answer.startswith("statistics.min")


def test_the_counts_for_a_subset_of_one_patient_do_not_depend_on_that_patient(tmp_path):
    seen = []
    for value in (0, 1):
        tables = with_one_aged_fifty()
        for name in ("ill", "a", "crp"):
            tables[0][name][0] = value
        sites = Sites(tmp_path / str(value), tables)
        assert sites.refusal("ill ~ a + b + log(crp)", subset="age > 49 & age < 51")
        seen.append(sites.totals)
    assert seen[0] == seen[1]


def test_a_flag_of_one_small_site_is_refused_although_no_site_finds_it_new(tmp_path):
    tables = with_a([0, 0, 0, 120])
    tables[3] = {name: values[:2] for name, values in tables[3].items()}
    sites = Sites(tmp_path, tables)
    assert not sites.refusal("weight ~ b")
    assert SMALL in sites.refusal("weight ~ a")


def test_missing_values_may_not_drop_one_woman_but_can_be_a_level(tmp_path):
    tables = made_up()
    for table in tables:
        table["crp"][np.flatnonzero(table["sex"] == "male")[:20]] = np.nan
    tables[0]["crp"][np.argmax(tables[0]["sex"] == "female")] = np.nan
    for table in tables:
        table["stage"] = np.where(np.isnan(table["crp"]), "", np.where(table["b"], "early", "late"))
    sites = Sites(tmp_path, tables, LEVELS | {"stage": ["early", "late"]}, incomplete=["crp", "stage"])
    assert not sites.refusal("weight ~ sex")
    assert f"sex {SMALL}" in sites.refusal("weight ~ sex + crp")
    advice = 'I(stage %in% "late") + is.na(stage)'
    assert advice in sites.refusal("weight ~ sex + stage")
    assert not sites.refusal(f"weight ~ sex + {advice}")


def test_a_small_group_in_an_optional_figure_is_withheld(tmp_path):
    tables = with_a([1, 0, 0])
    tables[0]["crp"][np.argmax(tables[0]["b"])] = np.nan
    sites = Sites(tmp_path, tables, incomplete=["crp"])
    settings = {"subset": "b == 1", "describe": ["age"]}
    assert set(sites.ask("weight ~ crp", **settings).withheld) == {"eligible", "gaps crp"}
    first, second = (sites.ask("weight ~ age", describe=["a", "stage"], by="sex") for _ in range(2))
    assert first.withheld == second.withheld == ("overall a", "by group a")


@pytest.mark.parametrize("is_pooled_first", [True, False])
def test_sums_by_site_may_not_remove_the_cover_of_a_pooled_group(tmp_path, is_pooled_first):
    tables = with_a([40, 40, 1])
    for table, count in zip(tables, (40, 40, 0), strict=True):
        table["b"] = (np.arange(120) < count) * 1
    sites = Sites(tmp_path, tables)
    first, second = ["weight ~ a", "weight ~ b + .site"][:: 1 if is_pooled_first else -1]
    assert not sites.refusal(first)
    assert sites.refusal(second).startswith("statistics.minCell")


def test_a_site_whose_sums_are_known_hides_nobody(tmp_path):
    sites = Sites(tmp_path, with_a([40, 40, 1]))
    sites.without_cover = (0, 1)
    assert sites.refusal("weight ~ a")
    verdict = sites.ask("ill ~ age + sex + b", describe=["weight"])
    assert (verdict.refusal, verdict.is_pooled, verdict.withheld) == (None, False, ())


@pytest.mark.costly
@pytest.mark.parametrize(("counts", "passes"), [([40, 40, 1], False), ([40, 40, 2, 2], False), ([40, 40, 3, 2], True)])
def test_a_group_within_strata_has_to_pass_without_any_two_sites(tmp_path, counts, passes):
    sites = Sites(tmp_path, with_a(counts))
    assert not sites.refusal("ill ~ a + age")
    assert bool(sites.refusal("ill ~ a + age + strata(.site)")) != passes


def test_a_site_without_events_hides_nobody_within_strata(tmp_path):
    tables = with_a([40, 40, 1, 1])
    tables[0]["ill"][:] = 0
    sites = Sites(tmp_path, tables)
    assert not sites.refusal("ill ~ a + age")
    assert SMALL in sites.refusal("ill ~ a + age + strata(.site)")
    assert EACH_SITE in sites.refusal("weight ~ a + age + strata(.site)")
    assert EACH_SITE in sites.refusal("stage ~ a + age + strata(.site)", model="poisson")


@pytest.mark.costly
def test_an_exception_serves_one_analysis(tmp_path):
    tables = with_a([1, 0, 0])
    tables[2]["sex"][2:] = "male"
    tables[2]["sex"][:2] = "female"
    sites = Sites(tmp_path, tables)
    assert not sites.refusal("weight ~ sex + .site", is_exception=True)
    assert not sites.refusal("weight ~ a + age", is_exception=True)
    assert SMALL in sites.refusal("crp ~ a")
    assert SMALL in sites.refusal("crp ~ I(1 - a)")
    assert EACH_SITE in sites.refusal("crp ~ sex + .site")
    assert not sites.refusal("crp ~ age + sex")
    assert not sites.refusal("crp ~ age + .site")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "cause"),
    [
        ("ill ~ I(weight == 83.4)", SMALL),
        ("ill ~ I(weight == 83.45)", SMALL),
        ("ill ~ I(1/(weight - 83.400001))", "could rest on a single patient"),
        ("ill ~ I((weight/100)^60)", "could rest on a single patient"),
        ("ill ~ log(sex)", "cannot be computed"),
        ("ill ~ " + ":".join(f"cut({name}, 0:90)" for name in ("age", "crp")), "more than 2000 groups"),
    ],
)
def test_a_dangerous_term_is_refused_with_its_cause(tmp_path, formula, cause):
    assert cause in Sites(tmp_path, with_one_weighing(83.4)).refusal(formula)


def test_only_declared_levels_form_a_factor(tmp_path):
    with pytest.raises(RefusedError, match="categories of column 'age'; use cut"):
        Sites(tmp_path, made_up()).ask("ill ~ factor(age)")


def test_the_subset_of_a_project_is_a_condition_on_its_columns(tmp_path):
    sites = Sites(tmp_path, made_up())
    table = sites.tables[0]
    assert np.array_equal(
        sites.rows[0].meeting("Age > 60 & sex == 'male'"), (table["age"] > 60) & (table["sex"] == "male")
    )
    for wrong in ("age", "age >", "height > 1", "1 > 0", "system('x')"):
        with pytest.raises(ColumnError, match="subset: "):
            sites.rows[0].meeting(wrong)


def test_slight_noise_does_not_disguise_a_column_of_one_patient(tmp_path):
    tables = [table | {"reweighed": table["weight"] + table["a"]} for table in with_a([1, 0, 0])]
    sites = Sites(tmp_path, tables)
    assert not sites.refusal("crp ~ weight")
    assert SMALL in sites.refusal("crp ~ I(reweighed * age^0.0001)")


def test_a_site_without_rows_in_the_subset_takes_part(tmp_path):
    assert not Sites(tmp_path, with_a([60, 60, 60, 0])).refusal("ill ~ age + sex + strata(.site)", subset="a == 1")


@pytest.mark.costly
def test_no_expression_is_refused_for_its_form(tmp_path):
    sites = Sites(tmp_path, made_up(rows=300))
    for formula, settings in [
        ("ill ~ I(age^2) + I(age^3) + log(age) + sqrt(age) + I(1/age)", {}),
        ("ill ~ log(175 * weight^-1.154 * age^-0.203) + log(crp + 0.5) + abs(weight - 80)", {}),
        ("ill ~ sex + offset(0.03 * age - 2)", {}),
        ("I(weight > 80) ~ I(crp * (age > 60)) + I(age == 44 | age > 70)", {}),
        ("weight ~ I(weight > 90 | a == 1)", {}),
        ("Surv(age - 29, ill) ~ sex + strata(.site)", {}),
    ]:
        assert not sites.refusal(formula, **settings), formula


@pytest.mark.costly
def test_two_time_grids_may_not_differ_by_one_death(tmp_path):
    tables = made_up(rows=200)
    for table in tables:
        table["days"] = 5 + np.arange(200) * 7 % 40 * 10
    tables[0]["days"][np.argmax(tables[0]["ill"])] = 101
    sites = Sites(tmp_path, tables)
    curves = "Surv(days, ill) ~ a + strata(.site)"
    for grid in (100, 200, 50, 130):
        assert not sites.refusal(curves, timeGrid=grid), grid
    assert "grid of earlier analyses" in sites.refusal(curves, timeGrid=101)
    assert not sites.refusal(curves, timeGrid=100)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("term", "cause"),
    [
        (" + ".join(f"weight * (age > {limit})" for limit in range(120)), "more than 2000 groups"),
        (" * ".join(f"abs(weight - {limit})" for limit in range(200)), "more than 2000 groups"),
        (" | ".join(f"age == {limit}" for limit in range(30, 200)), SMALL),
        ("log(1 + " * 9 + "weight" + ")" * 9, SMALL),
    ],
    ids=["sum", "product", "alternatives", "nested"],
)
def test_a_huge_expression_gets_a_verdict(tmp_path, term, cause):
    assert cause in Sites(tmp_path, made_up()).refusal(f"ill ~ I({term})")
