"""Table 1 by arm. Rows without an arm are hidden like a further arm, since the total less the arms gives them."""

import math
from collections.abc import Sequence
from typing import Final

from fedjob_operator._report.document import ArmCell, ArmRow, ArmTable, ArmVariable
from fedjob_operator._report.suppression import hidden_cells, suppressed, with_cover
from fedjob_protocol._schemas.study_result import Baseline, Characteristic, StudyResult, Summary
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.preparation import OTHER
from fedjob_workloads._studies.paper.names import Names

_ROLES: Final = ("Baseline", "Time", "Outcome")


def arm_table(result: StudyResult, by: str | None, names: Names, least: int) -> ArmTable:
    """Return the table without its small cells."""
    baseline, total = result.baseline or Baseline(), result.flow.analysed
    sizes = {names.level(name_key(by or ""), group.level): group.rows for group in baseline.groups}
    arms, events = _Arms(sizes, total, least), None
    if baseline.events is not None:
        yes = [baseline.events, *(group.events for group in baseline.groups if group.events is not None)]
        no = [rows - count for rows, count in zip([total, *sizes.values()], yes, strict=False)]
        events = arms.counted([("events", yes), ("others", no)])[0]
    variables = []
    for each in sorted(baseline.characteristics, key=lambda each: _ROLES.index(each.role)):
        variable = arms.variable(each, [names.level(each.column, key) for key in each.levels], names)
        is_repeated = each.variable == result.outcome.variable and len(each.levels) <= 2
        # The events less the levels that are shown would give the others.
        if not (events and each.role == "Outcome" and (is_repeated or any(map(has_hidden, variable.levels)))):
            variables.append(variable)
    groups = {name: ArmCell(count=count) for name, count in zip(sizes, arms.shown, strict=False)}
    rows = ArmRow(name="rows", groups=groups, overall=ArmCell(count=total))
    return ArmTable(by=by and names.variable(by), rows=rows, events=events, variables=tuple(variables))


def has_hidden(row: ArmRow) -> bool:
    """Return whether a line has a hidden cell."""
    return ArmCell() in (row.overall, *row.groups.values())


def tells_small_count(rows: int, mean: float, deviation: float, least: int) -> bool:
    """Return whether some numbers are few, or are two codes such as 1 and 2 of which one is rare."""
    if rows < least:
        return True
    for usual in (0, math.floor(mean), math.ceil(mean)):
        # If k rows differ from the usual value by d, these sums are k d and k d².
        total = rows * (mean - usual)
        squares = (rows - 1) * deviation**2 + total**2 / rows
        others = total**2 / squares if squares else 0.0
        if 0 < round(others) < least and abs(others - round(others)) < 1e-7:
            return True
    return False


class _Arms:
    def __init__(self, sizes: dict[str, int], total: int, least: int) -> None:
        self.sizes, self.total, self.least = sizes, total, least
        self.shown = suppressed([*sizes.values(), total - sum(sizes.values())], least)

    def variable(self, found: Characteristic, levels: Sequence[str], names: Names) -> ArmVariable:
        parts = [found.overall, *found.groups]
        present = [rows - part.missing for rows, part in zip([self.total, *self.sizes.values()], parts, strict=False)]
        lines = [(name, [part.counts[at] for part in parts]) for at, name in enumerate(levels)]
        if len(lines) > 2 and (rare := [counts for _, counts in lines if counts[0] < self.least]):
            lines = [*(line for line in lines if line[1] not in rare), (OTHER, [*map(sum, zip(*rare, strict=True))])]
        *rows, missing = self.counted([*(lines or [("", present)]), ("missing", [part.missing for part in parts])])
        numbers = None if levels else self._numbers(parts, present, is_coarse=has_hidden(rows[0]))
        is_whole = not any(map(has_hidden, [numbers] if numbers else rows)) and len(lines) == len(levels)
        difference = found.standardised_difference if is_whole and found.role == "Baseline" else None
        return ArmVariable(
            name=names.variable(found.variable),
            role=found.role,
            numbers=numbers,
            levels=tuple(rows) if levels else (),
            missing=missing,
            standardised_difference=difference and round(difference, 3),
        )

    def counted(self, lines: Sequence[tuple[str, Sequence[int]]]) -> list[ArmRow]:
        """Return lines that add up to all rows. Each has its total, then the arms unless a site withholds them."""

        def cell(count: int | None, rows: int) -> ArmCell:
            return ArmCell() if count is None else ArmCell(count=count, percent=round(100 * count / rows, 1))

        table = [[*counts, total - sum(counts)] for _, (total, *counts) in lines]
        hidden, totals = hidden_cells(table, self.least), suppressed([*map(sum, table)], self.least)
        rows = []
        for i, (name, (_, *counts)) in enumerate(lines):
            groups = {
                arm: cell(counts[j] if counts and (i, j) not in hidden else None, size)
                for j, (arm, size) in enumerate(self.sizes.items())
            }
            rows.append(ArmRow(name=name, groups=groups, overall=cell(totals[i], self.total)))
        return rows

    def _numbers(self, parts: Sequence[Summary], present: Sequence[int], *, is_coarse: bool) -> ArmRow:
        """Return means and quartiles. Exact ones would give away their denominators, which may be hidden."""
        width = parts[0].standard_deviation or abs(parts[0].mean or 1)
        decimals = max(0, 1 - math.floor(math.log10(width / 3)))

        def cell(part: Summary, rows: int) -> ArmCell:
            mean, deviation = part.mean, part.standard_deviation
            if mean is None or deviation is None or tells_small_count(rows, mean, deviation, self.least):
                return ArmCell()
            figures = {"mean": round(mean, decimals) + 0.0, "standard_deviation": round(deviation, decimals)}
            if part.quartiles and rows >= 2 * self.least:
                quartiles = (round(each, max(decimals - 1, 0)) if is_coarse else each for each in part.quartiles)
                figures |= dict(zip(("lower_quartile", "median", "upper_quartile"), quartiles, strict=True))
            return ArmCell.model_validate(figures)

        overall, *cells = map(cell, parts, present)
        counts = {arm: rows for arm, rows in zip(self.sizes, present[1:], strict=False) if rows}
        groups = dict(zip(self.sizes, cells, strict=False)) if overall.mean is not None else {}
        few = [arm for arm, own in groups.items() if own.mean is None and arm in counts]
        hidden = with_cover([*few, *[""] * (0 < present[0] - sum(present[1:]) < self.least)], counts)
        groups = {arm: groups[arm] if arm in groups and arm not in hidden else ArmCell() for arm in self.sizes}
        return ArmRow(name="mean (SD)", groups=groups, overall=overall, decimals=decimals)
