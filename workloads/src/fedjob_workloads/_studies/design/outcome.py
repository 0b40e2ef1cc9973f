"""Choose a study's kind of regression from its outcome, and the values of the outcome that count as the event.

In round 1, each site tells the *levels* of a categorical outcome, or the *codes* of a numeric one. `outcome_of` decides
from those of all sites. The codes 0 and 1 give a logistic model, and other numbers a linear one. Of two levels, the
second is the event. The codes 1 and 2 are refused unless the parameter ``positive`` names the event, except in
``Surv()``, where R takes the 2.

The *selection* has the study's formula and parameters, and a *frame* has a site's analysed rows. A *key* is a
normalised spelling, in which yes and no are 1 and 0.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

import numpy as np

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._formula.derived import visible_columns
from fedjob_protocol._formula.functions import FACTORS, WRAPPERS, Levels, bound
from fedjob_protocol._formula.tree import FormulaError, Node
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._schemas.study_selection import Selection
from fedjob_protocol._schemas.study_settings import COX, NEGATIVE_BINOMIAL, ORDINAL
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
    """The values of a category, or of a number with two codes; empty for other numbers."""
    events: Levels = ()
    """The levels that count as 1, while the others count as 0."""

    @property
    def family(self) -> str:
        """The built-in model with the same link and the same range of outcomes."""
        return family_name(self.model)

    def values(self, frame: Frame) -> Floats:
        """Return each row's outcome: its number, 1 or 0 for an event, or in an ordinal model its level's position."""
        if not self.levels:
            return frame.numbers(self.variable)
        by_level = np.isin(self.levels, self.events) if self.events else np.arange(len(self.levels))

        def by_row() -> Floats:
            level_of_row = frame.codes(self.variable, self.levels)
            return np.asarray(by_level.astype(float)[level_of_row])

        return frame.once(self, by_row)  # cached for later rounds


def family_name(model: str | None) -> str:
    """Return the name under which the registry has a model's link and range."""
    if model == NEGATIVE_BINOMIAL:
        return "poisson"
    return model or ""


def outcome_codes(frame: Frame) -> Floats:
    """Return a site's 0 or 1 for each of `OUTCOME_CODES`."""
    values = frame.values[frame.selection.formula.outcome.key]
    y = values.data if values.kind == "Number" else np.zeros(0)
    has_other = not np.isin(y, (0, 1, 2)).all()
    has_code = [not has_other and (y == code).any() for code in range(3)]
    has_negative = (y < 0).any()
    has_fraction = (y % 1).any()
    return np.array([*has_code, has_other, has_negative, has_fraction], dtype=float)


def pooled_code_sums(frame: Frame) -> tuple[Floats, Floats]:
    """Return a site's flags in a project, and the sums of y and y², from which `pooled_codes` finds the codes.

    The number of sites that have the code 0 would tell the outcome of a site with a single patient. So only the flags
    that the model needs are raised, and that of the code 0 just says that the outcome has numbers.
    """
    values = frame.values[frame.selection.formula.outcome.key]
    flags = outcome_codes(frame)
    is_number = values.kind == "Number"
    flags[:3] = (is_number, 0, 0)
    traits = model_traits(family_name(frame.selection.parameters.model))
    if traits.minimum != 0:  # only counts must be whole and not negative
        flags[OUTCOME_CODES.index("negative") :] = 0
    y = values.data if is_number else np.zeros(0)
    return flags, np.array([y.sum(), y @ y])


def pooled_codes(flags: Floats, rows: float, powers: Floats) -> Floats:
    """Return the flags of `OUTCOME_CODES` from the totals of `pooled_code_sums`.

    With only the codes 0, 1 and 2, each 2 adds 2 more to the squares than to the sum. So 10 rows with the sum 7 and the
    squares 11 have two twos, three ones and five zeros.
    """
    is_number, _, _, has_other, *further = flags
    total, squares = powers
    twos = (squares - total) / 2
    ones = total - 2 * twos
    has_code = [is_number and not has_other and count > 0 for count in (rows - ones - twos, ones, twos)]
    return np.array([*has_code, has_other, *further], dtype=float)


