"""A report as CSV, with one figure in each line."""

import csv
import io
import re
from collections.abc import Iterator
from typing import Final, TypeAlias

from fedjob._results.report.document import Report, Row
from fedjob_protocol.algorithms import Curve, Table, Text

Line: TypeAlias = tuple[str, str, str, str, str, str | float]
HEADER: Final = ("section", "name", "level", "site", "measure", "value")
_FORMULA: Final = re.compile(r"""(^|[;\t\r\n])(?=[\s"]*[-=+@\uff0b\uff0d\uff1d\uff20])""")
"""The start of a formula, also after a semicolon: in many countries, a spreadsheet divides the line there."""


def as_csv(report: Report) -> str:
    """Format a report. An apostrophe keeps text from being read as a formula; totals have no site."""
    text = io.StringIO()
    writer = csv.writer(text, quoting=csv.QUOTE_NONNUMERIC, lineterminator="\n")
    for line in (HEADER, *_results(report), *_figures(report), *_words(report)):
        writer.writerow(_FORMULA.sub(r"\1'", cell) if isinstance(cell, str) else cell for cell in line)
    return text.getvalue()


def _results(report: Report) -> Iterator[Line]:
    """Yield the algorithm's results. The level is the number of a row or a point, from 1."""
    for result in report.results or ():
        if isinstance(result, Table):
            for number, row in enumerate(result.rows, 1):
                for column, cell in zip(result.columns, row, strict=True):
                    yield "results", result.title, str(number), "", column, "" if cell is None else cell
        elif isinstance(result, Curve):
            points = ((line, *point) for line, own in result.lines.items() for point in own)
            for number, (line, x, y) in enumerate(points, 1):
                figures: dict[str, str | float] = {"line": line, "x": x, "y": y}
                yield from (("results", result.title, str(number), "", *figure) for figure in figures.items())
        elif isinstance(result, Text):
            yield "results", result.title, "", "", "text", result.text


def _figures(report: Report) -> Iterator[Line]:
    for item in report.coefficients:
        for measure, value in item.model_dump(by_alias=True, exclude={"term"}, exclude_none=True).items():
            yield "coefficients", item.term, "", "", measure, value
    for site, metrics in (("", report.metrics.overall), *report.metrics.sites.items()):
        yield from (("metrics", report.metrics.measured_on, "", site, *metric) for metric in metrics.items())
    for variable in report.table1:
        for row in filter(None, (variable.numbers, *variable.levels)):
            yield from _cells("table1", variable.name, "" if variable.numbers else row.name, row)
        yield from _cells("missing", variable.name, "", variable.missing)
    for row in report.rows:
        yield from _cells("rows", row.name, "", row)
    for name, value in (report.privacy or {}).items():
        if value is not None:
            yield "privacy", report.job, "", "", name, value
    for section, points in (("roc", report.roc), ("calibration", report.calibration)):
        for number, point in enumerate(points, 1):
            yield from ((section, str(number), "", "", *figure) for figure in point.model_dump().items())


def _cells(section: str, name: str, level: str, row: Row) -> Iterator[Line]:
    for site, cell in (*row.sites.items(), ("", row.overall)):
        for measure, value in (cell.model_dump(by_alias=True, exclude_defaults=True) or {"isHidden": True}).items():
            yield section, name, level, site, measure, value


def _words(report: Report) -> Iterator[Line]:
    texts = {"warnings": report.warnings, "notes": report.notes, "methods": [report.methods], "digest": [report.digest]}
    texts["notes"] = (*(report.omissions or ()), *report.notes)
    return ((section, report.job, "", "", "text", line) for section, lines in texts.items() for line in lines)
