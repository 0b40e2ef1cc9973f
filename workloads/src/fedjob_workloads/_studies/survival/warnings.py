"""Warn of a competing event, which prevents the studied one, yet counts as censored.

``status == "relapse"`` does that to ``dead``. The aggregator calls `survival_warnings` for the results, with the view.
"""

import re
from collections.abc import Iterator
from typing import Final

import numpy as np

from fedjob_protocol._codes.errors import shortened
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.survival.advice import competing_events
from fedjob_workloads._studies.survival.causes import competing_outcome
from fedjob_workloads._tables.formula.functions import source_column, unwrapped
from fedjob_workloads._tables.formula.terms import distinct
from fedjob_workloads._tables.formula.tree import FormulaError, Node

_CENSORING: Final = re.compile(
    r"0|no|none|ltfu|unknown|no[\W_]event|event[\W_]free"
    r"|(\d+[\W_]+)?(alive|living|censor|lost|withdr[ae]w|drop|emigrat|moved|end[\W_]of|completed|ongoing).*"
)
"""The values that mean an ordinary end of follow-up."""
_DEATH: Final = re.compile(r"dead|death|died|deceased")


def survival_warnings(view: View) -> Iterator[str]:
    """Yield the warnings about competing events."""
    formula = view.formula
    if formula.time is None:
        return
    if view.parameters.competing:
        yield from _further_causes(view)
    elif _may_compete(_censored_levels(view)) or _selects_one_cause(formula.outcome, formula.time):
        yield competing_events(formula.outcome.text)


def _further_causes(view: View) -> Iterator[str]:
    competing = competing_outcome(view).events
    censored = [level for level in _censored_levels(view) if level not in competing]
    if _may_compete(censored):
        problem = f"{view.formula.outcome.text} counts as censored with the values {shortened(censored, 6)}"
        yield f"{problem}; if one of them also rules out the event, add it to competing"


def _censored_levels(view: View) -> list[str]:
    """Return the values of the event's column that count as no event, as far as round 1 has counted them."""
    event = view.formula.outcome
    if source_column(event):  # a column as it is
        return [level for level in view.outcome.levels if level not in view.outcome.events]
    # The event is an expression such as status == "relapse". Evaluate it once for each level of its column.
    column, *others = distinct(node for node in event.walk() if node.kind == "Column")
    if others or column.key not in view.level_rows:
        return []
    levels = view.levels(column)
    codes = np.arange(len(levels), dtype=float)
    one_row_each = Values(codes, "Category", levels, is_worded=column.key in view.worded)
    try:
        is_event = evaluate(event, dict.fromkeys(column.columns, one_row_each)).data
    except FormulaError:  # each site has computed it, but the pooled levels may mix words and codes
        return []
    return [level for level, value in zip(levels, is_event, strict=True) if value == 0]


def _may_compete(censored: list[str]) -> bool:
    """Return whether the censored values include another outcome. A single one does only if it means death."""
    if len(censored) == 1:
        return bool(_DEATH.fullmatch(censored[0]))
    return not all(map(_CENSORING.fullmatch, censored))


def _selects_one_cause(event: Node, time: Node) -> bool:
    """Recognise ``died & cause == "cancer"``, but not ``died & days <= 90``."""
    event = unwrapped(event)
    if not event.is_call("&"):
        return False
    tested_columns = {part.columns for part in event.arguments if part.columns.isdisjoint(time.columns)}
    return len(tested_columns) > 1
