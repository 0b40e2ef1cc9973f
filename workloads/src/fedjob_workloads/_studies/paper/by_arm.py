"""Build Table 1 of a study's report: each variable in each arm and overall, without small counts.

A count is *small* if it is above 0 and below ``min_count``. Further cells are hidden with it, so that no total reveals
it. Rows that have no arm are protected like one more arm, since the total less the arms gives them.

A value that no row of an arm has, and the mean of equal values, tell something about each of its patients. They are
hidden too, unless the variable is *settled* by the subset or by the definition of the arms.

A *line* is a row of the table, such as one level of a variable. ``described`` is a variable with its true figures.
"""

import math
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from fedjob_operator._report.document import ArmCell, ArmRow, ArmTable, ArmVariable
from fedjob_operator._report.numerals import decimals_for_spread
from fedjob_operator._report.suppression import (
    hidden_cells,
    is_constant,
    is_small,
    suppressed,
    telling_zeros,
    with_cover,
)
from fedjob_protocol._tables.preparation import OTHER
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.paper.definitions import follows_groups, is_fixed
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.result import Characteristic, Summary, TableOne
from fedjob_workloads._tables.formula.terms import label

HIDDEN_CELL: Final = ArmCell()
_ROLES: Final = ("Baseline", "Time", "Outcome")
"""The roles of variables, in the order of the table."""
_NO_ARM: Final = ""
"""The name under which the rows without an arm are protected."""


class _Counts(NamedTuple):
    """The true counts of one line."""

    name: str
    total: int
    by_arm: Sequence[int]
    """A count for each arm, or none at all if a site has withheld them."""


def arm_table(words: Wording, min_count: int) -> ArmTable:
    """Return the table. Without ``by``, it has only the overall column."""
    result = words.result
    by = words.by
    names = words.names
    baseline = result.baseline or TableOne()
    sizes = {names.level_of(by or "", group.level): group.rows for group in baseline.groups}
    arms = _Arms(sizes, result.flow.analysed, min_count)
    outcome = words.formula.outcome
    follows_arms = len(sizes) > 1 and follows_groups(outcome, words.selection.by)
    events = arms.event_row(baseline, is_settled=follows_arms or is_fixed(outcome, words.subsets))
    settled = fixed_variables(words)
    if len(sizes) > 1:
        settled |= {label((node,)) for node in words.selection.variables if follows_groups(node, words.selection.by)}

    variables = []
    for described in sorted(baseline.characteristics, key=lambda described: _ROLES.index(described.role)):
        variable = arms.variable(described, names, is_settled=described.variable in settled)
        if events and described.role == "Outcome":
            repeats_events = described.variable == result.outcome.variable and len(described.levels) <= 2
            # The line of events less the levels that are shown would give the hidden levels.
            has_hidden_level = any(map(has_hidden, variable.levels))
            if repeats_events or has_hidden_level:
                continue
        variables.append(variable)
    by_name = names.variable(by) if by and sizes else None  # a site may have withheld the groups
    return ArmTable(by=by_name, rows=arms.size_row(), events=events, variables=tuple(variables))


def fixed_variables(words: Wording) -> set[str]:
    """Return the labels of the variables of which the subset leaves one value."""
    described = words.result.baseline.characteristics if words.result.baseline else ()
    constant = (each for each in described if 0 in each.overall.counts)
    binary = {each.variable for each in constant if each.levels in ((NO, YES), ("no", "yes"))}
    nodes = {label((node,)): node for node in words.selection.variables}
    return {name for name, node in nodes.items() if is_fixed(node, words.subsets, is_binary=name in binary)}


def has_hidden(row: ArmRow) -> bool:
    """Return whether a line has a hidden cell."""
    return HIDDEN_CELL in (row.overall, *row.groups.values())


def hides_figures(table: ArmTable, variables: Iterable[ArmVariable]) -> bool:
    """Return whether a table hides a size, a count of events, or a figure of one of these variables."""
    rows = [table.rows, table.events]
    for variable in variables:
        rows += [variable.numbers, *variable.levels]
    return any(has_hidden(row) for row in rows if row is not None)


