"""All cuts through a project's survival times lie on one grid."""

import pytest

from fedjob_client._federation.approval.desk import Desk

CURVES = "Surv(age, ill) ~ arm + strata(.site)"


@pytest.fixture(autouse=True)
def _with_cox(approved):
    approved.edit(trainers=["builtin:logistic", "builtin:cox"])


def ask(site, formula=CURVES, *, ends=None, exception=None, **settings):
    """Return the site's answer. With ``ends``, the job then runs, and ends in that state."""
    analysis = site.study(formula, study=settings)
    answer = site.ask(analysis, exception=exception)
    if ends:
        if exception:
            site.approve()
        request = site.notice.request
        Desk(site.folder).started(site.notice)
        site.announce(analysis, request=request, state=ends)
    return answer


@pytest.mark.costly
@pytest.mark.parametrize("state", ["Complete", "Active"])
def test_a_second_grid_has_to_share_the_steps_of_the_first(approved, state):
    assert ask(approved, timeGrid=20, ends=state) == "Approved"
    for grid in (20, 40, 10):
        assert ask(approved, timeGrid=grid) == "Approved"
    assert ask(approved) == "Approved"
    for formula, grid in [(CURVES, 21), (CURVES, 30), ("Surv(age * 1.01, ill) ~ arm", 20)]:
        assert "its curves have timeGrid 20 for age" in ask(approved, formula, timeGrid=grid)
    assert "AwaitingApproval" in ask(approved, timeGrid=21, exception="the protocol's grid")


def test_the_models_of_one_plan_are_compared(approved):
    assert "could differ by one patient" in ask(approved, timeGrid=20, models={"other": {"timeGrid": 21}})


@pytest.mark.costly
def test_a_failed_job_or_an_exception_fixes_no_grid(approved):
    ask(approved, timeGrid=1, ends="Failed")
    ask(approved, timeGrid=7, exception="as published", ends="Complete")
    assert ask(approved, timeGrid=2.5) == "Approved"


def test_a_threshold_of_the_time_has_to_be_the_end_of_a_step(approved):
    ask(approved, timeGrid=20, ends="Complete")
    assert ask(approved, "I(age <= 40 & ill == 1) ~ arm", subset="age > 0") == "Approved"
    assert ask(approved, "ill ~ cut(age, c(0, 40, Inf)) + age") == "Approved"
    for formula, settings in [
        ("I(age <= 41 & ill == 1) ~ arm", {}),
        ("I(age < 40) ~ arm", {}),
        ("ill ~ arm", {"subset": "41 >= age"}),
        ("ill ~ arm", {"subset": "age / 41 > 1"}),
        ("ill ~ cut(age, c(0, 40, Inf), right = FALSE)", {}),
        ("Surv(pmin(age, 41), ill) ~ arm + strata(.site)", {}),
        (CURVES, {"effect": "arm", "periods": 41}),
    ]:
        assert "is within a step of its curves" in ask(approved, formula, **settings), formula


def test_a_first_grid_has_to_fit_the_earlier_thresholds(approved):
    ask(approved, "I(age <= 30) ~ arm", ends="Complete")
    assert "an earlier analysis has age <= 30" in ask(approved, timeGrid=20)
    assert ask(approved, timeGrid=15) == "Approved"
