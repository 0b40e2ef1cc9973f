"""A report as CSV, with one figure in each line."""

import io
from collections.abc import Iterator, Sequence
from typing import Final, TypeAlias

from fedjob_operator._report.document import ArmRow, ArmTable, LocalBaseline, Report, Row, SiteBaseline
from fedjob_protocol._storage.csv_output import write_rows
from fedjob_protocol.algorithms import Curve, Table, Text
from fedjob_protocol.wire import Answer

Line: TypeAlias = tuple[str, str, str, str, str, str | float]
HEADER: Final = ("section", "name", "level", "site", "measure", "value")


def as_csv(report: Report) -> str:
    """Format a report. An apostrophe keeps text from being read as a formula; totals have no site."""
    text = io.StringIO()
    lines = (HEADER, *_results(report), *_figures(report), *_formula(report), *_survival(report), *_words(report))
    write_rows(lines, text, quotes_text=True)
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
    estimates = {"coefficients": report.coefficients, "crude": report.crude, "thresholds": report.thresholds}
    for section, items in estimates.items():
        for item in items or ():
            yield from _fields(item, section, item.term)
    for site, metrics in (("", report.metrics.overall), *report.metrics.sites.items()):
        yield from (("metrics", report.metrics.measured_on, "", site, *metric) for metric in metrics.items())
    for end in zip(("aucLow", "aucHigh"), report.metrics.auc_interval or (), strict=False):
        yield "metrics", report.metrics.measured_on, "", "", *end
    for variable in report.table1:
        for row in filter(None, (variable.numbers, *variable.levels)):
            yield from _cells("table1", variable.name, "" if variable.numbers else row.name, row)
        yield from _cells("missing", variable.name, "", variable.missing)
    for row in report.rows:
        yield from _cells("rows", row.name, "", row)
    yield from _training(report)
    yield from _local_baseline(report.local_baseline) if report.local_baseline else ()
    for name, value in (report.privacy or {}).items():
        if value is not None:
            yield "privacy", report.job, "", "", name, value
    for section, points in (("roc", report.roc), ("calibration", report.calibration)):
        for number, point in enumerate(points, 1):
            yield from ((section, str(number), "", "", *figure) for figure in point.model_dump().items())


def _training(report: Report) -> Iterator[Line]:
    for each in report.history or ():
        yield from (("history", str(each.round), "", "", *metric) for metric in each.metrics.items())
    if trees := report.trees:
        yield from _fields(trees, "trees", report.job)
        yield from (("settings", report.job, "", "", *setting) for setting in trees.settings.items())
        for point in trees.curve:
            yield from (("treeCurve", str(point.rounds), "", "", *metric) for metric in point.metrics.items())
        for item in trees.importance:
            yield from _fields(item, "importance", item.column)
    if tuning := report.fine_tuning:
        yield from _fields(tuning, "fineTuning", report.job)
        yield from (("settings", report.job, "", "", *setting) for setting in tuning.settings.items())


def _local_baseline(found: LocalBaseline) -> Iterator[Line]:
    yield from (("localBaseline", "", "", "", "text", line) for line in (found.summary, *found.caveats))
    for site in found.sites:
        yield from (line for line in _fields(site, "localBaseline", "", site=site.site) if line[4] != "site")
        for name, item in site.metrics.items():
            yield from _fields(item, "localBaseline", name, site=site.site)
            for key in ("federated", "alone", "difference"):
                ends = zip((f"{key}Low", f"{key}High"), getattr(item, f"{key}_interval") or (), strict=False)
                yield from (("localBaseline", name, "", site.site, *end) for end in ends)
        for model in ("federated", "alone"):
            yield from _of_model(site, model, found.classes)


def _of_model(site: SiteBaseline, model: str, classes: Sequence[str]) -> Iterator[Line]:
    """Yield curves and confusion matrix. The name of a cell is its true class, and the level the predicted one."""
    for each in site.history:
        yield "localBaselineHistory", site.metric or "", str(each.round), site.site, model, getattr(each, model)
    for number, (false, true) in enumerate(getattr(site.roc, model, ()), 1):
        yield "localBaselineRoc", model, str(number), site.site, "specificity", round(1 - false, 3)
        yield "localBaselineRoc", model, str(number), site.site, "sensitivity", true
    for name, row in zip(classes, getattr(site.confusion, model, ()), strict=False):
        for predicted, count in zip(classes, row, strict=False):
            yield "localBaselineConfusion", name, predicted, site.site, model, "" if count is None else count


def _fields(item: Answer, section: str, name: str, level: str = "", site: str = "") -> Iterator[Line]:
    """Yield the single figures and texts of a part, without its name."""
    for measure, value in item.model_dump(by_alias=True, exclude={"term", "name", "group", "column"}).items():
        if isinstance(value, str | int | float):
            yield section, name, level, site, measure, value


def _formula(report: Report) -> Iterator[Line]:
    if report.model and report.flow:
        yield from _fields(report.model, "model", report.model.name)
        yield from _fields(report.flow, "flow", report.job)
        for name, rows in report.flow.missing.items():
            yield ("flow", name, "", "", "isHidden", True) if rows is None else ("flow", name, "", "", "missing", rows)
    if report.baseline:
        yield from _baseline(report.baseline)
    for section, tests in report.all_tests.items():
        for test in tests:
            yield from _fields(test, section, test.name)
    for each in report.site_effects or ():
        yield from _fields(each, "siteEffects", each.term)
        for site, item in each.sites.items():
            yield from _fields(item, "siteEffects", each.term, site=site)
        for level, mean in (("common", each.common), ("random", each.random)):
            yield from _fields(mean, "siteEffects", each.term, level) if mean else ()


def _baseline(table: ArmTable) -> Iterator[Line]:
    """Yield the table by arm. The group stands in the place of the site."""
    for row in filter(None, (table.rows, table.events)):
        yield from _cells("baselineRows", row.name, "", row)
    for variable in table.variables:
        yield from _fields(variable, "baseline", variable.name)
        for row in filter(None, (variable.numbers, *variable.levels)):
            yield from _cells("baseline", variable.name, "" if variable.numbers else row.name, row)
        yield from _cells("baselineMissing", variable.name, "", variable.missing)


def _survival(report: Report) -> Iterator[Line]:
    for curve in report.survival:
        yield from _fields(curve, "survival", curve.group)
        for section, points in (("survival", curve.points), ("atRisk", curve.at_risk)):
            for number, point in enumerate(points, 1):
                yield from _fields(point, section, curve.group, str(number))


def _cells(section: str, name: str, level: str, row: Row | ArmRow) -> Iterator[Line]:
    cells = row.sites if isinstance(row, Row) else row.groups
    for site, cell in (*cells.items(), ("", row.overall)):
        for measure, value in (cell.model_dump(by_alias=True, exclude_defaults=True) or {"isHidden": True}).items():
            yield section, name, level, site, measure, value


def _words(report: Report) -> Iterator[Line]:
    texts = {"warnings": report.warnings, "notes": report.notes, "methods": [report.methods], "digest": [report.digest]}
    texts["caveats"] = report.caveats if report.model else ()  # otherwise the methods have them
    texts["notes"] = (*(report.omissions or ()), *report.notes)
    return ((section, report.job, "", "", "text", line) for section, lines in texts.items() for line in lines)
