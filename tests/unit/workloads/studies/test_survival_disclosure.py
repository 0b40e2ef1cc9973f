"""Sums by time leave a site only with its consent, or on a grid that is wide enough."""

import numpy as np
import pytest

from fedjob_protocol.algorithms import AlgorithmError, DisclosureError
from fedjob_workloads._studies.design.model_frame import Consent, model_frame
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.rounds.census import Census
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.site import table as _study_table
from fedjob_workloads._studies.survival.disclosure import objections
from tests.unit.workloads.studies.cohorts import cohort, competing_cohort
from tests.unit.workloads.studies.trials import studied

WAYS_ON = r"statistics\.allowEventTimes.*timeGrid.*strata\(\.site\)"
DAYS = np.arange(1.0, 121)
COLUMNS = {"day": DAYS, "died": DAYS % 2, "arm": DAYS // 2 % 2, "age": DAYS * 7 % 61, "cause": DAYS % 12}


@pytest.mark.parametrize(
    ("formula", "settings", "consent", "objection"),
    [
        ("died ~ age", {}, {}, None),
        ("Surv(day, died) ~ age", {}, {}, "sums by the time of each event"),
        ("Surv(day, died) ~ age", {}, {"event_times": True}, None),
        ("Surv(day, died) ~ age + strata(.site)", {}, {}, None),
        ("Surv(day, died) ~ age", {"time_grid": 10}, {}, None),
        ("Surv(day, died) ~ arm", {"time_grid": 9}, {}, "amounts to exact times"),
        ("Surv(day, died) ~ arm", {"time_grid": 1e-320}, {}, "amounts to exact times"),
        ("Surv(day, died) ~ arm", {"time_grid": 1}, {"min_cell": 1}, "amounts to exact times"),
        ("Surv(day * 100, died) ~ strata(.site)", {"time_grid": 100}, {}, "amounts to exact times"),
        ("Surv(day, cause) ~ arm", {"time_grid": 10, "positive": [1]}, {}, "amounts to exact times"),
        ("Surv(day, cause) ~ arm", {"time_grid": 10, "positive": [*range(6)]}, {}, None),
        ("Surv(day, died) ~ age", {"time_grid": 17}, {}, "would reveal"),
        ("Surv(day, died) ~ arm", {"time_grid": 17}, {}, None),
        ("Surv(day, died) ~ age + strata(.site)", {"time_grid": 17}, {}, None),
        ("Surv(day, died) ~ age", {"time_grid": 17, "subset": "age < 0"}, {}, None),
        ("Surv(day, cause) ~ age", {"time_grid": 60, "positive": [1], "competing": [2]}, {}, None),
        ("Surv(day, cause) ~ age", {"time_grid": 30, "positive": [3, 4, 5, 6]}, {}, None),
        ("Surv(day, cause) ~ age", {"time_grid": 30, "positive": [3, 4, 5, 6], "competing": [2]}, {}, "would reveal"),
        ("Surv(day, died) ~ arm + strata(.site)", {"by": "arm", "periods": [60, 70, 500]}, {}, None),
        ("Surv(day, died) ~ arm + strata(.site)", {"by": "arm", "periods": [60, 62]}, {}, "one of the periods"),
        ("Surv(day, died) ~ arm", {"by": "arm", "periods": [60, 62]}, {"event_times": True}, None),
    ],
)
def test_a_site_objects_before_the_first_round(formula, settings, consent, objection):
    selection = StudyParameters(formula=formula, **settings).selection()
    columns = {name: Values(data) for name, data in COLUMNS.items()}
    consent = Consent(**{"min_cell": 5, "event_times": False, **consent})
    found = objections(model_frame(selection, columns, {}, client=0, consent=consent, family=None))
    assert [objection in line for line in found] == [True] if objection else not found


@pytest.fixture
def withholding(monkeypatch):
    """Let the sites pass the checks at joining, so that those of the tasks are reached."""
    consent = {"consent": Consent(min_cell=5, event_times=False)}
    monkeypatch.setattr(_study_table, "model_frame", lambda *given, **named: model_frame(*given, **named | consent))


def test_a_model_across_sites_is_refused_whatever_the_state_says(withholding, monkeypatch):
    with pytest.raises(AlgorithmError, match=WAYS_ON):
        studied(cohort(), "Surv(left, died) ~ age")
    with pytest.raises(DisclosureError, match="amounts to exact times"):
        studied(cohort(), "Surv(left, died) ~ age", time_grid=1)
    update = Census.update
    monkeypatch.setattr(Census, "update", lambda *given: update(*given) | {"refusals": [0, 0]})
    for terms in ("age", "strata(.site)"):
        with pytest.raises(DisclosureError, match=WAYS_ON):
            studied(cohort(), f"Surv(left, died) ~ {terms}")


def test_a_model_within_sites_is_tested_and_offers_a_grid_for_curves(withholding):
    result = studied(cohort(), "Surv(left, died) ~ age + strata(.site)", by="arm")
    assert [test.name for test in result.survival.proportional_hazards] == ["age", "GLOBAL"]
    assert not result.survival.curves
    assert any("no survival curves" in note and "timeGrid" in note for note in result.notes)


def test_a_small_group_gets_no_curve_of_its_own(withholding):
    table = cohort()
    table.loc[:3, "arm"] = "both"
    result = studied(table, "Surv(left, died) ~ strata(.site)", by="arm", time_grid=200)
    assert [(curve.group, curve.events) for curve in result.survival.curves] == [(None, table.died.sum())]
    assert any("not split by arm" in note for note in result.notes)


def test_competing_risks_within_sites_need_no_times_but_their_curves_do(withholding, monkeypatch):
    formula = "Surv(left, state) ~ arm + strata(.site)"
    settings = {"model": "finegray", "positive": "relapse", "competing": "death", "times": 200}
    result = studied(competing_cohort(), formula, **settings)
    assert all(cause.hazards[0].effect.estimate and not cause.curves for cause in result.competing.causes)
    assert any("no cumulative incidence" in note and "timeGrid" in note for note in result.notes)
    update = Census.update
    monkeypatch.setattr(Census, "update", lambda *given: update(*given) | {"refusals": [0, 0]})
    with pytest.raises(DisclosureError, match=WAYS_ON):
        studied(competing_cohort(), formula, **settings)


def test_a_stratified_test_and_wide_periods_need_no_times(withholding):
    formula = "Surv(left, died) ~ arm + strata(.site)"
    result = studied(cohort(), formula, by="arm", times=200, periods=200)
    assert result.periods.test
    assert result.survival_summary.stratified_log_rank
    assert (result.survival_summary.stated, result.survival_summary.follow_up) == ((), None)
    with pytest.raises(DisclosureError, match="one of the periods"):
        studied(cohort(), formula, by="arm", periods=[200, 215])