def tells_small_count(rows: int, mean: float, deviation: float, min_count: int) -> bool:
    """Return whether a mean and a standard deviation describe few rows, or two codes of which one is rare.

    Suppose that k rows differ from the usual code by d. The differences then add up to k·d and their squares to k·d²,
    so (k·d)² / (k·d²) is the whole number k. For 97 ones and 3 twos, that is 3² / 3 = 3. Both sums follow from mean
    and deviation. For other data, the quotient is almost never whole.
    """
    if rows < min_count:
        return True
    for usual in (0, math.floor(mean), math.ceil(mean)):
        differences = rows * (mean - usual)
        squares = (rows - 1) * deviation**2 + differences**2 / rows
        if not squares:
            continue
        unusual_rows = differences**2 / squares
        is_whole = abs(unusual_rows - round(unusual_rows)) < 1e-7
        if is_whole and is_small(round(unusual_rows), min_count):
            return True
    return False


class _Arms:
    """The true sizes of the arms, from which the lines of the table are built."""

    def __init__(self, sizes: dict[str, int], total: int, min_count: int) -> None:
        self._sizes = sizes
        self._total = total
        self._min_count = min_count

    def size_row(self) -> ArmRow:
        """Return the line of the numbers of rows."""
        without_arm = self._total - sum(self._sizes.values())
        *shown, _ = suppressed([*self._sizes.values(), without_arm], self._min_count)
        groups = {arm: ArmCell(count=count) for arm, count in zip(self._sizes, shown, strict=True)}
        return ArmRow(name="rows", groups=groups, overall=ArmCell(count=self._total))

    def event_row(self, baseline: TableOne, *, is_settled: bool) -> ArmRow | None:
        """Return the line of the events. Few rows without an event are protected like few with one."""
        if baseline.events is None:
            return None
        by_arm = [group.events for group in baseline.groups if group.events is not None]
        events = _Counts("events", baseline.events, by_arm)
        row, _ = self._count_rows([events, self._complement(events)], levels=0 if is_settled else 2)
        return row

    def variable(self, described: Characteristic, names: Names, *, is_settled: bool) -> ArmVariable:
        """Return the lines of a variable. Its standardised difference is shown only if all that it is made of is."""
        missing = _Counts("missing", described.overall.missing, [group.missing for group in described.groups])
        numbers = None
        level_rows: list[ArmRow] = []
        if described.levels:
            levels = self._with_rare_joined(_level_counts(described, names))
            *level_rows, missing_row = self._count_rows([*levels, missing], levels=0 if is_settled else len(levels))
            if len(levels) == 1 and not is_settled and self._min_count > 1:  # its name would be the value of every row
                level_rows = [ArmRow(name=OTHER, groups=dict.fromkeys(self._sizes, HIDDEN_CELL), overall=HIDDEN_CELL)]
            is_all_shown = len(levels) == len(described.levels) and not any(map(has_hidden, level_rows))
        else:
            present = self._complement(missing)
            present_row, missing_row = self._count_rows([present, missing], levels=0)
            numbers = self._number_row(described, present, is_coarse=has_hidden(present_row), is_settled=is_settled)
            is_all_shown = not has_hidden(numbers)

        difference = None
        if is_all_shown and described.role == "Baseline" and described.standardised_difference is not None:
            difference = round(described.standardised_difference, 3)
        return ArmVariable(
            name=names.variable(described.variable),
            role=described.role,
            numbers=numbers,
            levels=tuple(level_rows),
            missing=missing_row,
            standardised_difference=difference,
        )

    def _complement(self, line: _Counts) -> _Counts:
        """Count the rows that are not in a line."""
        by_arm = [size - count for size, count in zip(self._sizes.values(), line.by_arm, strict=False)]
        return _Counts("others", self._total - line.total, by_arm)

    def _with_rare_joined(self, levels: list[_Counts]) -> list[_Counts]:
        """Join the rare ones of more than two levels, since even the name of one could identify a patient."""
        rare = [level for level in levels if level.total < self._min_count]
        if len(levels) <= 2 or not rare:
            return levels
        frequent = [level for level in levels if level.total >= self._min_count]
        total = sum(level.total for level in rare)
        by_arm = [sum(counts) for counts in zip(*(level.by_arm for level in rare), strict=True)]
        return [*frequent, _Counts(OTHER, total, by_arm)]

    def _count_rows(self, lines: Sequence[_Counts], levels: int) -> list[ArmRow]:
        """Hide the small cells of lines that add up to all rows, and the zeros of the first ``levels`` lines."""
        # The last column counts the rows without an arm.
        table = [[*line.by_arm, line.total - sum(line.by_arm)] for line in lines]
        by_column = enumerate(zip(*table[:levels], strict=True))
        zeros = {(row, column) for column, counts in by_column for row in telling_zeros(counts, self._min_count)}
        hidden = hidden_cells(table, self._min_count, zeros)
        sums = [line.total for line in lines]
        totals = suppressed(sums, self._min_count, telling_zeros(sums[:levels], self._min_count))
        rows = []
        for row, line in enumerate(lines):
            groups = dict.fromkeys(self._sizes, HIDDEN_CELL)
            is_withheld = not line.by_arm
            for column, (arm, size) in enumerate(self._sizes.items()):
                if not is_withheld and (row, column) not in hidden:
                    groups[arm] = count_cell(line.by_arm[column], size)
            rows.append(ArmRow(name=line.name, groups=groups, overall=count_cell(totals[row], self._total)))
        return rows

    def _number_row(self, described: Characteristic, present: _Counts, *, is_coarse: bool, is_settled: bool) -> ArmRow:
        """Return the means and quartiles of a variable, of which ``present`` counts the values."""
        decimals = decimals_for_spread(described.overall.mean or 0, described.overall.standard_deviation or 0)
        hides_constants = not is_settled and self._min_count > 1

        def cell(summary: Summary, rows: int) -> ArmCell:
            if hides_constants and is_constant(summary.mean or 0, summary.standard_deviation or 0):
                return HIDDEN_CELL
            return self._number_cell(summary, rows, decimals, is_coarse=is_coarse)

        overall = cell(described.overall, present.total)
        cells = dict.fromkeys(self._sizes, HIDDEN_CELL)
        if overall == HIDDEN_CELL:  # the decimals would tell the size of the hidden values
            return ArmRow(name="mean (SD)", groups=cells, overall=overall)

        value_counts = {}
        for arm, summary, rows in zip(self._sizes, described.groups, present.by_arm, strict=False):
            cells[arm] = cell(summary, rows)
            if rows:
                value_counts[arm] = rows
        # The overall mean and those of all other arms would reveal a single hidden one.
        sensitive = [arm for arm in value_counts if cells[arm] == HIDDEN_CELL]
        values_without_arm = present.total - sum(present.by_arm)
        if is_small(values_without_arm, self._min_count) or (
            hides_constants and _has_constant_rest(described, present)
        ):
            sensitive.append(_NO_ARM)
        hidden = with_cover(sensitive, value_counts)  # adds the smallest other arm
        groups = {arm: HIDDEN_CELL if arm in hidden else cell for arm, cell in cells.items()}
        return ArmRow(name="mean (SD)", groups=groups, overall=overall, decimals=decimals)

    def _number_cell(self, summary: Summary, rows: int, decimals: int, *, is_coarse: bool) -> ArmCell:
        """Round the figures of one arm.

        A quartile such as 52.25 lies between two values, at a point that depends on the number of rows. So if that
        number is hidden, ``is_coarse`` rounds the quartiles too.
        """
        mean = summary.mean
        deviation = summary.standard_deviation
        if mean is None or deviation is None or tells_small_count(rows, mean, deviation, self._min_count):
            return HIDDEN_CELL
        figures = {
            "mean": round(mean, decimals) + 0.0,  # adding zero turns -0.0 into 0.0
            "standard_deviation": round(deviation, decimals),
        }
        if summary.quartiles and rows >= 2 * self._min_count:
            for name, value in zip(("lower_quartile", "median", "upper_quartile"), summary.quartiles, strict=True):
                figures[name] = round(value, max(decimals - 1, 0)) if is_coarse else value
        return ArmCell.model_validate(figures)


