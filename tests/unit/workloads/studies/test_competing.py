"""Competing risks: cumulative incidence, cause-specific hazards and Fine and Gray's model."""

import numpy as np
import pandas as pd
import pytest

from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.competing.aalen_johansen import cumulative_incidence
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from tests.unit.workloads.studies.cohorts import competing_cohort
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import effects, studied

CAUSES = {"positive": "relapse", "competing": "death"}
FORMULA = "Surv(left, state) ~ arm"


def figures(result):
    effect = effects(result)["arm=placebo"]
    return effect.estimate, effect.standard_error


def test_without_censoring_the_incidence_is_a_share_with_a_binomial_error():
    curve = cumulative_incidence(*np.array([[2.0, 6, 7], [0, 2, 1], [1, 0, 1], [5, 4, 2]]))
    assert curve.estimates == pytest.approx([0, 0, 0.4, 0.6])
    assert curve.errors == pytest.approx(np.sqrt(curve.estimates * (1 - curve.estimates) / 5))


def test_the_report_draws_the_incidence_in_place_of_kaplan_meier():
    table = competing_cohort()
    report = paper(table, FORMULA, by="arm", times=[200, 5000], **CAUSES)
    assert {"incidence", "incidence-competing"} <= report.figures.keys()
    assert "survival" not in report.figures
    assert "Gray's test" in report.methods
    assert not any("competing" in line for line in report.warnings)
    assert [test["name"] for test in report.gray_tests] == ["relapse", "death"]

    free = paper(table, "Surv(left, died) ~ 1", by="arm", times=200).survival_at[0]
    both = [each["estimate"] for each in report.incidence_at if (each["group"], each["time"]) == ("drug", 200)]
    assert free["estimate"] + sum(both) == pytest.approx(1)
    death = report.cause_specific[1]
    assert (death["estimate"], death["standard_error"]) == pytest.approx(
        figures(studied(table, FORMULA, positive="death"))
    )


def test_a_group_of_few_rows_has_no_curve_and_hides_the_numbers_at_risk_of_another():
    table = competing_cohort().assign(ward="large")
    table.loc[table.index[table.state == "relapse"][:3], "ward"] = "small"
    report = paper(table, "Surv(left, state) ~ 1", model="finegray", by="ward", times=100, **CAUSES)
    assert {(each["group"], each["at_risk"]) for each in [*report.incidence, *report.incidence_at]} == {("large", None)}


@pytest.mark.costly
@pytest.mark.parametrize("rest", ["+ offset(age / 50) + cluster(family)", "+ strata(.site)"])
def test_without_censoring_fine_gray_is_a_cox_model_in_which_the_dead_stay(rest):
    table = competing_cohort().query("state != 'alive'")
    staying = table.assign(left=table.left.where(table.state == "relapse", 9000))
    cox = studied(staying, FORMULA + rest, positive="relapse", robust=True)
    assert figures(studied(table, FORMULA + rest, model="finegray", **CAUSES)) == pytest.approx(figures(cox))


@pytest.mark.costly
def test_copies_of_a_row_within_its_cluster_do_not_lower_the_error():
    table = competing_cohort().assign(family=range(160))
    twice = studied(pd.concat([table, table]), f"{FORMULA} + cluster(family)", model="finegray", **CAUSES)
    assert figures(twice) == pytest.approx(figures(studied(table, FORMULA, model="finegray", **CAUSES)))


def test_a_misspelt_cause_is_refused():
    with pytest.raises(AlgorithmError, match="alive, death, relapse, but competing lists 'daeth'"):
        studied(competing_cohort(), FORMULA, positive="relapse", competing="daeth")


@pytest.mark.costly
def test_several_codes_are_one_cause_and_a_forgotten_one_draws_a_warning():
    table = competing_cohort().assign(state=lambda rows: rows.died * rows.grade)
    joined = studied(table, "Surv(left, state) ~ 1", positive=1, competing=[2, 3])
    assert joined.competing.causes[1].curves[0].events == (table.state > 1).sum()
    assert not joined.warnings
    (warning,) = studied(table, "Surv(left, state) ~ 1", positive=1, competing=2).warnings
    assert "censored with the values 0, 3" in warning


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"formula": "state ~ arm"}, "competing needs Surv"),
        ({"positive": ()}, "competing needs positive"),
        ({"competing": "Relapse"}, "both list 'Relapse'"),
        ({"propensity": "arm ~ age"}, "propensity"),
        ({"model": "finegray", "competing": ()}, "finegray needs competing"),
        ({"model": "finegray", "formula": "Surv(came, left, state) ~ arm"}, "cannot have Surv"),
        ({"model": "finegray", "by": "arm", "periods": 90}, "cannot have periods"),
        ({"model": "finegray", "by": "arm", "siteEstimates": True}, "cannot have siteEstimates"),
    ],
)
def test_settings_without_a_valid_result_are_refused(settings, problem):
    with pytest.raises(ValueError, match=problem):
        StudyParameters(**{"formula": FORMULA, **CAUSES, **settings})


@pytest.mark.costly
def test_the_table_of_both_causes_says_where_an_effect_holds_and_omits_splines():
    formula = f"{FORMULA} * factor(grade) + ns(age, knots = 50, Boundary.knots = c(25, 85)) + strata(.site)"
    report = paper(competing_cohort(), formula, **CAUSES)
    _, table = str(report).split("Cause-specific hazard ratios")
    assert "arm, placebo vs drug, where grade is 1" in table
    assert "grade, 2 vs 1, where arm is drug" in table
    assert "function 1" not in table
    assert "The competing event was death" in report.methods
