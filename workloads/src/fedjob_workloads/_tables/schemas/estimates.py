"""The description and the estimate of a coefficient, which the stored results of all methods of a study share."""

from typing import Literal

from fedjob_protocol.wire import Answer, Line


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


class HypothesisTest(Answer):
    """A test of a term, of the curves, or of the sites."""

    name: Line
    method: Literal["F", "LikelihoodRatio", "Wald", "Score", "LogRank", "CochranQ", "Gray"]
    statistic: float
    """F, or else chi-squared."""
    degrees_of_freedom: int
    residual_degrees_of_freedom: int | None = None
    p: float
