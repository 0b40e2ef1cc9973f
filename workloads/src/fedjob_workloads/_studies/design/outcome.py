"""Choose the model, and the values of the outcome that count as the event."""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

import numpy as np

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._formula.functions import Levels, source_column
from fedjob_protocol._formula.tree import FormulaError, Node
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._schemas.study_parameters import COX, ORDINAL, Selection
from fedjob_protocol._tables.columns import in_order
from fedjob_protocol._tables.keys import is_number, key_among, value_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.design.model_frame import Frame

OUTCOME_CODES: Final = ("0", "1", "2", "other", "negative", "fraction")
"""Flags for the numbers of an outcome. A site raises the first three only if it has no other number."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The left side of a formula, over all sites."""

    variable: Node
    model: str
    levels: Levels = ()
    """Of a category, or of a number with two codes."""
    events: Levels = ()
    """The levels that count as 1, while the others count as 0."""

    def values(self, frame: Frame) -> Floats:
        """Return the numbers; 1 and 0; or for an ordinal model, positions in `levels`."""
        if not self.levels:
            return frame.numbers(self.variable)
        by_level = np.isin(self.levels, self.events) if self.events else np.arange(len(self.levels))
        return frame.once(self, lambda: by_level.astype(float)[frame.codes(self.variable, self.levels)])


def outcome_codes(frame: Frame) -> Floats:
    """Return a flag for each of `OUTCOME_CODES`."""
    values = frame.values[frame.selection.formula.outcome.key]
    y = values.data if values.kind == "Number" else np.zeros(0)
    has_other = not np.isin(y, (0, 1, 2)).all()
    codes = [not has_other and (y == code).any() for code in range(3)]
    return np.array([*codes, has_other, (y < 0).any(), (y % 1).any()], dtype=float)


def outcome_of(selection: Selection, levels: Levels | None, codes: Collection[str]) -> Outcome:
    """Decide as R does, or raise `FormulaError` where R would join or order values without a word."""
    variable, model = selection.formula.outcome, COX if selection.formula.time else selection.parameters.model
    if model == ORDINAL:
        return _ordinal(variable, levels)
    if levels is not None:
        return Outcome(variable, model or "logistic", levels, _events(selection, levels))
    if {*codes} == {"0", "1"} or (model == COX and {*codes} in ({"1"}, {"2"}, {"1", "2"})):
        return Outcome(variable, model or "logistic", tuple(sorted(codes)), (max(codes),))
    name, traits = f"the outcome {variable.text}", model_traits(model)
    if len(codes) == 1 and "other" not in codes:
        raise FormulaError(f"{name} has one value in all rows, so there is nothing to estimate; check the subset")
    if model == COX or traits.is_binary or (model is None and "other" not in codes):
        numbers = "other numbers than 0 and 1" if "other" in codes else f"the codes {', '.join(sorted(codes))}"
        remedy = "list those that count as the event in positive" + ("" if model else ", or name the model")
        raise FormulaError(f"{name} has {numbers}; {remedy}")
    if traits.minimum == 0 and "negative" in codes:
        raise FormulaError(f"{name} is negative in some rows, which the model {model} does not allow; correct them")
    return Outcome(variable, model or "linear")


def _events(selection: Selection, levels: Levels) -> Levels:
    by_key, is_survival = {value_key(level): level for level in levels}, selection.formula.time is not None
    problem = f"the outcome {selection.formula.outcome.text} has the values {shortened(levels, 8)}"
    positive = [key_among(value_key(value), by_key) for value in selection.parameters.positive]
    if unknown := [key for key in positive if key not in by_key]:
        raise FormulaError(f"{problem}, but positive lists {unknown[0]!r}; correct it")
    if not positive and is_survival and by_key.keys() <= {NO, YES}:
        positive = [YES]
    elif not positive:
        if len(levels) > 2 or (is_survival and by_key.keys() != {"1", "2"}):
            others = "" if is_survival else ", leave some out with a subset, or use the model ordinal"
            raise FormulaError(f"{problem}; list those that count as the event in positive{others}")
        positive = ["2"] if is_survival else [*by_key][1:]
    events = tuple(level for key, level in by_key.items() if key in positive)
    if not events or (events == levels and not is_survival):
        raise FormulaError(f"{problem}, so {'every' if events else 'no'} row has the event; check positive and subset")
    return events


def _ordinal(variable: Node, levels: Levels | None) -> Outcome:
    if levels is None or (source_column(variable) and not all(map(is_number, levels))):
        name = next((node for node in variable.walk() if node.kind == "Column"), variable).text
        remedy = f'state its order, as in ordered({name}, levels = c("low", "middle", "high"))'
        raise FormulaError(f"the outcome {variable.text} has {shortened(levels or ['no levels'], 8)}; {remedy}")
    if len(levels) < 3:
        raise FormulaError(f"the outcome {variable.text} has only {len(levels)} values; use the model logistic")
    # The survey puts a level of data.parameters.reference first.
    is_sorted = source_column(variable) and not variable.is_call("relevel")
    return Outcome(variable, ORDINAL, in_order(levels) if is_sorted else levels)
