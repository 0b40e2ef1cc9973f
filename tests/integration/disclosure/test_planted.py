"""Known ways to single out a patient. Each fails against the rules, and succeeds once one protection is turned off."""

import numpy as np
import pytest
from scipy.optimize import brentq
from scipy.special import expit

from fedjob_protocol._numerics.sums import from_fixed
from fedjob_workloads._tables.cohort import analyses
from fedjob_workloads._tables.pooled import by_site
from fedjob_workloads._tables.pooled.counting import PooledCount
from fedjob_workloads._tables.pooled.trial import Trial
from fedjob_workloads._tables.site.site_table import SiteTable
from tests.integration.disclosure.patients import patients, with_women
from tests.integration.disclosure.protection import MARKER, VICTIM
from tests.support.disclosure.project import LocalProject


def information_in_units(analysis):
    """Undo the standardisation of each step's information, as the hub can."""
    (moments,) = analysis.totals("design.moments")
    means, squares = moments / moments[0, 0]
    to_units = np.diag(np.sqrt(squares - means**2))
    to_units[:, 0] = means
    return [to_units @ information @ to_units.T for information in analysis.totals("model.information")]


def test_a_further_covariate_drops_many_men_but_one_woman(tmp_path, protection):
    protection.is_the_history()
    table = patients()
    table.loc[[VICTIM, *table.index[table.sex == "male"][:18]], "pulse"] = np.nan
    project = LocalProject(tmp_path, table)
    first = project.fit("ill ~ marker + sex")
    second = project.ask("ill ~ marker + sex + pulse")
    protection.check(project)
    if not protection.is_on:
        # At the first step, every row has the weight 1/4. The columns are the intercept, the marker, and being a man.
        dropped = 4 * (information_in_units(first)[0] - information_in_units(second)[0][:3, :3])
        assert dropped[1, 0] - dropped[1, 2] == pytest.approx(MARKER)


@pytest.mark.parametrize(
    "terms",
    [("I(age > 50)", "I(age > 51)"), ("pmin(age, 50)", "pmin(age, 52)", "pmin(age, 51)")],
    ids=["thresholds", "kinks"],
)
def test_neighbouring_ages_leave_one_patient(tmp_path, protection, terms):
    protection.is_the_history()
    table = patients()
    table.loc[VICTIM, "age"] = 51
    project = LocalProject(tmp_path, table)
    for term in terms:
        project.ask(f"marker ~ {term}")
    protection.check(project)


