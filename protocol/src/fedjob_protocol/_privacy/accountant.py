"""The epsilon that Gaussian noise spends, by Rényi differential privacy (RDP) at integer orders.

A *unit* is what the noise protects: a record, or a client. Two inputs are neighbours if they differ only in that one
unit's contribution is zero. At integer orders, the bounds also hold for the discrete Gaussian of `noise` (Canonne,
Kamath and Steinke, "The Discrete Gaussian for Differential Privacy", 2020).

RDP is a cost that adds up over steps, with one value for each *order*. Without sampling, a step with the noise
multiplier s costs order / (2 s²). Ten steps with s = 5 so cost 0.2 * order. At order 8 that is 1.6, and the conversion
for delta = 1e-5 adds 1.21, which gives epsilon = 2.81. Every order gives a valid bound, so the smallest one counts.

Clients and aggregator charge their budgets with these functions, and ``fedjob validate`` forecasts with them.
"""

import math
from bisect import bisect_left
from collections.abc import Sequence
from decimal import ROUND_CEILING, Context
from functools import lru_cache
from typing import Final

ORDERS: Final = tuple(range(2, 257))
MAX_TRAININGS: Final = 1 << 24
"""The end of the search in `trainings_within`. No job has that many rounds."""
_LOG_FACTORIALS: Final = tuple(math.lgamma(number + 1) for number in range(ORDERS[-1] + 1))
_MULTIPLIERS: Final = (*(digits / scale for scale in (1000, 100, 10, 1) for digits in range(100, 1000)), 1000.0)
"""The values of ``noiseMultiplier`` with three significant digits."""


def record_steps(examples: int, batch_size: int, epochs: int) -> tuple[float, int]:
    """Return the sampling rate and the number of steps of one training with differential privacy for records."""
    if examples <= 0:
        return 0.0, 0
    sampling_rate = min(batch_size / examples, 1.0)
    steps_per_epoch = -(-examples // batch_size)  # rounded up
    return sampling_rate, epochs * steps_per_epoch


@lru_cache(maxsize=256)
def rdp(sampling_rate: float, noise_multiplier: float) -> tuple[float, ...]:
    """Return the RDP of one step at each of `ORDERS`. The RDP of several steps is the sum of theirs.

    Each unit takes part with probability ``sampling_rate``, independently and in secret.
    """
    return tuple(_rdp_at(order, sampling_rate, noise_multiplier) for order in ORDERS)


def epsilon(rdp_total: Sequence[float], delta: float) -> float:
    """Return the epsilon of a total RDP at the best of `ORDERS`.

    Only valid if the steps were fixed in advance. Otherwise fix the order in advance, and use `epsilon_at`.
    """
    return min(epsilon_at(order, total, delta) for order, total in zip(ORDERS, rdp_total, strict=True))


def epsilon_at(order: int, rdp_total_at_order: float, delta: float) -> float:
    """Return the epsilon of a total RDP at one order: proposition 12 of Canonne et al."""
    if not rdp_total_at_order >= 0:
        raise ValueError(f"the total RDP is {rdp_total_at_order}, but must be at least 0")
    conversion = _conversion(order, delta)
    if rdp_total_at_order == 0:  # no step has used the data
        return 0.0
    return max(rdp_total_at_order + conversion, 0.0)


@lru_cache(maxsize=1024)
def spent(sampling_rate: float, noise_multiplier: float, steps: int, delta: float) -> float:
    """Return the epsilon of some equal steps; 0 for none."""
    best = math.inf
    least_conversion = min(_conversion(order, delta) for order in ORDERS)
    for order in ORDERS:
        total = steps * _rdp_at(order, sampling_rate, noise_multiplier)
        best = min(best, epsilon_at(order, total, delta))
        # RDP grows with the order, so no higher one is better. Those take most of the time.
        if best == 0 or total + least_conversion >= best:
            break
    return best


def noise_for(sampling_rate: float, steps: int, delta: float, epsilon: float) -> float:
    """Return the least noise multiplier with three digits, from 0.1 to 1000, that keeps a budget; else infinity."""

    def keeps_budget(noise_multiplier: float) -> bool:
        return spent(sampling_rate, noise_multiplier, steps, delta) <= epsilon

    position = bisect_left(_MULTIPLIERS, True, key=keeps_budget)  # the first that keeps it, since False < True
    return _MULTIPLIERS[position] if position < len(_MULTIPLIERS) else math.inf


def trainings_within(sampling_rate: float, noise_multiplier: float, steps: int, delta: float, epsilon: float) -> int:
    """Return how many trainings of ``steps`` steps keep a budget; at most `MAX_TRAININGS`."""

    def exceeds_budget(trainings: int) -> bool:
        return spent(sampling_rate, noise_multiplier, trainings * steps, delta) > epsilon

    # The position of the first count that exceeds the budget is the number of counts that keep it.
    return bisect_left(range(1, MAX_TRAININGS + 1), True, key=exceeds_budget)


def rounded_up(epsilon: float) -> str:
    """Return four digits, rounded up so that they are enough as a budget."""
    return f"{Context(prec=4, rounding=ROUND_CEILING).create_decimal(repr(epsilon)):f}"


def _conversion(order: int, delta: float) -> float:
    """Return the term that is added to the RDP at an order to give epsilon."""
    if not 0 < delta < 1:
        raise ValueError(f"delta is {delta}, but must be between 0 and 1")
    return math.log1p(-1 / order) - math.log(delta * order) / (order - 1)


def _rdp_at(order: int, rate: float, noise: float) -> float:
    """Return the RDP of one sampled step, by section 3.3 of Mironov, Talwar and Zhang, arXiv 1908.10530.

    It is log(A) / (order - 1), where A is the mean of exp(k (k - 1) / (2 noise²)) for k ~ Binomial(order, rate). A may
    be huge or very near 1, so its excess A - 1 is summed, in logarithms. The terms for k = 0 and 1 have no excess.
    """
    if not 0 <= rate <= 1:
        raise ValueError(f"the sampling rate is {rate}, but must be from 0 to 1")
    if not 0 < noise < math.inf:
        raise ValueError(f"the noise multiplier is {noise}, but must be above 0 and finite")
    cost_per_order = 0.5 / (noise * noise)
    if rate in {0, 1}:  # nothing is sampled: a unit never takes part, or always
        return rate * order * cost_per_order

    log_sampled = math.log(rate)
    log_left_out = math.log1p(-rate)
    log_terms = []
    for k in range(2, order + 1):
        log_choices = _LOG_FACTORIALS[order] - _LOG_FACTORIALS[k] - _LOG_FACTORIALS[order - k]
        log_probability = log_choices + (k * log_sampled + (order - k) * log_left_out)
        exponent = k * (k - 1) * cost_per_order
        # log(exp(x) - 1) = x + log(1 - exp(-x))
        log_terms.append(log_probability + exponent + math.log(-math.expm1(-exponent)))
    largest = max(log_terms)
    log_excess = largest + math.log(math.fsum(math.exp(term - largest) for term in log_terms))
    log_moment = max(log_excess, 0.0) + math.log1p(math.exp(-abs(log_excess)))  # log(1 + excess)
    return log_moment / (order - 1)
