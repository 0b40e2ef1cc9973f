"""Student's t and the normal distribution. SciPy would be a large dependency for two functions."""

import math
from functools import cache
from typing import Final

ALPHA: Final = 0.05
_MAX_TERMS: Final = 10_000
_TINY: Final = 1e-300


def p_value(statistic: float, degrees: int | None) -> float:
    """Return the two-sided p of Student's t; without degrees of freedom, of the normal distribution."""
    square = statistic * statistic
    if degrees is None or not _TINY < square < 1 / _TINY:
        return math.erfc(abs(statistic) / math.sqrt(2))
    # The regularised incomplete beta function I(x; a, b), from the side on which its fraction converges quickly.
    a, b, x, rest = degrees / 2, 0.5, degrees / (degrees + square), square / (degrees + square)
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