def test_three_groups_of_different_columns_leave_one_patient(tmp_path, protection):
    protection.is_the_history()
    table = patients()
    drugs = ("aspirin", "statin", "insulin")
    for position, drug in enumerate(drugs):
        table[drug] = ((table.index // 3 % 3 == position) & (table.index != VICTIM)) * 1
    project = LocalProject(tmp_path, table)
    for drug in drugs:
        project.ask(f"marker ~ {drug}")
    protection.check(project)


def test_a_site_subtracts_its_own_part(tmp_path, protection):
    shortfalls = Trial.shortfalls
    protection.if_off(Trial, "shortfalls", lambda *arguments: dict.fromkeys(shortfalls(*arguments), False))
    table = patients()
    table["treated"] = (table.sex == "female") * 1
    table.loc[[VICTIM, *table.query("site == 'north' and treated == 1").index[:10]], "treated"] = 0
    project = LocalProject(tmp_path, table)
    project.fit("marker ~ sex")
    project.ask("marker ~ treated")
    protection.check(project, observer="north")


def test_a_column_follows_from_earlier_ones_with_another_factor_at_one_site(tmp_path, protection):
    protection.if_off(Trial, "clears", lambda trial, *columns: trial._failed.isdisjoint(columns))
    table = with_women(patients(), east=1)
    table["dose"] = table.pulse + (table.sex == "female") * np.where(table.site == "east", 20, 10)
    project = LocalProject(tmp_path, table)
    project.fit("marker ~ sex + pulse")
    project.ask("marker ~ dose")
    protection.check(project)


def test_sums_by_site_take_away_the_cover_of_a_pooled_total(tmp_path, protection):
    protection.if_off(by_site, "PooledCount", lambda *arguments: PooledCount(*arguments[:-1], None))
    table = with_women(patients(), east=1)
    table.loc[table.site != "east", "ward"] = table.sex.map({"female": "heron", "male": "ibis"})
    project = LocalProject(tmp_path, table)
    project.fit("marker ~ sex")
    project.ask("marker ~ ward * .site")
    protection.check(project)


def test_a_linear_model_with_strata_shows_the_means_of_sites(tmp_path, protection):
    protection.is_in_the_submission(is_pooled=True, separable=())
    project = LocalProject(tmp_path, with_women(patients(), east=1))
    project.fit("pulse ~ marker * sex + age")
    project.ask("pulse ~ marker * sex + age + strata(.site)")
    protection.check(project)


def test_a_poisson_model_with_strata_weights_each_site_by_one_factor(tmp_path, protection):
    protection.is_in_the_submission(is_pooled=True, separable=())
    table = with_women(patients(), east=1)
    project = LocalProject(tmp_path, table)
    plain = project.fit("visits ~ sex + age", model="poisson")
    stratified = project.ask("visits ~ sex + age + strata(.site)", model="poisson")
    if protection.is_on:
        assert stratified.exchanges == []
        return

    # North takes the steps of both fits that have the same coefficients, and subtracts its own part.
    within = next(step for step in stratified.exchanges if "model.at" in (step.state or ()))
    steps = [step for step in plain.exchanges if "model.at" in (step.state or ())]
    across = next(step for step in steps if np.array_equal(step.state["model.at"][1:], within.state["model.at"]))
    first, second = (
        {name: step.totals[name] - own for name, own in step.answer(analysis.members["north"]).items()}
        for step, analysis in ((across, plain), (within, stratified))
    )
    both_sites = first["model.information"][0]  # the sum of each column, weighted by the expected visits
    visits = table.groupby("site").visits.sum()[["south", "east"]].to_numpy()  # it knows these, or tries all splits

    def mismatch(at_east):
        expected = np.array([both_sites[0] - at_east, at_east])
        saved = visits * np.log(visits / expected) - visits + expected
        return saved.sum() - first["model.loss"] + second["model.loss"]

    centre, scale, coefficients = (across.state[name] for name in ("design.centre", "design.scale", "model.at"))
    women = (np.array([[1, 0, age] for age in range(120)]) - centre) / scale
    ages = []
    for end in (1, both_sites[0] - 1):
        at_east = brentq(mismatch, end, both_sites[0] * visits[1] / visits.sum())
        south, east = visits / [both_sites[0] - at_east, at_east] - 1
        men = (first["model.score"][1] - second["model.score"][0] - south * both_sites[1]) / (east - south)
        of_woman = at_east - (men * scale[1] + at_east * centre[1])
        ages += np.flatnonzero(np.isclose(np.exp(women @ coefficients), of_woman)).tolist()
    assert ages == [table.age[VICTIM]]


def test_a_withdrawal_changes_the_totals(tmp_path, protection):
    protection.if_off(analyses, "hiding_set", lambda _ledger, _rows, is_withdrawn, _min_cell: is_withdrawn)
    table = patients()
    project = LocalProject(tmp_path, table)
    project.fit("marker ~ sex + age")
    project.forget("east", table.id[VICTIM])
    project.fit("marker ~ sex + age")
    protection.check(project)


def test_table_one_describes_a_column_in_nearly_the_same_rows(tmp_path, protection):
    protection.is_in_the_submission(optional=())
    table = patients()
    table.loc[VICTIM, "pulse"] = np.nan
    table["weight"] = table.marker.where(table.pulse.notna())
    analysis = LocalProject(tmp_path, table).fit("marker ~ age", describe=["weight"])
    every_number = np.concatenate([np.ravel(total) for step in analysis.exchanges for total in step.totals.values()])
    every_number = every_number.astype(float)
    for unit in (1, from_fixed(1)):  # of the rounds, and of the survey
        assert np.isclose(table.marker.sum() - every_number * unit, MARKER).any() != protection.is_on


def test_a_site_that_hides_a_rare_value_shows_it_in_the_difference(tmp_path, protection):
    protection.if_off(SiteTable, "sends_true_sums", False)
    table = patients()
    table.loc[(table.site == "east") & (table.index != VICTIM), "marker"] = 0
    project = LocalProject(tmp_path, table)
    project.declare("marker", checked=True)
    analysis = project.fit("ill ~ marker")
    (of_survey,) = analysis.totals("column/'marker'/total")
    (of_model,) = analysis.totals("design.moments")
    assert of_model[0, 1] - from_fixed(of_survey) == pytest.approx(0 if protection.is_on else MARKER, abs=1e-9)


def test_the_weights_of_a_logistic_fit_show_the_only_patient_in_two_groups(tmp_path, protection):
    protection.is_in_the_submission(fitted=())
    table = patients()
    table["statin"] = (table.index // 3 % 3 == 0) * 1
    table["insulin"] = ((table.index // 3 % 3 == 1) | (table.index == VICTIM)) * 1
    analysis = LocalProject(tmp_path, table).ask("ill ~ statin + insulin + age")
    if protection.is_on:
        assert analysis.exchanges == []
        return
    *with_both, per_year = (term.adjusted.estimate for term in analysis.result.regression.coefficients)
    ages = np.arange(120)
    risks = expit(sum(with_both) + per_year * ages)
    weight = information_in_units(analysis)[-1][1, 2]
    assert ages[np.isclose(risks * (1 - risks), weight)].tolist() == [table.age[VICTIM]]


def test_the_counts_for_a_refused_subset_of_one_patient_do_not_describe_that_patient(tmp_path):
    seen = []
    for values in (["female", "heron", 0, 0, 40.0], ["male", "ibis", 1, 9, 70.0]):
        table = patients()
        table.loc[VICTIM, ["age", "sex", "ward", "ill", "visits", "marker"]] = [51, *values]
        project = LocalProject(tmp_path / values[0], table)
        analysis = project.ask("ill ~ sex + visits + marker", subset="age > 50 & age < 52", by="ward")
        assert analysis.exchanges == []
        seen.append((analysis.refusal, analysis.screening.totals))
    assert seen[0] == seen[1]
