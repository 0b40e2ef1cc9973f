"""Find the columns in which a missing value leaves a row out of a model. They go by their keys."""

from collections.abc import Iterator

from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula.functions import joined_conditions, skips_missing, unwrapped
from fedjob_workloads._tables.formula.tree import Node


def needed_columns(selection: Selection) -> tuple[str, ...]:
    """Return those of the model's variables, and those that its subset requires with ``!is.na``."""
    keys = [key for node in selection.required for key in _needed_by(node)]
    keys += [key for each in joined_conditions(selection.parameters.subset) if drops_gaps(each) for key in each.columns]
    return tuple(dict.fromkeys(keys))


def drops_gaps(condition: Node) -> bool:
    """Return whether a condition is like ``!is.na(bmi)``."""
    return condition.is_call("!") and unwrapped(condition.arguments[0]).is_call("is.na")


def _needed_by(variable: Node) -> Iterator[str]:
    """Yield an expression's columns, unless it provides for their gaps, as ``stage %in% "late"`` does."""
    calls = [node for node in variable.walk() if node.is_call("is.na", "%in%", "pmin", "pmax")]
    provided = {
        key for call in calls if not call.is_call("pmin", "pmax") or skips_missing(call) for key in call.columns
    }
    yield from sorted(variable.columns - provided)
