"""Cox models and curves beside statsmodels, and their limits. tests/r compares many more with R."""

import numpy as np
import pandas as pd
import pytest
from statsmodels.duration.hazard_regression import PHReg
from statsmodels.duration.survfunc import SurvfuncRight, survdiff

from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.rounds import task
from fedjob_workloads._studies.survival import cox, event_times
from fedjob_workloads._studies.survival.risk_sets import RiskSets, timeline_of
from fedjob_workloads._studies.survival.sketch import listed, sketch, sketch_shape
from fedjob_workloads._studies.survival.times import Times
from fedjob_workloads._tables.newton.reasons import SEPARATED
from tests.unit.workloads.studies.cohorts import cohort
from tests.unit.workloads.studies.trials import effects, studied

TABLE = cohort()


def assert_age_as_in_statsmodels(result, table, kind="adjusted", **options):
    reference = PHReg(table.left, table[["age"]], table.died, ties="efron", **options).fit()
    ours = effects(result, kind)["age"]
    assert (ours.estimate, ours.standard_error) == pytest.approx((*reference.params, *reference.bse), rel=1e-6)


def said(result):
    return "\n".join([*result.warnings, *result.notes])


def test_a_grid_gives_the_model_and_the_curves_of_times_rounded_up():
    result = studied(TABLE, "Surv(left, died) ~ age", by="arm", time_grid=7)
    table, survival = TABLE.assign(left=np.ceil(TABLE.left / 7) * 7), result.survival
    assert_age_as_in_statsmodels(result, table)
    assert_age_as_in_statsmodels(result, table, "within_sites", strata=table.centre)
    assert survival.log_rank.statistic == pytest.approx(survdiff(table.left, table.died, table.arm)[0])
    assert survival.ticks == tuple(np.arange(0, table.left.max() + 1, 140))
    for curve, (arm, rows) in zip(survival.curves, table.groupby("arm"), strict=True):
        reference = SurvfuncRight(rows.left, rows.died)
        points = np.array([(at.time, at.survival, at.standard_error) for at in curve.points], dtype=float)
        np.testing.assert_allclose(points.T, [reference.surv_times, reference.surv_prob, reference.surv_prob_se])
        assert (curve.group, curve.median) == (arm, reference.quantile(0.5))
        assert curve.at_risk == tuple((rows.left >= tick).sum() for tick in survival.ticks)
        assert curve.time_at_risk == pytest.approx(TABLE.left[rows.index].sum())
    assert "rounded up to multiples of 7" in said(result)
    assert not result.warnings


def test_a_model_within_sites_keeps_exact_times_beside_a_grid():
    result = studied(TABLE, "Surv(came, left, died) ~ age + strata(.site, grade)", time_grid=100)
    assert_age_as_in_statsmodels(result, TABLE, entry=TABLE.came, strata=TABLE.centre * 10 + TABLE.grade)
    assert "but not in the model" in said(result)
    assert "at risk only from the next one" in said(result)
    assert result.survival.curves[0].at_risk[0] == (TABLE.came == 0).sum()


def test_nearly_tied_times_are_tied_across_sites():
    table = pd.DataFrame({"centre": [0, 1] * 3, "left": [0.1 + 0.2, 0.3, 0.3 - 1e-12, 0, 2, 3], "died": [1, 1, 0] * 2})
    (curve,) = studied(table, "Surv(left, died) ~ 1").survival.curves
    assert [(at.time, at.at_risk, at.events) for at in curve.points] == [(0, 6, 1), (0.3, 5, 2), (2, 2, 1)]
    assert curve.median == 1.15  # the curve rests at one half


@pytest.mark.slow
def test_hazards_beyond_the_range_of_a_sum_keep_their_digits():
    result = studied(TABLE, "Surv(left, died) ~ age + strata(grade) + offset(200 * grade + 5000)")
    assert_age_as_in_statsmodels(result, TABLE, strata=TABLE.grade)


@pytest.mark.slow
def test_a_group_without_events_leaves_the_other_estimates_and_tests():
    table = TABLE.assign(died=TABLE.died * (TABLE.arm == "drug"))
    result = studied(table, "Surv(left, died) ~ arm + age", by="arm")
    rest = studied(table[table.arm == "drug"], "Surv(left, died) ~ age")
    assert effects(result)["arm=placebo"].reason == SEPARATED
    assert_age_as_in_statsmodels(result, table[table.arm == "drug"])
    assert result.survival.proportional_hazards[0].p == pytest.approx(rest.survival.proportional_hazards[0].p)
    assert "not tested for arm" in said(result)
    assert (result.survival.curves[1].points, result.survival.curves[1].median) == ((), None)


@pytest.mark.parametrize(
    ("formula", "settings", "cause"),
    [
        ("Surv(left, died) ~ offset(100 * age)", {}, "give it as a logarithm"),
        ("Surv(came + 1, left + 1, died) ~ age", {"time_grid": 5000}, "within one step of timeGrid"),
        ("Surv(left, left + 1e-10, died) ~ age", {}, "nearly the same time"),
        pytest.param("Surv(left, died) ~ sqrt(copy)", {}, "order of the events", marks=pytest.mark.slow),
    ],
)
def test_a_model_without_an_answer_is_refused_with_the_cause(formula, settings, cause):
    with pytest.raises(AlgorithmError, match=cause):
        studied(TABLE.assign(copy=TABLE.left), formula, **settings)


def test_crossing_hazards_draw_a_warning():
    table = TABLE.assign(left=np.where(TABLE.arm == "drug", 150 + TABLE.left / 10, TABLE.left), died=1)
    assert "not proportional for arm" in said(studied(table, "Surv(left, died == 1) ~ arm + strata(.site)"))


