"""The state of an exact regression after a step of Newton's method, in the record of its round.

The operator continues the job while the coefficients are *moving*. There is no result if columns are *collinear*, so
that one follows from others, or if the outcomes are *separated*: some are predicted perfectly, and a coefficient grows
without limit.
"""

from enum import StrEnum
from typing import Final, Literal

from pydantic import Field

from fedjob_protocol._tables.summary import Key
from fedjob_protocol.wire import Answer, Line, ShortText, is_absent

NEWTON: Final = "Newton"
MAX_PARAMETERS: Final = 500


class FitState(StrEnum):
    """Progress of the method."""

    MOVING = "Moving"
    CONVERGED = "Converged"
    COLLINEAR = "Collinear"
    SEPARATED = "Separated"


class Estimate(Answer):
    """A coefficient in the units of the files, on the scale of the linear predictor."""

    column: Key | None
    """``None`` for the intercept."""
    level: Key | None = None
    estimate: float
    standard_error: float


class Inestimable(Answer):
    """A coefficient that the rows do not determine."""

    column: Key | None
    """``None`` for the intercept."""
    level: Key | None = None
    reason: ShortText


class Fit(Answer):
    """Result of a step."""

    state: FitState
    message: ShortText = ""
    """Names the columns that still move, or that prevent a result."""
    estimates: tuple[Estimate, ...] = ()
    """Once it has converged."""
    degrees_of_freedom: int | None = None
    """The degrees of freedom of Student's t, for a family with a dispersion; other estimates are taken as normal."""
    inestimable: tuple[Inestimable, ...] | None = Field(default=None, exclude_if=is_absent)
    """The coefficients that the rows do not determine. If a penalty gives them values, these are in `estimates`."""
    doubt: ShortText | None = Field(default=None, exclude_if=is_absent)
    """A reason not to trust the estimates or their errors."""
    is_robust: bool = Field(default=False, exclude_if=is_absent)
    """True if the standard errors come from the sandwich estimator."""


class HypothesisTest(Answer):
    """A test of a term, of the curves, or of the sites."""

    name: Line
    method: Literal["F", "LikelihoodRatio", "Wald", "Score", "LogRank", "CochranQ", "Gray"]
    statistic: float
    """F, or else chi-squared."""
    degrees_of_freedom: int
    residual_degrees_of_freedom: int | None = None
    p: float
