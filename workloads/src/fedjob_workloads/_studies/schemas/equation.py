"""The *equation* of a study's fitted model: all that is needed to predict for new rows, but no count and no row.

``ill ~ arm * log(crp)`` reads the *inputs* ``arm`` and ``crp``, computes the *variables* ``arm`` and ``log(crp)``, and
adds up four *summands*. Columns and levels appear as keys.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Any, Literal

from pydantic import Field

from fedjob_protocol.wire import Answer, Line
from fedjob_workloads._studies.schemas.families import family_traits
from fedjob_workloads._tables.formula.tree import FormulaError


class EquationInput(Answer):
    """A column that new rows need."""

    kind: Literal["Number", "Category", "Date"]
    levels: tuple[Line, ...] = ()
    """The only values that it may have, if they are words."""
    is_worded: bool = False
    """True if the sites' files have yes and no for 1 and 0."""


class EquationVariable(Answer):
    """A variable of the formula."""

    name: Line
    expression: Line
    """Its definition in R's notation, without names of derived columns."""
    levels: tuple[Line, ...] = ()


class Summand(Answer):
    """A coefficient, and the product that it multiplies."""

    factors: tuple[tuple[int, int], ...]
    """The position of each variable, with that of its level or of its spline's function. The intercept has none."""
    coefficient: float | None
    """``None`` if it is infinite."""


class BaselineAtTime(Answer):
    """The cumulative hazard until one time, of a row whose linear predictor is `Equation.centre`."""

    time: float
    hazards: tuple[float | None, ...]
    """By combination of the strata's levels, of which the last changes fastest; ``None`` for one without events."""


class Equation(Answer):
    """A fitted model in the units of the files."""

    model: Line
    outcome: Line = ""
    events: tuple[Line, ...] = ()
    """The values of the outcome that count as the event."""
    inputs: dict[Line, EquationInput] = Field(default={})
    variables: tuple[EquationVariable, ...] = ()
    summands: tuple[Summand, ...] = ()
    offsets: tuple[int, ...] = ()
    """Positions among the variables, as in `strata`."""
    strata: tuple[int, ...] = ()
    thresholds: tuple[float, ...] = ()
    classes: tuple[Line, ...] = ()
    """The levels of an ordinal outcome."""
    centre: float = 0.0
    baselines: tuple[BaselineAtTime, ...] = ()
    no_baseline: Line | None = None
    """Why a model of times gives no risks."""
    reason: Line | None = None
    """Why the model cannot predict at all."""
    reading: dict[str, Any] = Field(default={})
    """The job's ``missingValues`` and ``recode``, which apply to new rows too."""
    spreads: dict[Line, tuple[float, float]] = Field(default={})
    """The mean and the standard deviation of each input for which the report's Table 1 shows them."""
    notes: tuple[Line, ...] = ()
    """The meaning and the limits of the predictions."""

    def baselines_at(self, time: float | None) -> Sequence[BaselineAtTime]:
        """Return the baseline at a time, or else at all times of the study; raise `FormulaError` if there is none."""
        if time is None:
            return self.baselines
        if not family_traits(self.model).has_baseline_hazard:
            raise FormulaError(f"time is for a Cox model, but this one is {self.model}; omit it")
        if self.no_baseline:
            raise FormulaError(f"this model gives no risks: {self.no_baseline}")
        chosen = [baseline for baseline in self.baselines if math.isclose(baseline.time, time)]
        if not chosen:
            known = ", ".join(f"{baseline.time:.15g}" for baseline in self.baselines)
            remedy = "list a time within the follow-up in times, and fit it again"
            raise FormulaError(f"this model has risks at {known}, but not at {time:.15g}; {remedy}")
        return chosen


def stored_equation(report: Mapping[str, Any]) -> Equation:
    """Return the equation in a report's JSON; raise `FormulaError` if the model cannot predict."""
    if "equation" not in report:
        raise FormulaError("this model has failed, or an earlier release has fitted it; to predict, fit it again")
    equation = Equation.model_validate(report["equation"])
    if equation.reason:
        raise FormulaError(f"this model cannot predict: {equation.reason}")
    return equation
