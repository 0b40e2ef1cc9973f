"""Decide which counts of a plan's further models to hide, so that no difference between two counts is small.

If the main model has 500 rows and one with a further covariate has 498, then 2 patients lack that covariate. The same
goes for events and arms, for a subgroup against its line in Table 1, and for the sum of subgroups against the whole.
Nor may a subgroup show that it has all rows of an arm or none, or all events.

The main model shows what it would show alone. Each further one is compared with all that is shown before it. The result
does not say which rows two models share, so counts are compared unless their subsets plainly exclude each other.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import product
from typing import Final, Literal, NamedTuple, TypeAlias

from fedjob_operator._report.document import ArmRow, ArmTable, ArmVariable
from fedjob_operator._report.suppression import is_small
from fedjob_protocol._tables.keys import value_key
from fedjob_workloads._studies.paper.by_arm import HIDDEN_CELL, arm_table, has_hidden
from fedjob_workloads._studies.paper.definitions import columns_of
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.result import TableOne
from fedjob_workloads._tables.formula.functions import joined_conditions, unwrapped
from fedjob_workloads._tables.formula.terms import label
from fedjob_workloads._tables.formula.tree import SITE, Node

Counts: TypeAlias = Literal["rows", "events", "arms", "events by arm", "exclusions"]
"""A kind of count, which a model shows or hides as a whole."""
_IMPLIED: Final[Mapping[Counts, tuple[Counts, ...]]] = {
    "rows": ("events", "arms", "events by arm", "exclusions"),
    "events": ("events by arm",),
    "arms": ("events by arm",),
}
"""For a kind: those whose sums or percentages would reveal it."""
_OPPOSITES: Final = ({"==", "!="}, {"<", ">="}, {">", "<="}, {"<", ">"})


class _Cell(NamedTuple):
    """The meaning of a count."""

    kind: Counts
    variable: str = ""
    level: str = ""
    is_complement: bool = False
    """True for the rows without the event."""


_ROWS: Final = _Cell("rows")


@dataclass(frozen=True, slots=True)
class _Tally:
    """The counts of one set of rows."""

    counts: Mapping[_Cell, int]
    conditions: tuple[Node, ...] = ()
    """The conditions of its subset. Only `_Partitions` includes those of the main model."""


class _Partitions:
    """Compares each shown whole with the sums of its parts, whichever of them comes last.

    The main model can be a part too: 418 rows in all, less its 312 and the 104 of a second cohort, leave 2.
    """

    def __init__(self, main: _Tally, min_count: int) -> None:
        self._main = main
        self._min_count = min_count
        self.shown = [main]

    def revealing(self, new: _Tally) -> Iterator[Counts]:
        """Yield the kind of each count with which some parts would nearly add up to a whole."""
        repeated = {item for old in self.shown if _keys(old) == _keys(new) for item in old.counts.items()}
        tallies = [new, *self.shown]
        divisions = [(whole, parts) for whole in tallies for parts in self._divisions(whole, tallies)]
        for (whole, parts), (cell, count) in product(divisions, new.counts.items() - repeated):
            if cell not in whole.counts or not (whole is new or new in parts):
                continue
            rest = count if whole is new else whole.counts[cell] - count
            others = [part for part in parts if _keys(part) != _keys(new)]
            if any(is_small(rest - total, self._min_count) for total in _sums(others, cell) if total):
                yield cell.kind

    def _divisions(self, whole: _Tally, tallies: list[_Tally]) -> Iterator[list[_Tally]]:
        """Yield the parts that may divide a whole: by one column, or into the main subset and other cohorts."""
        columns = columns_of(whole.conditions)
        narrower = [part for part in tallies if _keys(part) - _keys(whole) and columns <= columns_of(part.conditions)]
        parts = [part for part in narrower if _may_be_nested(part, whole)]
        by_column: dict[str, list[_Tally]] = {}
        for part in parts:
            is_subgroup = _keys(part) > _keys(self._main)  # it overlaps the main model, so the two are not added
            common = _keys(whole) | _keys(self._main) if is_subgroup else _keys(whole)
            for column in columns_of(node for node in part.conditions if node.key not in common):
                by_column.setdefault(column, []).append(part)
        yield from by_column.values()
        yield [part for part in parts if not _keys(part) > _keys(self._main)]


def _keys(tally: _Tally) -> frozenset[str]:
    return frozenset(node.key for node in tally.conditions)


def _sums(parts: list[_Tally], cell: _Cell) -> set[int]:
    """Return every sum of some parts' counts that has at most one part for each subset."""
    sums = {0}
    for subset in set(map(_keys, parts)):
        counts = {part.counts.get(cell, 0) for part in parts if _keys(part) == subset}
        sums |= {total + count for total, count in product(sums, counts)}
    return sums


