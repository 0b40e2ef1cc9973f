"""Choose a study's kind of regression from its outcome, and the values of the outcome that count as the event.

In round 1, each site tells the *levels* of a categorical outcome, or the *codes* of a numeric one. `outcome_of` decides
from those of all sites. The codes 0 and 1 give a logistic model, and other numbers a linear one. Of two levels, the
second is the event. The codes 1 and 2 are refused unless the parameter ``positive`` names the event, except in
``Surv()``, where R takes the 2.

A subgroup may lack some values. Its codes 1 and 1 could be two deaths or two survivors, and its counts 0 and 1 look
like yes and no. So the decision also takes the values that the other models of the *plan* have found.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

import numpy as np

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.keys import in_order, is_number, key_among, value_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_protocol.declaration import ModelTraits
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.schemas.families import COX, family_traits
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.schemas.settings import StudySettings
from fedjob_workloads._tables.formula.derived import visible_columns
from fedjob_workloads._tables.formula.functions import FACTORS, WRAPPERS, Levels, bound, is_logical, source_column
from fedjob_workloads._tables.formula.tree import FormulaError, Node

OUTCOME_CODES: Final = ("0", "1", "2", "other", "negative", "fraction")
"""Flags for the numbers of an outcome. A site raises the first three only if it has no other number."""
_SMALL_CODES: Final = frozenset(OUTCOME_CODES[:3])


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanOutcome:
    """An outcome in all models of a plan that have it."""

    values: frozenset[str] = frozenset()
    """The keys of its levels and codes, with ``other`` for further numbers."""
    is_worded: bool = False
    """True if a site's file has yes and no in place of 1 and 0."""
    has_whole_file: bool = False
    """True if one of these models has no subset."""
    is_logistic: bool = False
    """True for a further model, if the main one has taken the outcome for yes and no."""
    earlier: StudySettings | None = None
    """The first further model with this outcome, for the later ones, unless the main model has it too."""
    is_beside_counts: bool = False
    """True if the main model is one of counts, with another outcome."""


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
    def family(self) -> ModelTraits:
        """The traits of the model."""
        return family_traits(self.model)

    def values(self, frame: Frame) -> Floats:
        """Return each row's outcome: its number, 1 or 0 for an event, or in an ordinal model its level's position."""
        if not self.levels:
            return frame.numbers(self.variable)
        by_level = np.isin(self.levels, self.events) if self.events else np.arange(len(self.levels))

        def by_row() -> Floats:
            level_of_row = frame.codes(self.variable, self.levels)
            return np.asarray(by_level.astype(float)[level_of_row])

        return frame.once(self, by_row)  # cached for later rounds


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
    if frame.selection.parameters.family.minimum != 0:  # only counts must be whole and not negative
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


def values_of(levels: Levels | None, codes: Collection[str]) -> frozenset[str]:
    """Return one model's part of `PlanOutcome.values`."""
    if levels is not None:
        return frozenset(map(value_key, levels))
    return frozenset(codes) - {"negative", "fraction"}


def selects_by_outcome(selection: Selection) -> bool:
    """Return whether the subset reads the outcome, as ``grade < 2`` does to leave two of three codes."""
    subset = selection.parameters.subset
    return subset is not None and not subset.columns.isdisjoint(selection.formula.outcome.columns)


def outcome_of(
    selection: Selection,
    levels: Levels | None,
    codes: Collection[str],
    plan: PlanOutcome,
    *,
    ordered: Collection[str] = (),
) -> Outcome:
    """Choose model and events as R does, or raise `FormulaError` where R would silently join or order values."""
    variable = selection.formula.outcome
    model = COX if selection.formula.time else selection.parameters.model
    family = family_traits(model)
    if model and family.has_thresholds:
        return _ordinal(variable, model, levels, ordered)
    own = values_of(levels, codes)
    has_chosen_values = len(own) > 1 and selects_by_outcome(selection)
    values = own if has_chosen_values else own | plan.values
    if family.allows_overdispersion and (levels is not None or "fraction" in codes or values == {NO, YES}):
        problem = f"the model {model} needs counts, but the outcome {variable.text} has fractions or categories"
        raise FormulaError(f"{problem}; use the model poisson, and set robust")
    if levels is None and family.has_baseline_hazard and own in ({"1"}, {"2"}, {"1", "2"}):
        levels = tuple(sorted(own))
    if levels is not None:
        return Outcome(variable, model or "logistic", levels, _events(selection, levels, values, plan))
    may_be_counts = (model is None or family.allows_overdispersion) and values != own and not plan.is_logistic
    if own == {NO, YES} and not may_be_counts:
        return Outcome(variable, model or "logistic", levels=(NO, YES), events=(YES,))
    if len(own) == 1 and "other" not in own:
        problem = f"the outcome {variable.text} has one value in all rows, so there is nothing to estimate"
        raise FormulaError(f"{problem}; check the subset")
    if model is None and plan.is_logistic:
        problem = f"the outcome {variable.text} has other numbers here than the 0 and 1 of the logistic main model"
        raise FormulaError(f"{problem}; correct them, or name the model")
    _check_numeric(variable, model, values, is_negative="negative" in codes)
    return Outcome(variable, model or "linear")


