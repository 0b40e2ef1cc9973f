"""Hazard ratios by period, survival at stated times, the median follow-up and the stratified log-rank test."""

import pandas as pd
import pytest

from fedjob_workloads._studies.schemas.parameters import StudyParameters
from tests.unit.workloads.studies.cohorts import cohort
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import effects, studied

FORMULA = "Surv(left, died) ~ arm"


@pytest.mark.costly
@pytest.mark.parametrize("formula", [FORMULA, f"{FORMULA} + strata(.site)"])
def test_a_period_has_the_ratio_of_those_who_reach_it_and_an_empty_one_says_so(formula):
    report = paper(cohort(), formula, by="arm", periods=[200, 5000])
    _, late, empty = report.periods
    expected = effects(studied(cohort(), formula, subset="left > 200"))["arm=placebo"]
    assert (late["start"], late["stop"]) == (200, 5000)
    assert (late["estimate"], late["standard_error"]) == pytest.approx((expected.estimate, expected.standard_error))
    assert "this period has no event" in empty["reason"]
    assert report.period_test[0]["degrees_of_freedom"] == 1
    assert "divided at 200, 5000" in report.methods


def test_stated_times_end_with_the_follow_up_and_make_its_median_exact():
    table = pd.DataFrame({"left": [2, 4.3, 6, 8.3, 9.1] * 10, "died": [1, 0, 1, 0, 0] * 10, "centre": [0, 1] * 25})
    report = paper(table, "Surv(left, died) ~ 1", times=[1, 2, 9, 10])
    assert [each["estimate"] for each in report.survival_at] == pytest.approx([1, 0.8, 0.8 * 2 / 3, None])
    assert [each["at_risk"] for each in report.survival_at] == [50, 50, 10, 0]
    assert report.follow_up[0]["median"] == 8.3
    assert "The median follow-up was at least 8 " in str(paper(table, "Surv(left, died) ~ 1"))


def test_the_log_rank_test_within_sites_equals_that_by_a_column_of_the_site():
    table = cohort().assign(place=lambda rows: rows.centre)
    within, across = (
        paper(table, f"Surv(left, died) ~ strata({name})", by="stage", times=100).stratified_log_rank[0]
        for name in (".site", "place")
    )
    assert within == pytest.approx(across)
    assert within["degrees_of_freedom"] == 2


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"formula": "died ~ arm", "times": 5}, "times needs Surv"),
        ({"times": 45, "timeGrid": 30}, "45, which is no multiple"),
        ({"periods": 45, "timeGrid": 30, "by": "arm"}, "45, which is no multiple"),
        ({"periods": [90, 30], "by": "arm"}, "increasing order"),
        ({"periods": 90}, "name it in effect"),
        ({"periods": 90, "by": "stage"}, "add it as a term"),
        ({"periods": 90, "by": "arm", "formula": f"{FORMULA} * age"}, "one term of its own"),
    ],
)
def test_settings_without_a_valid_result_are_refused(settings, problem):
    with pytest.raises(ValueError, match=problem):
        StudyParameters(**{"formula": FORMULA, **settings})