class ShownCounts:
    """The counts that a plan's report shows so far."""

    def __init__(self, main: Wording, report: Paper) -> None:
        self._main = main
        self._report = report
        self._min_count = report.min_cell
        self._table = arm_table(main, report.min_cell)
        flow = main.result.flow
        stages = [flow.offered, flow.eligible, *(flow.eligible - rows for rows in flow.missing.values())]
        levels = {
            _Cell("arms", variable.name, row.name): row.overall.count
            for variable in self._table.variables
            for row in variable.levels
            if row.overall.count is not None
        }
        self._models = [_Tally(levels | _counts(main))]
        self._shown = [*self._models, *(_Tally({_ROWS: rows}) for rows in stages)]
        subset = tuple(joined_conditions(main.settings.subset))
        self._partitions = _Partitions(_Tally(self._models[0].counts, subset), report.min_cell)
        self._partitions.shown.append(_Tally({_ROWS: flow.eligible}, subset))
        if not report.is_total_hidden:
            self._partitions.shown.append(_Tally({_ROWS: flow.offered}))

    def add(self, model: Wording) -> frozenset[Counts]:
        """Return the kinds of count that a further model must hide, and remember the others."""
        inherited = {node.key for node in joined_conditions(self._main.settings.subset)}
        subset = tuple(joined_conditions(model.settings.subset))
        conditions = tuple(node for node in subset if node.key not in inherited)
        tally = _Tally(_counts(model), conditions)
        eligible = _Tally({_ROWS: model.result.flow.eligible}, conditions)
        others = [*self._shown, *self._lines_of_table_one(model, tally)]

        hidden = set(self._revealing(tally, others))
        hidden.update(self._partitions.revealing(_Tally(tally.counts, subset)))
        if conditions and self._min_count > 1 and inherited <= {node.key for node in subset}:
            hidden.update(self._telling_zeros(model, tally))
        if any(self._partitions.revealing(_Tally(eligible.counts, subset))):
            hidden.add("exclusions")
        if conditions or tally.counts != _counts(self._main):
            hidden.update(self._covers(model, conditions))
        if model.result.flow.joins_exclusions or any(self._revealing(eligible, others)):
            hidden.add("exclusions")
        for kind, implied in _IMPLIED.items():
            if kind in hidden:
                hidden.update(implied)

        shown = {cell: count for cell, count in tally.counts.items() if cell.kind not in hidden}
        self._models.append(replace(tally, counts=shown))
        self._shown.append(self._models[-1])
        self._partitions.shown.append(_Tally(shown, subset))
        if "exclusions" not in hidden and eligible.counts[_ROWS] != tally.counts[_ROWS]:
            self._shown.append(eligible)
            self._partitions.shown.append(_Tally(eligible.counts, subset))
        return frozenset(hidden)

    def _revealing(self, tally: _Tally, others: list[_Tally]) -> Iterator[Counts]:
        """Yield the kind of each count that is small, or nearly another one, alone or with other subgroups."""
        columns = columns_of(tally.conditions)
        siblings = [other for other in others if columns & columns_of(other.conditions)]
        siblings = [other for other in siblings if other.conditions != tally.conditions]
        comparable = [other for other in others if _may_be_nested(tally, other)]
        repeated = {
            item for model in self._models if model.conditions == tally.conditions for item in model.counts.items()
        }
        for cell, count in tally.counts.items() - repeated:
            sums = {0}
            for sibling in siblings:
                sums |= {total + sibling.counts.get(cell, 0) for total in sums}
            differences = [abs(other.counts[cell] - count) for other in comparable if cell in other.counts]
            wholes = [other.counts[cell] for other in comparable if cell in other.counts and other not in siblings]
            remainders = [whole - count - total for whole, total in product(wholes, sums)]
            if any(is_small(rows, self._min_count) for rows in (count, *differences, *remainders)):
                yield cell.kind

    def _telling_zeros(self, model: Wording, subgroup: _Tally) -> Iterator[Counts]:
        """Yield the kind of each count by which a whole group of the main model lies within a subgroup or outside."""
        main = self._main
        whole = _counts(main)
        own = subgroup.counts
        columns = columns_of(subgroup.conditions)
        if own[_ROWS] == whole[_ROWS]:
            return
        has_same_arms = model.by == main.by and any(cell.kind == "arms" for cell in own)
        compares_arms = has_same_arms and not columns & columns_of([main.selection.by])
        has_same_events = (
            model.formula.outcome.key == main.formula.outcome.key and model.result.events == main.result.events
        )
        compares_events = has_same_events and not columns & columns_of([main.formula.outcome])
        for cell, count in whole.items():
            if cell.kind == "arms" and compares_arms and own.get(cell, 0) in (0, count):
                yield "arms"
            elif cell.kind in ("events", "events by arm") and compares_events and own.get(cell) == count:
                rows = _Cell("arms", cell.variable, cell.level) if cell.variable else _ROWS
                if own[rows] != whole[rows]:  # so the other rows all have the event, or all lack it
                    yield cell.kind

    def _described(self, nodes: Iterable[Node | None]) -> list[ArmVariable]:
        """Return the variables of Table 1 that share a column with some expressions."""
        columns = columns_of(nodes)
        variables = (node for node in self._main.selection.variables if node.columns & columns)
        names = {self._main.names.variable(label((node,))) for node in variables}
        return [variable for variable in self._table.variables if variable.name in names]

    def _lines_of_table_one(self, model: Wording, tally: _Tally) -> Iterator[_Tally]:
        """Yield the lines of Table 1 that may count nearly the same rows or events as a model."""
        by = self._table.by or ""
        for variable in self._described(tally.conditions):
            lines = [_line(row, by, "rows", "arms") for row in variable.levels]
            yield from _unless_repeated(lines, tally)
        if columns_of(tally.conditions) & columns_of([self._main.selection.by]):
            sizes = filter(None, (cell.count for cell in self._table.rows.groups.values()))
            yield from _unless_repeated([_Tally({_ROWS: rows}) for rows in sizes], tally)
        for variable in self._described([model.formula.outcome]):
            lines = [_line(row, by, "events", "events by arm") for row in variable.levels]
            yield from _unless_repeated(lines, tally)
        whole = self._shown[0].counts
        for variable in self._described(model.selection.required):
            gaps = _line(variable.missing, by, "rows", "arms").counts
            yield _Tally({cell: whole[cell] - count for cell, count in gaps.items()})

    def _covers(self, model: Wording, conditions: tuple[Node, ...]) -> Iterator[Counts]:
        """Yield the kinds of count that could fill in a cell which the main model hides."""
        table = self._table
        for row in _count_rows(self._described(conditions)):
            if has_hidden(row):
                yield "rows" if row.overall == HIDDEN_CELL else "arms"
        if any(row.overall == HIDDEN_CELL for row in _count_rows(self._described([model.selection.by]))):
            yield "arms"
        splits_arms = bool(columns_of(conditions) & columns_of([self._main.selection.by]))
        if has_hidden(table.rows):
            yield "rows" if splits_arms else "arms"
        outcomes = _count_rows(self._described([model.formula.outcome]))
        if table.events and model.formula.outcome.columns & self._main.formula.outcome.columns:
            outcomes.append(table.events)
        for row in filter(has_hidden, outcomes):
            yield "events" if splits_arms or row.overall == HIDDEN_CELL else "events by arm"
        flow = self._report.flow
        if flow is None or flow.offered is None or flow.joins_exclusions or None in flow.missing.values():
            yield "exclusions"
        if SITE in columns_of(conditions):
            sizes = self._main.client_rows.values()
            if self._main.may_have_tiny_site or any(is_small(rows, self._min_count) for rows in sizes):
                yield "rows"
            if any(variable.hidden_sites for variable in self._report.table1):
                yield from ("events", "arms")