def _check_numeric(variable: Node, model: str | None, values: frozenset[str], *, is_negative: bool) -> None:
    """Refuse an outcome whose numbers cannot be taken as measurements or counts."""
    name = f"the outcome {variable.text}"
    traits = family_traits(model)
    has_only_codes = values <= _SMALL_CODES
    needs_events = traits.has_baseline_hazard or traits.is_binary
    is_ambiguous = model is None and has_only_codes
    if needs_events or is_ambiguous:
        numbers = f"the codes {', '.join(sorted(values))}" if has_only_codes else "other numbers than 0 and 1"
        remedy = "list those that count as the event in positive"
        if not model:
            remedy += ", or name the model"
        raise FormulaError(f"{name} has {numbers}; {remedy}")
    if traits.minimum == 0 and is_negative:
        raise FormulaError(f"{name} is negative in some rows, which the model {model} does not allow; correct them")


def listed_keys(selection: Selection, setting: str, levels: Levels, plan: PlanOutcome) -> list[str]:
    """Return the keys of the values in ``positive`` or ``competing``; raise `FormulaError` if no model has one."""
    own = {value_key(level) for level in levels}
    keys = []
    for value in getattr(selection.parameters, setting):
        key = key_among(value_key(value), own)
        if key not in own:
            key = key_among(key, plan.values)
        if key not in own | plan.values:
            problem = f"the outcome {selection.formula.outcome.text} has the values {shortened(levels, 8)}"
            remedy = "correct it" if plan.has_whole_file else "correct it, or remove it if the subset has no such row"
            raise FormulaError(f"{problem}, but {setting} lists {value!r}; {remedy}")
        keys.append(key)
    return keys


def has_single_code(selection: Selection, values: frozenset[str], plan: PlanOutcome) -> bool:
    """Return whether the status in ``Surv()`` is always 1, which is the event beside 0, but censored beside 2."""
    formula = selection.formula
    is_stated = bool(selection.parameters.positive) or plan.is_worded or is_logical(formula.outcome)
    return formula.time is not None and values == {"1"} and not is_stated


def _events(selection: Selection, levels: Levels, values: frozenset[str], plan: PlanOutcome) -> Levels:
    """Return the levels that count as the event: those in ``positive``, or else the conventional one of ``values``."""
    by_key = {value_key(level): level for level in levels}
    is_survival = selection.formula.time is not None
    name = selection.formula.outcome.text
    problem = f"the outcome {name} has the values {shortened(levels, 8)}"
    if has_single_code(selection, values, plan) and not plan.has_whole_file:
        problem = f"{name} is 1 in every row of the subset, so either every row or no row has the event"
        raise FormulaError(f"{problem}; if 1 is the event, write {name} == 1 in Surv(), or name it in positive")
    if selection.parameters.positive:
        positive = listed_keys(selection, "positive", levels, plan)
    elif is_survival and (values <= {NO, YES} or by_key.keys() == {NO, YES}):
        positive = [YES]
    elif is_survival and values <= {"1", "2"}:
        positive = ["2"]
    elif is_survival:
        others = "" if values == by_key.keys() else ", and further ones in other models"
        raise FormulaError(f"{problem}{others}; list those that count as the event in positive")
    elif len(levels) <= 2:
        positive = list(by_key)[1:]  # the second level, if there is one
    else:
        alternatives = "leave some out with a subset, or use the model ordinal"
        raise FormulaError(f"{problem}; list those that count as the event in positive, {alternatives}")

    events = tuple(level for key, level in by_key.items() if key in positive)
    if not events:
        raise FormulaError(f"{problem}, so no row has the event; check positive and subset")
    if events == levels and not is_survival:
        raise FormulaError(f"{problem}, so every row has the event; check positive and subset")
    return events


def _ordinal(variable: Node, model: str, levels: Levels | None, ordered: Collection[str]) -> Outcome:
    """Return an outcome with ordered levels. Words need a stated order, in the formula or as an ``ordered`` column."""
    is_merely_sorted = has_no_stated_order(variable) and source_column(variable) not in ordered
    is_numeric = all(map(is_number, levels or ()))
    if levels is None or (is_merely_sorted and not is_numeric):
        name = visible_columns(variable)[0].text
        remedy = f'state its order, as in ordered({name}, levels = c("low", "middle", "high"))'
        raise FormulaError(f"the outcome {variable.text} has {shortened(levels or ['no levels'], 8)}; {remedy}")
    if len(levels) < 3:
        raise FormulaError(f"the outcome {variable.text} has only {len(levels)} values; use the model logistic")
    if is_merely_sorted and not variable.is_call("relevel"):
        levels = in_order(levels)  # by value, since data.parameters.reference may have moved one to the front
    return Outcome(variable, model, levels)


def has_no_stated_order(variable: Node) -> bool:
    """Return whether the levels are merely sorted, as those of ``grade``, ``ordered(grade)`` and ``ifelse`` are."""
    if variable.is_call(*WRAPPERS, *FACTORS, "relevel"):
        arguments = bound(variable)
        return "levels" not in arguments and has_no_stated_order(arguments["x"])
    return not variable.is_call("cut")
