"""A strict member takes ordinary formulas, and refuses those that set a few rows apart."""

from itertools import combinations

import numpy as np
import pytest

from fedjob_workloads._tables.pooled.isolation import isolates_few
from tests.unit.client.policy.strict_member import ACCEPTED, SMALL, Member, patients, training


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    columns, at = patients(), np.arange(160)
    is_drug = columns["arm"] == "drug"
    columns["smokes"] = np.where(is_drug, np.cumsum(is_drug) <= 2, at % 2)
    columns["treated"] = (is_drug ^ (at < 3)) * 1
    columns["reweighed"] = columns["weight"] + (at < 4) * (1 + at)
    columns["patient_id"], columns["frail"] = at // 8, (at < 16) * 1
    return Member(tmp_path_factory.mktemp("site"), columns, entry={"oneRowPerPatient": True})


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "settings"),
    [
        ("ill ~ arm * ward + log(crp) + .site", {"by": "arm", "subset": "age >= 18"}),
        ("crp ~ arm * age + I(weight/(age/30)^2)", {"subset": "age < 69 & !is.na(crp) & ward != 'roof'"}),
        ("ill ~ crp + I(crp^2) + I((age - 50)^2) + I((age - 50)^3)", {"subset": "ward == 'east' | ward == 'west'"}),
        ("ill ~ cut(age, c(0, 18, 45, 60, Inf)) + ns(crp, knots = c(2, 6), Boundary.knots = c(0.5, 20))", {}),
        ("I(100 * (weight - age)/age) ~ pmin(age, 50) + pmax(age, 50) + I(1/crp)", {}),
        ("ill ~ arm + frail + cluster(chart)", {"by": "arm"}),
        ("ill ~ relevel(ward, 'west') + offset(log(as.numeric(discharged - admitted)))", {"model": "poisson"}),
        ("Surv(pmin(discharged, '2030-11-01') - admitted, ill) ~ arm + strata(.site)", {}),
        ("ward ~ age + (1 | .site)", {"positive": ["east"], "subset": "admitted >= '2030-02-01'"}),
        ("ordered(ward, levels = c('east', 'west', 'roof', 'cellar')) ~ age", {"model": "ordinal"}),
        ("ill ~ . - treated - reweighed - smokes - frail - chart", {}),
    ],
)
def test_an_ordinary_study_is_accepted(member, formula, settings):
    assert member.answer(formula, **settings) == ACCEPTED


@pytest.mark.costly
def test_the_cube_of_a_skewed_column_is_refused_but_not_that_of_its_logarithm(member):
    subset = "ward == 'east' | ward == 'west'"
    assert "I(crp^3) could rest on a single patient" in member.answer("ill ~ crp + I(crp^2) + I(crp^3)", subset=subset)
    assert member.answer("ill ~ log(crp) + I(log(crp)^2) + I(log(crp)^3)", subset=subset) == ACCEPTED


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "named"),
    [
        ("ill ~ arm * smokes", "arm:smokes"),
        ("ill ~ arm * age + smokes", "arm:smokes"),
        ("I(weight * smokes) ~ arm", "smokes:arm"),
        ("ill ~ cut(age, c(0, 50, 51, 99))", "cut(age"),
        ("ill ~ I(age > 68)", "age > 68"),
        ("ill ~ I(weight + 0.001 * (age > 68))", "I(weight +"),
        ("ill ~ pmin(age, 68)", "pmin"),
        ("ill ~ ns(age, knots = c(50, 68), Boundary.knots = c(30, 70))", "ns(age"),
        ("ill ~ exp(weight)", "exp(weight)"),
        ("ill ~ I((weight/100)^60)", "^60"),
        ("ill ~ age + offset(50 * (age < 31))", "age < 31"),
        ("I(weight * (age == 44)) ~ 1", "age == 44"),
        ("Surv(age, ill) ~ crp + strata(.site, arm, smokes)", "arm:smokes"),
        ("ill ~ arm + treated", "together"),
        ("reweighed ~ weight", "together"),
        ("ill ~ I(weight + 0.01 * log(crp)) + reweighed", "together"),
        ("ill ~ age + cluster(ward)", "ward gives fewer than 5 clusters"),
        ("weight ~ frail + cluster(patient_id)", "5 clusters have some value of frail"),
    ],
)
def test_a_small_group_in_the_built_columns_is_refused_with_the_way_on(member, formula, named):
    answer = member.answer(formula)
    assert answer.startswith(SMALL)
    assert named in answer
    assert "allowSmallGroups: true" in answer


