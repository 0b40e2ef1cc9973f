"""Set the conditions of several studies side by side, for the steward who decides on one. Nothing here is sent.

Two analyses with ``weight < 80`` and ``weight <= 80`` differ by the patients who weigh 80. So the conditions on each
column are ordered by the rows that they divide off, however they are written, with the site's own count between
neighbours.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.patients import count_patients
from fedjob_workloads._studies.analyses import ComparedStudy
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.site.project.parts import hidden_conditions, parsed
from fedjob_workloads._studies.site.table import column_values
from fedjob_workloads._tables.formula.functions import COMPARISONS, unwrapped
from fedjob_workloads._tables.formula.tree import FormulaError, Node
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.site.workload import NamedAnalysis

_TESTS: Final = (*COMPARISONS, "%in%", "is.na")
_NAMED_USES: Final = 4


class _Cut(NamedTuple):
    """A condition, and the site's rows on one side of it; ``None`` if they are unknown."""

    condition: Node
    side: Array | None


def conditions_of(analyses: Iterable[NamedAnalysis]) -> dict[str, list[str]]:
    """Return the key of each condition, with the names of the analyses that have it. New ones come first."""
    uses: dict[str, list[str]] = defaultdict(list)
    for each in sorted(analyses, key=lambda each: not each.is_new):
        study = each.analysis.study
        models = study.parameters.selections().values() if isinstance(study, ComparedStudy) else ()
        for key in dict.fromkeys(condition.key for model in models for condition in _conditions(model)):
            uses[key].append(f"{each.name} (new)" if each.is_new else each.name)
    return uses


def columns_in(conditions: Iterable[str]) -> frozenset[str]:
    """Return the keys of the columns that some conditions read."""
    return frozenset(key for condition in conditions for key in parsed(condition).columns)


def lines(uses: dict[str, list[str]], table: Table | None, sample: Sequence[str], min_cell: int) -> Iterator[str]:
    """Yield the conditions by column. Only the patients who meet the conditions of the ``sample`` are counted."""
    by_column: dict[str, list[Node]] = defaultdict(list)
    for condition in map(parsed, uses):
        by_column[", ".join(sorted(condition.columns))].append(condition)
    in_sample = [_values(table, parsed(condition)) for condition in sample]
    is_counted = np.all([values == 1 for values in in_sample if values is not None], axis=0)
    patients = table.patients if table else None
    for columns, conditions in sorted(by_column.items()):
        yield columns
        last = None
        for cut in sorted((_cut(table, condition) for condition in conditions), key=_position):
            if last is not None and cut.side is not None:
                between = count_patients((last != cut.side) & is_counted, patients)
                remark = f"  <- fewer than your limit of {min_cell}" if 0 < between < min_cell else ""
                yield f"      your patients between these two: {between}{remark}"
            yield f"  {cut.condition.key}   in {shortened(uses[cut.condition.key], _NAMED_USES)}"
            last = cut.side


def _conditions(model: Selection) -> Iterator[Node]:
    """Yield each test in a model, and those that are implied by functions such as ``cut`` and by times."""
    study = model.parameters
    for tree in filter(None, (study.subset, *model.variables, *model.required)):
        for node in tree.walk():
            if node.columns and node.kind == "Call":
                yield from [node] if node.is_call(*_TESTS) else _tests_in(hidden_conditions(node))
    if model.formula.time is not None:
        time = unwrapped(model.formula.time)
        operand = f"({time.key})" if time.kind == "Call" else time.key
        for limit in filter(None, (study.time_grid, *study.times, *study.periods)):
            yield parsed(f"{operand} <= {limit!r}")


def _tests_in(conditions: Iterable[Node]) -> Iterator[Node]:
    return (node for condition in conditions for node in condition.walk() if node.is_call(*_TESTS) and node.columns)


def _cut(table: Table | None, condition: Node) -> _Cut:
    """Choose the side with the lowest value of the first column, so that ``>`` and ``<=`` give the same."""
    truth = _values(table, condition)
    if table is None or truth is None or np.isnan(truth).all():
        return _Cut(condition, None)
    first_column = column_values(table, min(condition.columns), np.arange(table.rows)).data
    lowest = np.argsort(np.where(np.isnan(truth), np.nan, first_column), kind="stable")[0]
    return _Cut(condition, truth == truth[lowest])


def _position(cut: _Cut) -> tuple[float, list[float], str]:
    limits = [node.number for node in cut.condition.walk() if node.kind == "Number"]
    return np.inf if cut.side is None else int(cut.side.sum()), limits, cut.condition.key


def _values(table: Table | None, condition: Node) -> Array | None:
    """Return 1, 0 or NaN for each row; ``None`` if the table does not fit the condition."""
    if table is None:
        return None
    try:
        columns = {key: column_values(table, key, np.arange(table.rows)) for key in condition.columns}
        return np.broadcast_to(evaluate(condition, columns).numbers(condition), table.rows)
    except (FormulaError, ColumnError):
        return None