def _has_constant_rest(described: Characteristic, present: _Counts) -> bool:
    """Return whether the rows without an arm have one value, which the overall figures less the arms would give."""
    rest = present.total - sum(present.by_arm)
    if not rest or not described.groups:
        return False
    centre = described.overall.mean or 0
    overall = (present.total - 1) * (described.overall.standard_deviation or 0) ** 2
    differences = 0.0  # of the rest from the overall mean
    squares = overall
    for summary, rows in zip(described.groups, present.by_arm, strict=True):
        shift = (summary.mean or 0) - centre
        differences -= rows * shift
        squares -= (rows - 1) * (summary.standard_deviation or 0) ** 2 + rows * shift**2
    return squares - differences**2 / rest <= 1e-9 * overall


def _level_counts(described: Characteristic, names: Names) -> list[_Counts]:
    lines = []
    for index, key in enumerate(described.levels):
        by_arm = [group.counts[index] for group in described.groups]
        lines.append(_Counts(names.level(described.column, key), described.overall.counts[index], by_arm))
    return lines


def count_cell(count: int | None, rows: int) -> ArmCell:
    """Return a count with its percentage of ``rows``; ``None`` is a hidden count."""
    if count is None:
        return HIDDEN_CELL
    return ArmCell(count=count, percent=round(100 * count / rows, 1))
