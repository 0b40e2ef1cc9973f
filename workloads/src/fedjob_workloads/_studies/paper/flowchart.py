"""Lay out the flow of rows, as in a CONSORT diagram."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from fedjob_operator._report.document import ArmTable, Report, RowFlow
from fedjob_operator._report.numerals import count_text
from fedjob_operator._report.templating import wrapped

_LINE: Final = 16
_GAP: Final = 14
_TRUNK: Final = 360
"""The middle of the figure."""
_ARMS_ACROSS: Final = 4
_MAX_GAPS: Final = 8


@dataclass(slots=True)
class Flowchart:
    """Boxes and arrows, from top to bottom."""

    boxes: list[tuple[int, int, int, int, list[str]]] = field(default_factory=list)
    """Middle, top, width, height and lines."""
    arrows: list[tuple[int, int, int, int]] = field(default_factory=list)
    height: int = 1

    def add(self, middle: int, top: int, width: int, texts: Sequence[str]) -> int:
        """Add a box; return its bottom."""
        lines = [line for text in texts for line in wrapped(text, (width - 12) * 2 // 13)]
        height = _LINE * len(lines) + 12
        self.boxes.append((middle, top, width, height, lines))
        self.height = max(self.height, top + height)
        return top + height


def flowchart(report: Report, flow: RowFlow) -> Flowchart:
    """Return the diagram."""
    chart = Flowchart()
    for stage, loss in _stages(report, flow):
        top = chart.add(_TRUNK, chart.height, 250, [stage])
        bottom = chart.add(_TRUNK + 200, top + _GAP, 300, loss)
        middle, chart.height = (top + _GAP + bottom) // 2, bottom + _GAP
        chart.arrows += [(_TRUNK, top, _TRUNK, chart.height), (_TRUNK, middle, _TRUNK + 50, middle)]
    events = [] if flow.events is None else [f"Events: {flow.events:,}"]
    top = chart.add(_TRUNK, chart.height, 250, [f"Analysed: {flow.analysed:,}", *events])
    arms = [*_arms(report.baseline)] if report.baseline else []
    if len(arms) > _ARMS_ACROSS:  # Table 1 has them
        return chart
    for at, texts in enumerate(arms):
        pitch = min(2 * _TRUNK // len(arms), 260)
        middle = _TRUNK + pitch * (2 * at + 1 - len(arms)) // 2
        chart.add(middle, top + 2 * _GAP, pitch - _GAP, texts)
        chart.arrows.append((_TRUNK, top, middle, top + 2 * _GAP))
    return chart


def _stages(report: Report, flow: RowFlow) -> Iterator[tuple[str, list[str]]]:
    """Yield each stage before the analysis, with the rows that leave after it."""

    def total(*parts: int | None) -> str:
        known, small = sum(filter(None, parts)), parts.count(None)
        return f"{known + small:,} to {known + small * (report.min_cell - 1):,}" if small else f"{known:,}"

    stage = f"Rows in the files: {total(flow.analysed, flow.incomplete, flow.outside_subset)}"
    if report.model and report.model.subset:
        yield stage, [f"Not in the subset: {total(flow.outside_subset)}", f"(subset: {report.model.subset})"]
        stage = f"Eligible: {total(flow.analysed, flow.incomplete)}"
    ranked = sorted(flow.missing.items(), key=lambda item: -(item[1] or 0))
    gaps = [f"{name}: {rows:,}" if rows else f"{name}: hidden" for name, rows in ranked[:_MAX_GAPS]]
    gaps += [f"and {len(ranked) - _MAX_GAPS} more"] * (len(ranked) > _MAX_GAPS)
    yield stage, [f"Left out for missing values: {total(flow.incomplete)}", *gaps]


def _arms(table: ArmTable) -> Iterator[list[str]]:
    for name, cell in table.rows.groups.items():
        events = [f"Events: {count_text(table.events.groups[name].count)}"] if table.events else []
        yield [f"{table.by} = {name}", f"Analysed: {count_text(cell.count)}", *events]
