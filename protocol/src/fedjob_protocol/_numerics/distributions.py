"""Compute p values and critical values from the normal, Student's t, F and chi-squared distributions.

Reports and statistical tests call these functions. They use only the standard library, since SciPy would be a large
dependency for four tails. For example, ``critical_value(None)`` is 1.96, and ``p_value(2.228, 10)`` is 0.05.
"""

import math
from functools import cache
from typing import Final

ALPHA: Final = 0.05
"""The level of significance of all tests and intervals."""
_MAX_TERMS: Final = 10_000
_TINY: Final = 1e-300


def p_value(statistic: float, degrees: int | None) -> float:
    """Return the two-sided p of Student's t; without degrees of freedom, of the normal distribution."""
    square = statistic * statistic
    is_extreme = not _TINY < square < 1 / _TINY  # p is then about 1 or 0 in both cases, and `f_tail` could overflow
    if degrees is None or is_extreme:
        return math.erfc(abs(statistic) / math.sqrt(2))
    return f_tail(square, degrees=1, residual_degrees=degrees)  # the square of t has this F distribution


def chi_squared_tail(statistic: float, degrees: int) -> float:
    """Return the probability of a larger chi-squared, by the sums 26.4.4 and 26.4.5 of Abramowitz and Stegun.

    With h = statistic / 2, it is the sum of h^p exp(-h) / Γ(p + 1) over the powers p = 0, 1, … below degrees / 2. For
    odd degrees, the powers are 1/2, 3/2, …, and erfc(√h) is added.
    """
    half = max(statistic / 2, _TINY)
    is_odd = degrees % 2 == 1
    first_power = 0.5 if is_odd else 0.0
    powers = (first_power + step for step in range(degrees // 2))
    tail = sum(math.exp(power * math.log(half) - half - math.lgamma(power + 1)) for power in powers)
    normal_tail = math.erfc(math.sqrt(half)) if is_odd else 0.0
    return min(tail + normal_tail, 1.0)


def f_tail(statistic: float, degrees: int, residual_degrees: int) -> float:
    """Return the probability of a larger F, which is the regularised incomplete beta function I(x; a, b)."""
    if not statistic > _TINY:  # also NaN
        return 1.0
    square = statistic * degrees
    a = residual_degrees / 2
    b = degrees / 2
    x = residual_degrees / (residual_degrees + square)
    one_minus_x = square / (residual_degrees + square)
    log_beta = math.lgamma(a) + math.lgamma(b) - math.lgamma(a + b)
    # The factor before the fraction is x^a (1 - x)^b / B(a, b).
    factor = math.exp(b * math.log(one_minus_x) - a * math.log1p(square / residual_degrees) - log_beta)
    # The fraction converges quickly only for small x. Otherwise, I(x; a, b) = 1 - I(1 - x; b, a) helps.
    if x < (a + 1) / (a + b + 2):
        return factor / (a * _continued_fraction(a, b, x))
    return 1 - factor / (b * _continued_fraction(b, a, one_minus_x))


@cache
def critical_value(degrees: int | None) -> float:
    """Find half the width of a 95 % interval in standard errors, by bisection down to the last bit."""
    low = 1.0
    high = 13.0  # 12.7 for one degree of freedom
    while True:
        middle = (low + high) / 2
        if not low < middle < high:
            return middle
        if p_value(middle, degrees) > ALPHA:
            low = middle
        else:
            high = middle


def _continued_fraction(a: float, b: float, x: float) -> float:
    """Evaluate the continued fraction of the incomplete beta function by Lentz's method."""
    value = 1.0
    numerator_ratio = 1.0
    denominator_ratio = 0.0
    for step in range(1, _MAX_TERMS):
        half, is_odd = divmod(step, 2)
        coefficient = -(a + half) * (a + b + half) if is_odd else half * (b - half)
        term = x * coefficient / ((a + step - 1) * (a + step))
        numerator_ratio = _nonzero(1 + term / numerator_ratio)
        denominator_ratio = 1 / _nonzero(1 + term * denominator_ratio)
        factor = numerator_ratio * denominator_ratio
        value *= factor
        if is_odd and abs(factor - 1) < 1e-15:
            break
    return value


def _nonzero(value: float) -> float:
    """Replace zero by a tiny number, by which the next step can divide."""
    return value or _TINY
