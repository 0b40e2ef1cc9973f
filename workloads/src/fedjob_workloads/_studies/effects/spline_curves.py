"""Compute the curve of each spline with its errors, from the coefficients and their covariance alone.

For ``ns(age, knots = c(50, 65), Boundary.knots = c(30, 85))``, each point compares an age from 30 to 85 with the middle
knot, here 50. The formula states these numbers, so the range shows no patient's value. If the spline interacts with
factors, each combination of their levels has a curve. A measurement that interacts with it is held at its mean.
"""

import math
from collections.abc import Iterator, Mapping
from itertools import product
from typing import Any, Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.sums import LARGEST
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.model_matrix import Factor
from fedjob_workloads._studies.design.splines import natural_spline
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.effects.contrasts import Fitted
from fedjob_workloads._studies.schemas.effects import EstimatedCurve, Spline, follows_from
from fedjob_workloads._tables.formula.functions import Levels, bound, knots, source_column
from fedjob_workloads._tables.formula.terms import distinct, label
from fedjob_workloads._tables.formula.tree import FormulaError, Node
from fedjob_workloads._tables.schemas.estimates import Part

POINTS: Final = 41
MAX_GROUPS: Final = 6
MAX_CURVES: Final = 16
"""The curves of all splines together. Each takes about 2 kB of the results."""


def spline_curves(fitted: Fitted, share: float) -> Iterator[Spline]:
    """Yield each spline of a model, with its curves or the reason why it has none."""
    room = math.ceil(MAX_CURVES * share)  # the models of a plan share one record
    for spline in distinct(variable for column in fitted.design.columns for variable in column.term):
        if not spline.is_call("ns"):
            continue
        axis = _Axis(fitted, spline)
        fields: dict[str, Any] = {"term": label((spline,)), "variable": label((axis.variable,))}
        try:
            fields["curves"] = axis.curves(min(room, MAX_GROUPS))
            room -= len(fields["curves"])
        except FormulaError as error:
            fields["reason"] = str(error)
        yield Spline(reference=axis.reference, degrees_of_freedom=axis.degrees, **fields)


class _Axis:
    """The model's columns along one spline. Other terms of its variable, such as ``arm:age``, move with it."""

    def __init__(self, fitted: Fitted, spline: Node) -> None:
        points = knots(spline)
        evenly = [float(f"{x:.12g}") for x in np.linspace(points[0], points[-1], POINTS)]
        self.variable = bound(spline)["x"]
        self.reference = points[(len(points) - 1) // 2]
        self._x = sorted({*evenly, self.reference})
        self._fitted = fitted
        columns = enumerate(fitted.design.columns)
        self._columns = {position: column for position, column in columns if any(map(self._moves, column.term))}
        self.degrees = fitted.estimates.between_sites(self._columns) or fitted.estimates.degrees_of_freedom

    def curves(self, most: int) -> list[EstimatedCurve]:
        """Return the curve of each group; raise `FormulaError` with the reason why there are none."""
        factors = [factor for column in self._columns.values() for factor in column.factors]
        held = {factor.variable: self._held_values(factor) for factor in factors if not self._moves(factor.variable)}
        if math.prod(map(len, held.values())) > most:
            raise FormulaError("the curves would be too many")
        return [self._curve(dict(zip(held, values, strict=True))) for values in product(*held.values())]

    def _moves(self, variable: Node) -> bool:
        """Return whether a variable changes along the axis. That of ``weight / height^2`` leaves the height alone."""
        return self.variable.columns <= variable.columns

    def _held_values(self, factor: Factor) -> Levels:
        if factor.levels:
            return factor.levels
        alone = [column for column in self._fitted.design.columns if column.term == (factor.variable,)]
        if len(alone) != 1 or factor.variable.is_call("ns"):
            raise FormulaError(f"its shape depends on {factor.variable.text}")
        mean = alone[0].centre
        is_yes_or_no = math.isclose(alone[0].scale ** 2, mean * (1 - mean))
        decimals = 1 - math.floor(math.log10(alone[0].scale))
        return (NO, YES) if is_yes_or_no else (f"{round(mean, decimals):.12g}",)

    def _curve(self, held: Mapping[Node, str]) -> EstimatedCurve:
        x = np.zeros((len(self._x), len(self._fitted.design)))
        for position, column in self._columns.items():
            x[:, position] = math.prod(self._values(factor, held) for factor in column.factors) / column.scale
        effects = [self._fitted.effect(contrast) for contrast in x - x[self._x.index(self.reference)]]
        if reason := next((effect.reason for effect in effects if effect.reason), None):
            raise FormulaError(reason)
        group = (Part(variable=label((node,)), column=source_column(node), level=at) for node, at in held.items())
        return EstimatedCurve(
            group=tuple(group),
            x=tuple(self._x),
            estimates=tuple(effect.estimate or 0.0 for effect in effects),
            standard_errors=tuple(effect.standard_error or 0.0 for effect in effects),
        )

    def _values(self, factor: Factor, held: Mapping[Node, str]) -> Floats | float:
        variable = factor.variable
        if variable in held:
            key = value_key(held[variable])
            return float(key == value_key(factor.levels[factor.position])) if factor.levels else float(key)
        if not follows_from(variable, self.variable):
            raise FormulaError(f"{variable.text} changes with it")
        values = evaluate(variable, {}, {self.variable.key: Values(np.array(self._x))})
        numbers = values.positions(variable, factor.levels) if factor.levels else values.data
        if not (np.abs(numbers) < LARGEST).all():
            raise FormulaError(f"{variable.text} is undefined at some value between the boundary knots")
        if variable.is_call("ns"):
            return np.asarray(natural_spline(numbers, knots(variable))[factor.position])
        return np.asarray(numbers == factor.position, dtype=float) if factor.levels else numbers