def outcome_of(selection: Selection, levels: Levels | None, codes: Collection[str]) -> Outcome:
    """Choose model and events as R does, or raise `FormulaError` where R would silently join or order values."""
    variable = selection.formula.outcome
    model = COX if selection.formula.time else selection.parameters.model
    if model == ORDINAL:
        return _ordinal(variable, levels)
    if model == NEGATIVE_BINOMIAL and (levels is not None or "fraction" in codes or set(codes) == {"0", "1"}):
        problem = f"the model negbin needs counts, but the outcome {variable.text} has fractions or categories"
        raise FormulaError(f"{problem}; use the model poisson, and set robust")
    if levels is not None:
        return Outcome(variable, model or "logistic", levels, _events(selection, levels))
    is_binary = set(codes) == {"0", "1"}
    is_survival_status = model == COX and set(codes) in ({"1"}, {"2"}, {"1", "2"})
    if is_binary or is_survival_status:
        return Outcome(variable, model or "logistic", levels=tuple(sorted(codes)), events=(max(codes),))
    _check_numeric(variable, model, codes)
    return Outcome(variable, model or "linear")


def _check_numeric(variable: Node, model: str | None, codes: Collection[str]) -> None:
    """Refuse an outcome whose numbers cannot be taken as measurements or counts."""
    name = f"the outcome {variable.text}"
    traits = model_traits(family_name(model))
    has_only_codes = "other" not in codes
    if has_only_codes and len(codes) == 1:
        raise FormulaError(f"{name} has one value in all rows, so there is nothing to estimate; check the subset")
    needs_events = model == COX or traits.is_binary
    is_ambiguous = model is None and has_only_codes
    if needs_events or is_ambiguous:
        numbers = f"the codes {', '.join(sorted(codes))}" if has_only_codes else "other numbers than 0 and 1"
        remedy = "list those that count as the event in positive"
        if not model:
            remedy += ", or name the model"
        raise FormulaError(f"{name} has {numbers}; {remedy}")
    if traits.minimum == 0 and "negative" in codes:
        raise FormulaError(f"{name} is negative in some rows, which the model {model} does not allow; correct them")


def _events(selection: Selection, levels: Levels) -> Levels:
    """Return the levels that count as the event: those in ``positive``, or else the conventional one."""
    by_key = {value_key(level): level for level in levels}
    is_survival = selection.formula.time is not None
    problem = f"the outcome {selection.formula.outcome.text} has the values {shortened(levels, 8)}"
    if selection.parameters.positive:
        positive = [key_among(value_key(value), by_key) for value in selection.parameters.positive]
        if unknown := [key for key in positive if key not in by_key]:
            raise FormulaError(f"{problem}, but positive lists {unknown[0]!r}; correct it")
    elif is_survival and by_key.keys() <= {NO, YES}:
        positive = [YES]
    elif is_survival and len(levels) == 2 and by_key.keys() == {"1", "2"}:
        positive = ["2"]
    elif not is_survival and len(levels) <= 2:
        positive = list(by_key)[1:]  # the second level, if there is one
    else:
        alternatives = "" if is_survival else ", leave some out with a subset, or use the model ordinal"
        raise FormulaError(f"{problem}; list those that count as the event in positive{alternatives}")

    events = tuple(level for key, level in by_key.items() if key in positive)
    if not events:
        raise FormulaError(f"{problem}, so no row has the event; check positive and subset")
    if events == levels and not is_survival:
        raise FormulaError(f"{problem}, so every row has the event; check positive and subset")
    return events


def _ordinal(variable: Node, levels: Levels | None) -> Outcome:
    """Return an outcome with ordered levels. Numbers have an order, but that of words must be stated."""
    has_no_stated_order = _has_no_stated_order(variable)
    is_numeric = all(map(is_number, levels or ()))
    if levels is None or (has_no_stated_order and not is_numeric):
        name = visible_columns(variable)[0].text
        remedy = f'state its order, as in ordered({name}, levels = c("low", "middle", "high"))'
        raise FormulaError(f"the outcome {variable.text} has {shortened(levels or ['no levels'], 8)}; {remedy}")
    if len(levels) < 3:
        raise FormulaError(f"the outcome {variable.text} has only {len(levels)} values; use the model logistic")
    if has_no_stated_order and not variable.is_call("relevel"):
        levels = in_order(levels)  # by value, since data.parameters.reference may have moved one to the front
    return Outcome(variable, ORDINAL, levels)


def _has_no_stated_order(variable: Node) -> bool:
    """Return whether the levels are merely sorted, as those of ``grade``, ``ordered(grade)`` and ``ifelse`` are."""
    if variable.is_call(*WRAPPERS, *FACTORS, "relevel"):
        arguments = bound(variable)
        return "levels" not in arguments and _has_no_stated_order(arguments["x"])
    return not variable.is_call("cut")