def without_counts(table: ArmTable, hidden: frozenset[Counts], main: ArmTable | None) -> ArmTable:
    """Return the rows and events by arm, without the hidden kinds. An arm without rows is hidden like the rest."""
    lists_main_arms = main is not None and table.by is not None and main.by == table.by and "arms" in hidden
    arms = [*(main.rows.groups if main and lists_main_arms else ()), *table.rows.groups]

    def line(row: ArmRow, overall: Counts, by_arm: Counts) -> ArmRow:
        groups = dict.fromkeys(arms, HIDDEN_CELL) if by_arm in hidden else row.groups
        return ArmRow(name=row.name, groups=groups, overall=HIDDEN_CELL if overall in hidden else row.overall)

    events = line(table.events, "events", "events by arm") if table.events else None
    return table.model_copy(update={"rows": line(table.rows, "rows", "arms"), "events": events})


def _counts(model: Wording) -> dict[_Cell, int]:
    flow = model.result.flow
    baseline = model.result.baseline or TableOne()
    counts = {_ROWS: flow.analysed, _Cell("exclusions"): flow.eligible - flow.analysed}
    if baseline.events is not None:
        counts[_Cell("events")] = baseline.events
        counts[_Cell("events", is_complement=True)] = flow.analysed - baseline.events
    by = model.names.variable(model.by or "")
    for group in baseline.groups:
        level = model.names.level_of(by, group.level)
        counts[_Cell("arms", by, level)] = group.rows
        if group.events is not None:
            counts[_Cell("events by arm", by, level)] = group.events
            counts[_Cell("events by arm", by, level, is_complement=True)] = group.rows - group.events
    return counts


