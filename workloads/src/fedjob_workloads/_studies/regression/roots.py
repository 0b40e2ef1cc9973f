"""Maximise a log-likelihood in one unknown at a site, such as the site's own intercept, without any message.

Newton's step is the ratio of score and information, but far from the maximum it can be huge. So steps are limited, and
one that leaves the known bounds gives way to bisection.
"""

import math
from collections.abc import Callable
from typing import Final

_MAX_STEPS: Final = 200
_TOLERANCE: Final = 1e-7
"""The length of a step after which the search ends."""


def root_of_score(derivatives: Callable[[float], tuple[float, float]], start: float = 0.0) -> float:
    """Return the point at which a concave function is highest, given its score and information at any point."""
    point = start
    low = -math.inf
    high = math.inf
    longest_step = 2.0
    for _ in range(_MAX_STEPS):
        score, information = map(float, derivatives(point))
        step = score / max(information, 1e-300)
        step = min(max(step, -longest_step), longest_step)
        if abs(step) < _TOLERANCE:
            return point + step
        if score > 0:  # the function still rises, so its maximum is to the right
            low = point
        else:
            high = point
        point += step
        if not low < point < high:
            point = (low + high) / 2
        longest_step *= 1.5  # so that a distant maximum is reached too
    return point
