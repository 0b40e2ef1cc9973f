"""Refuse the days since a *stated* date, one that the job has chosen. They are dates in another form.

That also holds if only some rows get the stated date, as in ``seen - ifelse(sex == 1, "1900-01-01", born)``. The one
exception is the *follow-up*, in ``Surv()`` or an offset, which has to begin and end with the study's period.
"""

from collections.abc import Collection, Iterable
from typing import Final

from fedjob_client.errors import RefusedError
from fedjob_workloads._studies.consent.rules import short_names
from fedjob_workloads._studies.site.sample import Sample, expressions
from fedjob_workloads._tables.formula.functions import branches, operands, unwrapped
from fedjob_workloads._tables.formula.terms import Formula, distinct
from fedjob_workloads._tables.formula.tree import Node

_CHOICES: Final = frozenset({"ifelse", "pmin", "pmax"})
_LIMITS_OF_END: Final = frozenset({"ifelse", "pmin"})
_LIMITS_OF_START: Final = frozenset({"pmax"})


def check_dates(variables: Iterable[Node], formula: Formula, sample: Sample) -> None:
    """Raise `RefusedError` if a variable of a model has such a difference."""
    times = distinct([formula.start, formula.time, *formula.offsets])
    follow_up = {node.key for time in times for node in expressions(time)}
    for variable in variables:
        for node in expressions(variable):
            if node.is_call("-", "difftime") and _gives_dates(node, sample, is_follow_up=node.key in follow_up):
                remedy = "subtract two columns, or add a column with the duration to the site's file"
                raise RefusedError(f"data: {short_names([node.text])} gives dates, which a job cannot use; {remedy}")


def _gives_dates(difference: Node, sample: Sample, *, is_follow_up: bool) -> bool:
    dates = _dates_in(difference, sample)
    if len(dates) < 2:
        return False
    if any(_is_stated(date, sample) for date in dates):
        return True
    if not is_follow_up:
        return any(_may_be_stated(date, sample) for date in dates)
    end, start, *_ = dates
    return _may_be_stated(end, sample, _LIMITS_OF_END) or _may_be_stated(start, sample, _LIMITS_OF_START)


def _dates_in(call: Node, sample: Sample) -> list[Node]:
    return [each for each in operands(call) if unwrapped(each).kind == "Text" or sample.values(each).kind == "Date"]


def _reads_dates(node: Node, sample: Sample) -> bool:
    return any(sample.columns[key].kind == "Date" for key in node.columns)


def _is_stated(node: Node, sample: Sample) -> bool:
    """Return whether a date comes from the job in every row, as does ``pmin(born, "1900-01-01")``."""
    if unwrapped(node).is_call("ifelse") and all(_is_stated(branch, sample) for branch in branches(node)):
        return True
    if not _reads_dates(node, sample):
        return True
    has_literal = any(part.kind == "Text" for part in node.walk())
    return has_literal and len(set(sample.finite(node))) == 1


def _may_be_stated(node: Node, sample: Sample, allowed: Collection[str] = ()) -> bool:
    """Return whether a row can get a stated date, other than from the ``allowed`` functions. No value decides that."""
    if not _reads_dates(node, sample):
        return not allowed
    if node.kind != "Call":
        return False
    if node.is_call(*_CHOICES) and node.name not in allowed:
        allowed = ()
    dates = _dates_in(node, sample)
    if not any(_reads_dates(date, sample) for date in dates):  # as in as.Date("1900-01-01") + (born > seen)
        return True
    return any(_may_be_stated(date, sample, allowed) for date in dates)
