"""Solve for one unknown at a site, such as its own intercept."""

import math
from collections.abc import Callable
from typing import Final

_MAX_STEPS: Final = 200


def root_of_score(derivatives: Callable[[float], tuple[float, float]], at: float = 0.0) -> float:
    """Return the maximum of a concave function, given its score and information. Bisection guards Newton's steps."""
    low, high, longest = -math.inf, math.inf, 2.0
    for _ in range(_MAX_STEPS):
        score, information = map(float, derivatives(at))
        step = min(max(score / max(information, 1e-300), -longest), longest)
        if abs(step) < 1e-7:
            return at + step
        low, high = (at, high) if score > 0 else (low, at)
        at, longest = at + step if low < at + step < high else (low + high) / 2, 1.5 * longest
    return at
