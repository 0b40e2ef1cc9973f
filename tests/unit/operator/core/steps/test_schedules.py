"""The learning rate of each round, and FedProx's mu, as tasks carry them."""

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedjob_operator._api.resolve import SMALLEST, learning_rate
from fedjob_operator._core.steps.tasks import training_config
from tests.support.builders import a_job


def a_job_with(schedule=None, *, rate=0.8, rounds=10, **fields):
    training = {"learningRate": rate} | ({"learningRateSchedule": schedule} if schedule else {})
    return a_job().rounds(rounds).having(training=training, **fields).accepted().build()


def rates(schedule, **fields):
    spec = a_job_with(schedule, **fields).spec
    return [learning_rate(spec, number) for number in range(1, spec.rounds + 1)]


@pytest.mark.parametrize(
    ("schedule", "expected"),
    [
        (None, [0.8] * 5),
        ({"name": "Constant"}, [0.8] * 5),
        ({"name": "Step", "parameters": {"everyRounds": 2, "gamma": 0.5}}, [0.8, 0.8, 0.4, 0.4, 0.2]),
        ({"name": "Step", "parameters": {"everyRounds": 4}}, [0.8, 0.8, 0.8, 0.8, 0.08]),
        ({"name": "Exponential", "parameters": {"gamma": 0.5}}, [0.8, 0.4, 0.2, 0.1, 0.05]),
    ],
)
def test_the_rates_match_the_formula(schedule, expected):
    assert rates(schedule, rounds=5) == pytest.approx(expected, rel=1e-11)


def test_the_cosine_schedule_decays_towards_the_minimum_over_all_rounds():
    found = rates({"name": "Cosine", "parameters": {"minLearningRate": 0.1}}, rounds=10)
    assert found[0] == 0.8
    assert found[5] == pytest.approx(0.45, rel=1e-11)
    assert found[9] == pytest.approx(0.1 + 0.35 * (1 + math.cos(math.pi * 0.9)), rel=1e-11)
    assert found == sorted(found, reverse=True)


@given(
    schedule=st.sampled_from(
        [
            {"name": "Exponential", "parameters": {"gamma": 1e-3}},
            {"name": "Step", "parameters": {"everyRounds": 1, "gamma": 1e-9}},
            {"name": "Cosine"},
        ]
    ),
    number=st.integers(1, 2000),
)
def test_every_rate_is_valid_in_a_task(schedule, number):
    rate = learning_rate(a_job_with(schedule, rounds=1000).spec, number)
    assert SMALLEST <= rate <= 0.8


def test_rates_have_twelve_digits_so_that_they_are_equal_everywhere():
    for rate in rates({"name": "Cosine"}, rounds=50):
        assert float(f"{rate:.12g}") == rate


def test_a_task_carries_the_rate_of_its_round():
    job = a_job_with(schedule={"name": "Exponential", "parameters": {"gamma": 0.5}})
    assert [training_config(job, round_number=number, index=0).learning_rate for number in (1, 3)] == [0.8, 0.2]


def test_a_task_carries_the_mu_of_fedprox_and_of_no_other_strategy():
    prox, other = (
        training_config(a_job_with(strategy={"name": name, "parameters": {"mu": 0.25}}), round_number=1, index=0)
        for name in ("FedProx", "FedAvg")
    )
    assert (prox.proximal_mu, other.proximal_mu) == (0.25, 0.0)
    assert "proximalMu" in prox.model_dump_json(by_alias=True)