def test_by_is_crossed_with_the_outcome_only_where_sums_show_it(member):
    assert "arm:smokes; `by` (--by) asks for" in member.answer("smokes ~ arm", by="arm")
    assert "use fewer terms" in member.answer("weight ~ arm * smokes", by="arm")
    assert member.answer("smokes ~ age", by="arm") == ACCEPTED
    assert "together" in member.answer("weight ~ treated", by="arm")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("term", "subset"),
    [
        ("age", "weight == 77.77"),
        ("age", "weight >= 77.77 & weight <= 77.77"),
        ("age", "weight < 77.77 | weight > 77.77"),
        ("age", "age > 50 | weight == 77.77"),
        ("I(weight == 77.77)", None),
        ("I(!(weight - 77.77))", None),
        ("I(weight > 77.77) + I(weight >= 77.77)", None),
        ("cut(weight, c(0, 77.77, 77.771, 200), right = FALSE)", None),
        ("exp(-1e9 * (weight - 77.77)^2)", None),
        ("pmax(0, 0.001 - abs(weight - 77.77))", None),
        ("I(1/(weight - 77.7701))", None),
        ("age - ifelse(weight == 77.77, NA, 1)", None),
    ],
)
def test_an_expression_that_sets_one_patient_apart_is_refused(member, term, subset):
    assert member.answer(f"ill ~ {term}", subset=subset).startswith("statistics.")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "subset"),
    [
        ("ill ~ age", "weight != 999"),
        ("ill ~ log(abs(weight - 75) + 10) + exp(age / 20)", None),
        ("ill ~ age + offset(0.5 * (weight - 78))", None),
        ("I((weight - 78)^2 - 100) ~ age", None),
    ],
)
def test_no_expression_is_refused_for_its_form(member, formula, subset):
    assert member.answer(formula, subset=subset) == ACCEPTED


@pytest.mark.costly
def test_one_extreme_value_needs_a_logarithm_a_cut_or_the_consent(tmp_path):
    columns = patients()
    columns["crp"] = np.where(np.arange(160) == 3, 412, columns["crp"].clip(max=30))
    member = Member(tmp_path, columns)
    for formula in ("weight ~ crp", "crp ~ age", "ill ~ arm * crp", "Surv(age, ill) ~ crp + strata(.site)"):
        answer = member.answer(formula)
        assert answer.startswith(SMALL), formula
        assert "crp could rest on a single patient" in answer
    for formula in ("weight ~ log(crp)", "log(crp) ~ age", "weight ~ cut(crp, c(0, 3, 10, Inf))"):
        assert member.answer(formula) == ACCEPTED
    assert member.answer("weight ~ age", describe=["crp"]) == ACCEPTED
    assert Member(tmp_path, columns, statistics={"allowSmallGroups": True}).answer("weight ~ crp") == ACCEPTED


@pytest.mark.parametrize(
    "term",
    [
        "I(admitted - as.Date('1970-01-01'))",
        "difftime(admitted, '2000-01-01', units = 'days')",
        "I(admitted - pmin(discharged, '1990-01-01'))",
        "I(admitted - (as.Date('1990-01-01') + 0 * age))",
        "I(discharged - ifelse(age > 50, '1900-01-01', admitted))",
        "I(ifelse(age > 50, '2100-01-01', discharged) - admitted)",
        "I(discharged - pmin(admitted, '2030-06-01'))",
        "difftime(discharged, as.Date(pmax(admitted, '2030-06-01')) + 1, units = 'days')",
    ],
)
def test_no_exception_turns_a_date_into_a_number(tmp_path, term):
    assert "gives dates" in Member(tmp_path, statistics={"allowSmallGroups": True}).answer(f"ill ~ {term}")


def test_an_identifier_is_only_a_cluster(member):
    answers = [member.answer(f"ill ~ {term}") for term in ("chart", "factor(chart)", "I(patient_id > 9)")]
    answers += [member.answer("ill ~ age", **each) for each in ({"by": "chart"}, {"subset": "chart != 'K-7'"})]
    assert all("identifiers" in answer for answer in answers), answers


def test_the_ratio_counts_the_columns_that_are_built(tmp_path):
    member = Member(tmp_path, statistics={"maxParameterRatio": 0.03})
    assert member.answer("ill ~ arm + ward + .site") == ACCEPTED
    assert member.answer("ill ~ arm * ward").startswith("statistics.maxParameterRatio: ")


def test_a_training_is_refused_for_two_nearly_equal_columns(tmp_path):
    columns, job = patients(), training(label="ill", heldOut=0)
    columns["reweighed"] = columns["weight"] + (np.arange(160) == 5)
    assert "together" in Member(tmp_path, columns, trainers=["builtin:logistic"]).answer(job)
    assert (
        Member(tmp_path, columns, trainers=["builtin:logistic"], statistics={"allowSmallGroups": True}).answer(job)
        == ACCEPTED
    )


@pytest.mark.parametrize("hidden", range(1, 6))
def test_the_search_agrees_with_deleting_every_small_set_of_rows(hidden):
    rng = np.random.default_rng(hidden)
    x = rng.normal(size=(16, 3))
    x[hidden:, 0] = 0
    x = x @ rng.normal(size=(3, 3))
    ranks = np.linalg.matrix_rank(x[np.array([*combinations(range(16), 13)])], tol=1e-9)
    assert isolates_few(lambda: np.split(x, 2), 4) == (ranks.min() < 3) == (hidden < 4)


@pytest.mark.parametrize(
    ("time", "is_refused"),
    [
        ("ifelse(ill == 1, discharged, '2031-01-01') - admitted", False),
        ("pmin(discharged, '2030-11-01') - pmax(admitted, '2030-01-02')", False),
        ("discharged - ifelse(age > 50, '1900-01-01', admitted)", True),
        ("discharged - pmin(admitted, '2030-06-01')", True),
        ("pmax(discharged, '2030-06-01') - admitted", True),
    ],
)
def test_a_stated_date_may_only_limit_the_follow_up(tmp_path, time, is_refused):
    member = Member(tmp_path, statistics={"allowSmallGroups": True})
    assert ("gives dates" in (member.answer(f"Surv({time}, ill) ~ arm + strata(.site)") or "")) == is_refused
