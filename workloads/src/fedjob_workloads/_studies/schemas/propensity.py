"""The stored results of a study's propensity weights. Counts are true here, and the report hides small ones.

A row's *propensity* is its probability of being treated. Each pair has the untreated arm first.
"""

from fedjob_protocol.wire import Answer, Line
from fedjob_workloads._tables.schemas.estimates import Effect, Part


class WeightedArm(Answer):
    """The rows with one level of the treatment."""

    level: Line
    rows: int
    total_weight: float
    effective_size: float
    """The squared sum of the weights, divided by the sum of their squares."""
    histogram: tuple[int, ...] = ()
    """The rows in equal intervals of the propensity, from 0 to 1; empty if a site withholds them."""


class TreatmentCoefficient(Answer):
    """A column of the logistic model of the treatment."""

    parts: tuple[Part, ...]
    effect: Effect


class CovariateBalance(Answer):
    """The means of a column in both arms."""

    parts: tuple[Part, ...]
    is_binary: bool
    before: tuple[float, float]
    after: tuple[float, float]
    deviations: tuple[float, float]
    """The standard deviations before weighting."""
    difference_before: float | None = None
    """The treated mean less the untreated one, in unweighted standard deviations; ``None`` if it does not vary."""
    difference_after: float | None = None


class LogOdds(Answer):
    """The log odds of the propensity in both arms, before weighting."""

    means: tuple[float, float]
    deviation: float
    """The pooled standard deviation within the arms, as in Student's t test."""
    difference: float
    """The treated mean less the untreated one, in those deviations."""


class Propensity(Answer):
    """The model of the treatment, and the checks of its weights."""

    treatment: Part
    arms: tuple[WeightedArm, WeightedArm]
    coefficients: tuple[TreatmentCoefficient, ...]
    balance: tuple[CovariateBalance, ...]
    log_odds: LogOdds | None = None
    """``None`` if a term predicts the arm of some rows with certainty, so that their log odds are infinite."""
    has_moved_counts: bool = False
    """True if a site has added a small count of its histogram to a neighbouring interval."""
