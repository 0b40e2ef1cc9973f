"""Epsilons of Gaussian noise. tests/references compares more of them with dp-accounting."""

import math

import numpy as np
import pytest

from fedjob_protocol._privacy.accountant import (
    ORDERS,
    epsilon,
    epsilon_at,
    noise_for,
    rdp,
    record_steps,
    spent,
    trainings_within,
)

REFERENCES = [(256 / 60_000, 1.1, 14_063, 2.597), (0.01, 1, 1000, 2.108), (0.1, 3, 200, 2.193), (1, 3, 36, 10.802)]
"""Sampling rate, noise multiplier, steps, and the epsilon of dp-accounting 0.6 at delta 1e-5."""


@pytest.mark.parametrize(("rate", "noise", "steps", "expected"), REFERENCES)
def test_epsilons_are_those_of_dp_accounting(rate, noise, steps, expected):
    assert spent(rate, noise, steps, 1e-5) == pytest.approx(expected, abs=5e-4)


@pytest.mark.parametrize("delta", [1e-30, 1e-5, 0.1])
@pytest.mark.parametrize(("rate", "noise"), [(1e-9, 1000), (1e-4, 0.1), (0.03, 1.2), (0.999, 5), (1, 0.1), (1, 1000)])
def test_the_shortened_search_finds_the_best_of_all_orders(rate, noise, delta):
    for steps in (1, 50, 10**7):
        assert spent(rate, noise, steps, delta) == epsilon([steps * each for each in rdp(rate, noise)], delta)


@pytest.mark.parametrize("order", [2, 3, 8])
def test_the_rdp_bounds_the_divergences_of_the_discrete_gaussian_in_both_directions(order):
    rate, sigma, points = 0.2, 1.5, np.arange(-40, 41)
    without = np.exp(-(points**2) / (2 * sigma**2))
    without /= without.sum()
    mixed = (1 - rate) * without + rate * np.roll(without, 1)

    def divergence(first, second):
        return math.log(np.sum(second * (first / second) ** order)) / (order - 1)

    bound = rdp(rate, sigma)[ORDERS.index(order)]
    assert divergence(without, mixed) < divergence(mixed, without) == pytest.approx(bound, rel=1e-9)


def test_only_a_step_costs_something_however_rarely_it_samples():
    assert spent(0.5, 1, 0, 1e-5) == spent(0, 1, 10, 1e-5) == 0
    assert rdp(1e-12, 1000)[0] == pytest.approx(1e-30, rel=1e-5, abs=0)
    assert spent(1e-12, 1000, 1, 1e-30) > 0.2


@pytest.mark.parametrize(("rate", "steps", "budget"), [(1, 36, 8), (0.05, 400, 4), (0.004, 14_000, 1), (1, 1, 0.1)])
def test_the_needed_noise_keeps_the_budget_and_a_percent_less_does_not(rate, steps, budget):
    noise = noise_for(rate, steps, 1e-5, budget)
    assert float(f"{noise:.3g}") == noise
    assert spent(rate, noise, steps, 1e-5) <= budget < spent(rate, noise / 1.01, steps, 1e-5)


def test_the_needed_noise_is_one_that_a_manifest_accepts_or_infinite():
    assert (noise_for(1, 1, 1e-5, 1e6), noise_for(1, 1, 1e-5, 0.001)) == (0.1, math.inf)


def test_a_budget_that_is_reached_exactly_is_kept():
    budget = spent(0.1, 2, 70, 1e-5)
    assert [trainings_within(0.1, 2, 10, 1e-5, each) for each in (budget, math.nextafter(budget, 0), 0.1)] == [7, 6, 0]


@pytest.mark.parametrize(
    ("examples", "expected"), [(100, (0.32, 12)), (64, (0.5, 6)), (32, (1, 3)), (5, (1, 3)), (0, (0, 0))]
)
def test_an_epoch_has_as_many_steps_as_it_would_have_batches(examples, expected):
    assert record_steps(examples, 32, 3) == expected


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda: spent(1.5, 1, 1, 1e-5), "sampling rate is 1.5"),
        (lambda: spent(math.nan, 1, 1, 1e-5), "sampling rate is nan"),
        (lambda: rdp(0.5, 0), "noise multiplier is 0"),
        (lambda: spent(0.5, 1, 1, 0), "delta is 0"),
        (lambda: spent(0.5, 1, -1, 1e-5), "total RDP is -"),
        (lambda: epsilon_at(8, math.nan, 1e-5), "total RDP is nan"),
    ],
)
def test_nonsense_is_refused_instead_of_fitting_a_budget(call, message):
    with pytest.raises(ValueError, match=message):
        call()
