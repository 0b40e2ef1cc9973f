"""Competing events, follow-up among the terms, and the advice on hazards that are not proportional."""

import re
from contextlib import nullcontext

import numpy as np
import pytest

from fedjob_client.testing import simulate
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.algorithm import Study

ROWS = 240


def follow_up(states=("alive", "graft loss", "dead")):
    draw = np.random.default_rng(4)
    entry = np.datetime64("2020-01-01") + draw.integers(0, 300, ROWS)
    days = draw.integers(1, 900, ROWS)
    return {
        "arm": draw.integers(0, 2, ROWS),
        "age": draw.integers(30, 80, ROWS),
        "born": entry - draw.integers(9000, 30000, ROWS),
        "entry": entry,
        "exit": entry + days,
        "days": days,
        "died": draw.integers(0, 2, ROWS),
        "cause": draw.choice(["heart", "other"], ROWS),
        "state": draw.choice(states, ROWS),
    }


def count_warnings(text, table, formula, **settings):
    end = simulate(Study(formula=formula, **settings), [table])
    return sum(text in line for line in (*end.warnings, *end.results[0].warnings))


@pytest.mark.costly
@pytest.mark.parametrize(
    ("states", "event", "positive", "expected"),
    [
        (["alive", "graft loss", "dead"], "state", ["graft loss"], 1),
        (["alive", "graft loss", "dead"], "state == 'graft loss'", [], 1),
        (["alive", "graft loss", "dead"], "state", ["graft loss", "dead"], 0),
        (["alive", "graft loss", "dead"], "state != 'alive'", [], 0),
        (["discharged", "died"], "state", ["discharged"], 1),
        (["Alive", "Lost to follow-up", "Dead"], "state", ["Dead"], 0),
        ([0, 1, 2], "state", [1], 1),
        ([0, 1, 2], "state == 1", [], 1),
        ([1, 2], "state == 2", [], 0),
        ([0, 1], "died == 1 & cause == 'heart'", [], 1),
        ([0, 1], "died == 1 & days <= 365", [], 0),
    ],
)
def test_censored_competing_events_get_one_caveat(states, event, positive, expected):
    assert count_warnings("competing", follow_up(states), f"Surv(days, {event}) ~ arm", positive=positive) == expected


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "expected"),
    [
        ("Surv(days, died) ~ arm + arm:log(days)", 1),
        ("Surv(days/365, died) ~ arm + strata(days > 300)", 1),
        ("Surv(exit - entry, died) ~ I(exit - born)", 1),
        ("Surv(days, died) ~ arm:died", 1),
        ("Surv(exit - entry, died) ~ I(entry - born)", 0),
        ("Surv(difftime(exit, entry, units = 'days'), died) ~ I(entry - born)", 0),
        ("Surv(age, age + days/30, died) ~ arm + age", 0),
    ],
)
def test_the_end_of_follow_up_is_no_term(formula, expected):
    with pytest.raises(AlgorithmError, match="on both sides") if expected else nullcontext():
        assert simulate(Study(formula=formula), [follow_up()]).results[0].regression


@pytest.mark.parametrize("statistics", [None, {}], ids=["own", "member"])
def test_the_advice_on_proportional_hazards_gives_the_effect_in_each_period(statistics):
    draw = np.random.default_rng(0)
    arm = np.arange(1200) % 2
    early = draw.exponential(200 / np.exp(arm))
    lived = np.where(early <= 50, early, 50 + draw.exponential(200 * np.exp(arm)))
    followed = draw.uniform(1, 900, len(arm))
    table = {"arm": arm, "time": np.ceil(np.minimum(lived, followed)), "event": (lived < followed) * 1}

    def fitted(**settings):
        study = Study(formula="Surv(time, event) ~ arm + strata(.site)", **settings)
        return simulate(study, [table], statistics=statistics).results[0]

    (warning,) = fitted().warnings
    assert re.search(r"in effect, .* in periods", warning)
    result = fitted(effect="arm", periods=50)
    assert [each.effect.estimate for each in result.periods.coefficients] == pytest.approx([1, -1], abs=0.25)
    assert result.warnings == ()
