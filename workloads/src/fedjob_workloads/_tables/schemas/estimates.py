"""The description and the estimate of a coefficient, which the stored results of all methods of a study share."""

from typing import Final

from fedjob_protocol.wire import Answer, Line

LARGE_CHANGE: Final = 0.2
"""The share by which an estimate changes much, if the change is also more than its standard error."""


class Part(Answer):
    """A variable within a coefficient."""

    variable: Line
    """A column's name, or an expression."""
    column: Line | None = None
    """The key of the column whose own values it has."""
    level: Line | None = None
    reference: Line | None = None
    """The level that `level` is compared with."""
    basis: int | None = None
    """The function of a spline, from 1."""


class Effect(Answer):
    """An estimate on the scale of the linear predictor, or the reason why there is none."""

    estimate: float | None = None
    standard_error: float | None = None
    degrees_of_freedom: int | None = None
    """The degrees of freedom of Student's t; ``None`` if the estimate is taken as normal."""
    reason: Line | None = None


def changes_much(pooled: Effect, within: Effect) -> bool:
    """Return whether an estimate within sites differs much from the one that leaves out the site."""
    if within.estimate is None or pooled.estimate is None:
        return False
    pooled_error = pooled.standard_error or 0.0
    within_error = within.standard_error or 0.0
    # Hausman's test: the variance of a change by chance alone is the difference of the two variances. It is large for
    # a variable that mostly differs between sites. If the sites explain much of the outcome, the error within them is
    # the smaller one. Then every variable changes by chance, even in a randomised trial, so more evidence is needed.
    critical_value = 2 if within_error > pooled_error else 3.5
    error_of_change = abs(within_error**2 - pooled_error**2) ** 0.5
    limit: float = max(LARGE_CHANGE * abs(pooled.estimate), pooled_error, critical_value * error_of_change)
    return abs(within.estimate - pooled.estimate) > limit
