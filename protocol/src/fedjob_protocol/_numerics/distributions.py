"""The tails of the distributions that tests need. SciPy would be a large dependency for them."""

import math
from functools import cache
from typing import Final, Literal

from fedjob_protocol._schemas.study_result import HypothesisTest

ALPHA: Final = 0.05
_MAX_TERMS: Final = 10_000
_TINY: Final = 1e-300


def p_value(statistic: float, degrees: int | None) -> float:
    """Return the two-sided p of Student's t; without degrees of freedom, of the normal distribution."""
    square = statistic * statistic
    if degrees is None or not _TINY < square < 1 / _TINY:
        return math.erfc(abs(statistic) / math.sqrt(2))
    return _f_tail(square, 1, degrees)


def f_test(name: str, statistic: float, degrees: int, residual: int) -> HypothesisTest:
    """Return the test of a ratio of variances."""
    p = _f_tail(statistic, degrees, residual) if statistic > _TINY else 1.0
    return HypothesisTest(
        name=name,
        method="F",
        statistic=statistic,
        degrees_of_freedom=degrees,
        residual_degrees_of_freedom=residual,
        p=p,
    )


def chi_squared_test(
    name: str,
    method: Literal["LikelihoodRatio", "Wald", "Score", "LogRank", "CochranQ"],
    statistic: float,
    degrees: int,
) -> HypothesisTest:
    """Return a test by the finite sums of Abramowitz and Stegun, 26.4.4 and 26.4.5."""
    half, first = max(statistic / 2, _TINY), degrees % 2 / 2
    powers = (first + step for step in range(degrees // 2))
    p = sum(math.exp(power * math.log(half) - half - math.lgamma(power + 1)) for power in powers)
    p += math.erfc(math.sqrt(half)) if first else 0.0
    return HypothesisTest(name=name, method=method, statistic=statistic, degrees_of_freedom=degrees, p=min(p, 1.0))


def _f_tail(statistic: float, first: int, degrees: int) -> float:
    """Return the regularised incomplete beta function I(x; a, b), from the side on which it converges quickly."""
    square = statistic * first
    a, b, x, rest = degrees / 2, first / 2, degrees / (degrees + square), square / (degrees + square)
    log_beta = math.lgamma(a) + math.lgamma(b) - math.lgamma(a + b)
    front = math.exp(b * math.log(rest) - a * math.log1p(square / degrees) - log_beta)
    if x < (a + 1) / (a + b + 2):
        return front / (a * _fraction(a, b, x))
    return 1 - front / (b * _fraction(b, a, rest))


@cache
def critical_value(degrees: int | None) -> float:
    """Return half the width of a 95 % interval, in standard errors."""
    low, high = 1.0, 13.0  # 12.7 for one degree of freedom
    while low < (middle := (low + high) / 2) < high:
        low, high = (middle, high) if p_value(middle, degrees) > ALPHA else (low, middle)
    return middle


def _fraction(a: float, b: float, x: float) -> float:
    """Evaluate the continued fraction of the incomplete beta function by Lentz's method."""
    value, upper, lower = 1.0, 1.0, 0.0
    for step in range(1, _MAX_TERMS):
        half, is_odd = divmod(step, 2)
        term = x * (-(a + half) * (a + b + half) if is_odd else half * (b - half)) / ((a + step - 1) * (a + step))
        upper, lower = 1 + term / upper or _TINY, 1 / (1 + term * lower or _TINY)
        value *= upper * lower
        if is_odd and abs(upper * lower - 1) < 1e-15:
            break
    return value