@pytest.mark.slow
def test_split_rows_keep_their_curve_unless_events_recur():
    whole = TABLE.assign(patient=TABLE.index, came=0)
    first, second = whole.assign(left=whole.left / 2), whole.assign(came=whole.left / 2)
    split, recurring = (pd.concat([rows, second]).sort_index(kind="stable") for rows in (first.assign(died=0), first))
    formula = "Surv(came, left, died) ~ cluster(patient)"
    assert studied(split, formula).survival.curves[0].points == studied(whole, formula).survival.curves[0].points
    result = studied(recurring, formula)
    assert not result.survival.curves
    assert "stay at risk after an event" in said(result)
    with pytest.raises(AlgorithmError, match="seem to recur"):
        studied(recurring.drop(columns="patient"), "Surv(came, left, died) ~ 1")
    assert not studied(recurring, "Surv(came, left, died) ~ cluster(.site)").survival.curves


@pytest.mark.parametrize(
    ("formula", "parameters"),
    [
        ("Surv(left, died) ~ arm + cluster(household)", None),
        ("Surv(left, died) ~ arm + cluster(.site)", None),
        ("Surv(came, left, died) ~ arm + cluster(household)", None),
        ("Surv(left, died) ~ arm", {"group": "household"}),
    ],
)
def test_clustered_times_have_no_figure_that_needs_independent_rows(formula, parameters):
    result = studied(TABLE.assign(household=TABLE.index // 4), formula, parameters=parameters, by="arm", times=[200])
    survival = result.survival
    assert (len(survival.curves), survival.log_rank, survival.proportional_hazards) == (2, None, ())
    figures = [*result.survival_summary.stated, *(point for curve in survival.curves for point in curve.points)]
    assert {(each.standard_error, each.low, each.high) for each in figures} == {(None, None, None)}
    assert {(curve.median_low, curve.median_high) for curve in survival.curves} == {(None, None)}


def test_clusters_of_one_row_keep_their_intervals_and_tests():
    plain = studied(TABLE, "Surv(left, died) ~ arm", by="arm").survival
    assert plain.log_rank
    assert studied(TABLE.assign(bed=TABLE.index), "Surv(left, died) ~ arm + cluster(bed)", by="arm").survival == plain


def test_a_grid_may_drop_a_late_entry_but_not_the_event_of_a_patient_at_risk():
    whole = TABLE.assign(patient=TABLE.index, came=0)
    last = whole.assign(came=whole.left * 0.9)
    split = pd.concat([whole.assign(left=last.came, died=0), last]).sort_index(kind="stable")
    formula = "Surv(came, left, died) ~ age"
    for table, term in [(split, " + cluster(patient)"), (split.drop(columns="patient"), "")]:
        with pytest.raises(AlgorithmError, match="timeGrid would drop the events"):
            studied(table, formula + term, time_grid=50)
    within_sites = studied(split, f"{formula} + cluster(patient) + strata(.site)", time_grid=50)
    assert (within_sites.survival.curves, "would drop the events" in said(within_sites)) == ((), True)
    assert studied(last, f"{formula} + cluster(patient)", time_grid=50).survival.curves


def test_too_many_times_refuse_only_a_model_across_sites(monkeypatch):
    table = cohort(500)
    monkeypatch.setattr(event_times, "CAPACITIES", (1, 10))
    with pytest.raises(AlgorithmError, match=r"too many different times.*timeGrid"):
        studied(table, "Surv(left, died) ~ age")
    assert "too many different times; set timeGrid" in said(studied(table, "Surv(left, died) ~ strata(.site)"))


def test_sums_that_exceed_a_round_name_the_grid(monkeypatch):
    for module in (cox, task):
        monkeypatch.setattr(module, "MAX_EXACT", 150)
    with pytest.raises(AlgorithmError, match=r"too many different times.*timeGrid"):
        studied(TABLE, "Surv(left, died) ~ stage")
    assert "too many different times; set timeGrid" in said(studied(TABLE, "Surv(left, died) ~ 1"))


@pytest.mark.slow
def test_long_curves_are_thinned_to_fit_the_results():
    table = cohort(9000)
    result = studied(table, "Surv(left, died) ~ 1", by="stage")
    for curve, (_, rows) in zip(result.survival.curves, table.groupby("stage"), strict=True):
        assert len(curve.points) < sum(at.events for at in curve.points) == rows.died.sum()
        assert curve.median == pytest.approx(SurvfuncRight(rows.left, rows.died).quantile(0.5))
    assert "only some of their points" in said(result)


def test_a_sum_of_sketches_lists_all_keys_or_none():
    keys, ones = np.arange(1000).reshape(500, 2), np.ones(300, dtype=int)

    def total(capacity):
        return sum(sketch(own, ones, sketch_shape(capacity, 2)[0], 0) for own in (keys[:300], keys[200:]))

    found, counts = listed(total(500), 0)
    assert sorted(np.repeat(found, counts, axis=0).tolist()) == sorted([*keys.tolist(), *keys[200:300].tolist()])
    assert listed(total(300), 0) is None


def test_sums_over_risk_sets_keep_small_risks_beside_huge_ones():
    times, strata = Times(TABLE.came.to_numpy(), TABLE.left.to_numpy(), np.ones(160, bool)), TABLE.grade.to_numpy()
    timeline = timeline_of(strata, times.stop, np.ones(160), 0.0)
    at = timeline.times[:, None]
    is_at_risk = (timeline.strata[:, None] == strata) & (times.start < at) & (at <= times.stop)
    sets, values = RiskSets(timeline, strata, times), 10.0 ** TABLE.age.to_numpy()
    np.testing.assert_allclose(sets.by_cell(values), is_at_risk @ values, rtol=1e-13)
    np.testing.assert_allclose(sets.by_row(values), values @ is_at_risk, rtol=1e-13)
