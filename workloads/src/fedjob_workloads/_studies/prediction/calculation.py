"""Apply a stored `Equation` to the columns of new rows, as R's ``predict`` does with ``type = "response"``.

A row with a missing value, or with a level that the model has not seen, gets no prediction but a *reason*. The answer
is a table by columns, with notes. Inputs and levels are found by their keys.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import numpy as np

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._storage.prediction_table import PredictedColumns
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.splines import natural_spline
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.regression.links import link_of, risk_by_time
from fedjob_workloads._studies.schemas.equation import BaselineAtTime, Equation, EquationVariable
from fedjob_workloads._studies.schemas.families import family_traits
from fedjob_workloads._tables.formula.functions import knots
from fedjob_workloads._tables.formula.parser import parse
from fedjob_workloads._tables.formula.tree import SITE, Node, column

_UNCENTRED: Final = (
    "linear_predictor is not centred: its reference has 0 in every term, so each factor is at its reference level; "
    "the difference between two rows of one stratum is their log hazard ratio"
)
_MOST_NOTES: Final = 10
_FAR: Final = 10
"""The distance from the mean, in standard deviations, beyond which a value may have another unit."""


def predicted(equation: Equation, inputs: Mapping[str, Values], rows: int, time: float | None) -> PredictedColumns:
    """Return the predictions for some rows; raise `FormulaError`."""
    baselines = equation.baselines_at(time)
    with np.errstate(all="ignore"):  # each row that is not finite gets a reason
        new_rows = _NewRows(equation, inputs, rows)
        predictors = new_rows.predictors()
        figures = {**new_rows.responses(predictors, baselines), "linear_predictor": predictors}
    for values in figures.values():
        if values.dtype.kind == "f":
            new_rows.exclude(~np.isfinite(values), "its values are too large to compute a prediction")
    columns = {name: np.where(new_rows.is_usable, values, np.array(None)).tolist() for name, values in figures.items()}
    if not new_rows.is_usable.all():
        columns["reason"] = new_rows.reasons.tolist()
    notes = [*equation.notes, *new_rows.notes(), *new_rows.far_values()]
    if equation.no_baseline:
        notes = [f"there are no risks: {equation.no_baseline}", _UNCENTRED, *notes]
    return PredictedColumns(columns=columns, notes=notes)


class _NewRows:
    """The variables of some rows, and for each row the first reason why it has no prediction."""

    def __init__(self, equation: Equation, inputs: Mapping[str, Values], rows: int) -> None:
        self._equation = equation
        self.is_usable = np.ones(rows, dtype=bool)
        self.reasons = np.full(rows, None, dtype=object)
        self._inputs = {key: self._as_at_sites(key, values) for key, values in inputs.items()}
        self._variables = list(map(self._computed, equation.variables))

    def exclude(self, rows: Any, reason: str) -> None:
        """Give a reason to the flagged rows that have none yet."""
        self.reasons[rows & self.is_usable] = reason
        self.is_usable &= ~rows

    def predictors(self) -> Floats:
        """Return the linear predictors, with their offsets."""
        equation = self._equation
        total = np.zeros(len(self.reasons))
        for offset in equation.offsets:
            total += self._variables[offset][0]
        for summand in equation.summands:
            product = np.ones(len(total))
            for variable, position in summand.factors:
                values = self._variables[variable]
                product *= values[0] == position if equation.variables[variable].levels else values[position]
            if summand.coefficient is None:
                name = ":".join(equation.variables[variable].name for variable, _ in summand.factors)
                self.exclude(product != 0, f"{name or 'the intercept'} has no finite coefficient")
            else:
                total += summand.coefficient * product
        return total

    def responses(self, predictors: Floats, baselines: Sequence[BaselineAtTime]) -> dict[str, Any]:
        """Return the means, risks or probabilities, by the names of their columns."""
        model = self._equation.model
        family = family_traits(model)
        if family.has_thresholds:
            return self._classes(predictors)
        if not family.has_baseline_hazard:
            return {"prediction": link_of(model).inverse(predictors)}
        if len(baselines) == 1:
            (only,) = baselines
            return {"prediction": self._risks(predictors, only), "time": np.full(len(predictors), only.time)}
        return {f"risk({baseline.time:.15g})": self._risks(predictors, baseline) for baseline in baselines}

    def notes(self) -> Iterator[str]:
        """Yield each reason with its rows, counted from 1."""
        rows_by_reason: dict[str, list[str]] = {}
        for row in np.flatnonzero(~self.is_usable):
            rows_by_reason.setdefault(self.reasons[row], []).append(str(row + 1))
        for reason, rows in list(rows_by_reason.items())[:_MOST_NOTES]:
            yield f"no prediction for {'row' if len(rows) == 1 else 'rows'} {shortened(rows, 5)}: {reason}"
        if len(rows_by_reason) > _MOST_NOTES:
            yield "further rows have no prediction; see the column reason"

    def far_values(self) -> Iterator[str]:
        """Yield a note for each input with values far from the study's."""
        for key, (mean, deviation) in self._equation.spreads.items():
            values = self._inputs[key]
            if values.kind != "Number" or self._equation.inputs[key].levels:
                continue
            is_far = self.is_usable & (np.abs(values.data - mean) > _FAR * deviation)
            if rows := [str(row + 1) for row in np.flatnonzero(is_far)]:
                yield (
                    f"{'row' if len(rows) == 1 else 'rows'} {shortened(rows, 5)}: {key} is over {_FAR} standard "
                    f"deviations from its mean in Table 1, {mean:g}, so the prediction is unreliable; check the unit"
                )

    def _as_at_sites(self, key: str, values: Values) -> Values:
        """Give a column the sites' levels. Otherwise ``arm == "drug"`` would take a misspelt drug for the other arm."""
        known = self._equation.inputs.get(key)
        if known is None or not known.levels:
            return values
        positions = self._positions(column(key), key, values, known.levels)
        return Values(positions, known.kind, known.levels if known.kind == "Category" else (), known.is_worded)

    def _positions(self, node: Node, name: str, values: Values, levels: Sequence[str]) -> Floats:
        category = values.as_category(node)
        positions = category.positions(node, levels)
        is_unseen = np.isnan(positions) & ~np.isnan(category.data) & self.is_usable
        known = shortened(levels, 8)
        for row in np.flatnonzero(is_unseen):
            level = category.levels[int(category.data[row])]
            self.reasons[row] = f"{name} is {level!r}, but the model has seen only {known}"
        self.is_usable &= ~is_unseen
        return positions

    def _computed(self, variable: EquationVariable) -> Floats:
        """Return a variable as ``(functions of a spline or 1, rows)``; a factor has the positions of its levels."""
        node = parse(variable.expression)
        values = self._inputs[SITE] if node.is_constant(SITE) else evaluate(node, self._inputs)
        for key in sorted(node.columns or {SITE}):
            self.exclude(np.isnan(values.data) & np.isnan(self._inputs[key].data), f"{key} is missing")
        self.exclude(~np.isfinite(values.data), f"{variable.name} is not defined for its values")
        if variable.levels:
            numbers = self._positions(node, variable.name, values, variable.levels)
        else:
            numbers = values.numbers(node)
        numbers = np.where(self.is_usable, numbers, 0.0)
        return natural_spline(numbers, knots(node)) if node.is_call("ns") else numbers[None]

    def _risks(self, predictors: Floats, baseline: BaselineAtTime) -> Floats:
        equation = self._equation
        strata = np.zeros(len(predictors))
        for variable in equation.strata:
            strata = strata * len(equation.variables[variable].levels) + self._variables[variable][0]
        hazards = np.array(baseline.hazards, dtype=float)[strata.astype(int)]
        self.exclude(np.isnan(hazards), "the model has seen no event in its stratum")
        return risk_by_time(predictors - equation.centre + np.log(hazards))

    def _classes(self, predictors: Floats) -> dict[str, Any]:
        classes = self._equation.classes
        at_most = link_of(self._equation.model).inverse(np.array(self._equation.thresholds)[:, None] - predictors)
        probabilities = np.diff(at_most, axis=0, prepend=0, append=1)
        by_class = {f"p({name})": values for name, values in zip(classes, probabilities, strict=True)}
        return {"prediction": np.array(classes)[probabilities.argmax(axis=0)], **by_class}