def _count_rows(variables: Iterable[ArmVariable]) -> list[ArmRow]:
    return [row for variable in variables for row in (*variable.levels, variable.missing)]


def _line(row: ArmRow, by: str, overall: Counts, by_arm: Counts) -> _Tally:
    cells = {_Cell(overall): row.overall, **{_Cell(by_arm, by, arm): cell for arm, cell in row.groups.items()}}
    return _Tally({meaning: cell.count for meaning, cell in cells.items() if cell.count is not None})


def _unless_repeated(lines: list[_Tally], tally: _Tally) -> list[_Tally]:
    """Return a variable's lines, or none if a model only repeats one of them, and so tells nothing new."""
    is_repeated = any(line.counts and line.counts.items() <= tally.counts.items() for line in lines)
    return [] if is_repeated else lines


def _may_be_nested(first: _Tally, second: _Tally) -> bool:
    """Return whether one set of rows may lie within the other, so that their differences count patients."""
    if not first.conditions or not second.conditions:
        return True
    if any(
        _excludes(one, other) or _excludes(other, one) for one, other in product(first.conditions, second.conditions)
    ):
        return False
    sizes = [cell for cell in first.counts if cell in second.counts and cell.kind in ("rows", "arms")]
    differences = [first.counts[cell] - second.counts[cell] for cell in sizes]
    return min(differences, default=0) >= 0 or max(differences) <= 0


def _excludes(one: Node, other: Node) -> bool:
    """Return whether two conditions are opposites, or ask for different values of one variable."""
    if one.is_call("!"):
        return unwrapped(one.arguments[0]).key == other.key
    if len(one.arguments) != 2 or len(other.arguments) != 2 or one.arguments[0].key != other.arguments[0].key:
        return False
    values = (one.arguments[1], other.arguments[1])
    if values[0].key == values[1].key:
        return {one.name, other.name} in _OPPOSITES
    is_written_alike = value_key(values[0].text.strip("\"'")) == value_key(values[1].text.strip("\"'"))
    return one.name == other.name == "==" and not columns_of(values) and not is_written_alike
