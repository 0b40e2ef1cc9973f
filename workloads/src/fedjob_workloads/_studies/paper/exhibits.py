"""The tables and figures that a method adds to a study's report, as data.

A method says what an *exhibit* shows. The macros in ``templates/exhibits.html`` and ``exhibits.svg`` number and draw
it, and escape all its text. Numbers are on the scale that the reader sees, so a ratio is not its logarithm.
"""

from collections.abc import Sequence
from typing import Annotated, Literal, TypeAlias

from pydantic import Field

from fedjob_operator._report.document import Coefficient
from fedjob_operator._report.numerals import effect_text
from fedjob_protocol.wire import Answer


class TableRow(Answer):
    """A line of a table. The first cell names it; cells that are missing at the end stay empty."""

    cells: tuple[str, ...]
    is_indented: bool = False


class TextTable(Answer):
    """A table of formatted cells."""

    kind: Literal["Table"] = "Table"
    caption: str
    columns: tuple[str, ...]
    rows: tuple[TableRow, ...]
    legend: str = ""
    text_columns: int = 1
    """The number of columns at the left that have words, and so may wrap."""
    is_printed: bool = False
    """True for a main result, which `fedjob run` and ``print(report)`` show too."""


class ChartPoint(Answer):
    """A point, with the limits of its confidence interval."""

    x: float
    y: float
    low: float | None = None
    high: float | None = None


class Series(Answer):
    """One curve of a chart. Intervals are a band around a line or steps, and bars through points."""

    name: str = ""
    points: tuple[ChartPoint, ...]
    shape: Literal["Line", "Steps", "Points"] = "Line"
    """Steps keep each value until the next point."""
    at_risk: tuple[int | None, ...] = ()
    """The number at risk at each of the chart's ``x_ticks``; ``None`` if it is hidden."""


class Chart(Answer):
    """A figure of curves."""

    kind: Literal["Chart"] = "Chart"
    name: str = Field(pattern=r"^[a-z0-9-]+$")
    """The key in `fedjob.Report.figures`, and the name of the file."""
    caption: str
    x_label: str
    y_label: str
    series: tuple[Series, ...]
    x_ticks: tuple[float, ...] = ()
    """The labelled values; by default, round ones."""
    y_ticks: tuple[float, ...] = ()
    is_ratio: bool = False
    """True for a logarithmic vertical axis."""
    guide: float | Literal["Diagonal"] | None = None
    """A dashed line: horizontal at this value, or where y equals x."""


class ForestLine(Answer):
    """An estimate with its interval. A line with neither an estimate nor a text is a heading."""

    label: str
    estimate: float | None = None
    low: float | None = None
    high: float | None = None
    text: str = ""
    """A few words in place of the figures, such as "not estimable"."""
    before: float | None = None
    """The value before weighting. It is drawn as an open circle, which a legend explains."""


class Forest(Answer):
    """A forest plot."""

    kind: Literal["Forest"] = "Forest"
    name: str = Field(pattern=r"^[a-z0-9-]+$")
    """The key in `fedjob.Report.figures`, and the name of the file."""
    caption: str
    heading: str
    """The heading of the labels, such as "Subgroup"."""
    measure: str
    """The heading of the figures, such as "Risk ratio"."""
    lines: tuple[ForestLine, ...]
    is_ratio: bool = False
    guides: tuple[float, ...] = ()
    """The values with a dashed line, besides that of no effect."""


class Remark(Answer):
    """A result in a sentence, or the reason why one is missing. It is printed too."""

    kind: Literal["Remark"] = "Remark"
    text: str


Exhibit: TypeAlias = Annotated[TextTable | Chart | Forest | Remark, Field(discriminator="kind")]


def table_row(*cells: str, is_indented: bool = False) -> TableRow:
    """Return a line of a table."""
    return TableRow(cells=cells, is_indented=is_indented)


def step_series(name: str, points: list[ChartPoint], ticks: Sequence[float], at_risk: Sequence[int | None]) -> Series:
    """Return a step curve that goes on to the last tick at which some of its rows are known to be at risk."""
    end = max([points[-1].x, *(tick for tick, count in zip(ticks, at_risk, strict=True) if count)])
    last = points[-1].model_copy(update={"x": end})
    return Series(name=name, points=(*points, last), shape="Steps", at_risk=tuple(at_risk))


def interval_text(estimate: float | None, low: float | None = None, high: float | None = None) -> str:
    """Format an estimate as in "1.52 (1.10 to 2.09)"; ``None`` gives "not estimable"."""
    return effect_text(Coefficient(term="", estimate=estimate, low=low, high=high), ratio=None)
