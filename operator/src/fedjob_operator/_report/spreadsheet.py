"""Format a report as CSV, for `fedjob report -o csv`.

Each line has one figure, in the columns section, name, level, site, measure and value. This module writes the sections
that any job can have; after each, the job's workload may add lines of its own.
"""

import io
from collections.abc import Iterable, Iterator, Sequence

from fedjob_operator._report.csv_lines import HEADER, Line, cell_lines, field_lines, measure_lines, text_line
from fedjob_operator._report.document import Report, Row, SiteBaseline
from fedjob_operator._report.workload import CsvSection, author_of
from fedjob_protocol._storage.csv_output import write_rows
from fedjob_protocol.algorithms import Curve, Table, Text


def as_csv(report: Report) -> str:
    """Format a report. `write_rows` adds an apostrophe where a spreadsheet program could read text as a formula."""
    common: dict[CsvSection, Iterable[Line]] = {
        "results": _algorithm_results(report),
        "coefficients": _coefficients(report),
        "metrics": _metrics(report),
        "tables": _tables(report),
        "history": _history(report),
        "localBaseline": _local_baseline(report),
        "privacy": _privacy(report),
        "curves": _curves(report),
        "texts": _texts(report),
    }
    workload = author_of(report)
    workload_lines = workload.csv_lines(report)
    lines: list[Line] = [HEADER]
    for section, common_lines in common.items():
        lines += common_lines
        lines += workload_lines.get(section, ())
    text = io.StringIO()
    write_rows(lines, text, quotes_text=True)
    return text.getvalue()


def _algorithm_results(report: Report) -> Iterator[Line]:
    """Yield the algorithm's results. The level is the number of a row or a point, from 1."""
    for result in report.results or ():
        if isinstance(result, Table):
            for number, row in enumerate(result.rows, 1):
                for column, cell in zip(result.columns, row, strict=True):
                    value = "" if cell is None else cell
                    yield from measure_lines({column: value}, "results", result.title, level=str(number))
        elif isinstance(result, Curve):
            points = [(name, x, y) for name, line in result.lines.items() for x, y in line]
            for number, (name, x, y) in enumerate(points, 1):
                yield from measure_lines({"line": name, "x": x, "y": y}, "results", result.title, level=str(number))
        elif isinstance(result, Text):
            yield text_line(result.text, "results", result.title)


def _coefficients(report: Report) -> Iterator[Line]:
    for coefficient in report.coefficients:
        yield from field_lines(coefficient, "coefficients", coefficient.term)


def _metrics(report: Report) -> Iterator[Line]:
    metrics = report.metrics
    yield from measure_lines(metrics.overall, "metrics", metrics.measured_on)
    for site, values in metrics.sites.items():
        yield from measure_lines(values, "metrics", metrics.measured_on, site=site)
    yield from measure_lines(_ends("auc", metrics.auc_interval), "metrics", metrics.measured_on)


def _ends(measure: str, interval: tuple[float, float] | None) -> dict[str, float]:
    if interval is None:
        return {}
    low, high = interval
    return {f"{measure}Low": low, f"{measure}High": high}


def _tables(report: Report) -> Iterator[Line]:
    if report.project:
        yield from field_lines(report.project, "project", report.project.name)
    for variable in report.table1:
        if variable.numbers:
            yield from _row(variable.numbers, "table1", variable.name)
        for level in variable.levels:
            yield from _row(level, "table1", variable.name, level.name)
        yield from _row(variable.missing, "missing", variable.name)
    for row in report.rows:
        yield from _row(row, "rows", row.name)


def _row(row: Row, section: str, name: str, level: str = "") -> Iterator[Line]:
    return cell_lines(row.sites, row.overall, section, name, level)


def _history(report: Report) -> Iterator[Line]:
    for entry in report.history or ():
        yield from measure_lines(entry.metrics, "history", str(entry.round))
    for entry in report.training_history or ():
        yield from measure_lines(entry.metrics, "trainingHistory", str(entry.round))
    yield from measure_lines(report.settings or {}, "settings", report.job)


def _local_baseline(report: Report) -> Iterator[Line]:
    """Yield the comparison of the federated model with the one that each site has trained alone."""
    baseline = report.local_baseline
    if baseline is None:
        return
    for text in (baseline.summary, *baseline.caveats):
        yield text_line(text, "localBaseline", name="")
    for site in baseline.sites:
        for line in field_lines(site, "localBaseline", name="", site=site.site):
            *_, measure, _ = line
            if measure != "site":  # the site has its own column
                yield line
        for name, figure in site.metrics.items():
            yield from field_lines(figure, "localBaseline", name, site=site.site)
            ends = _ends("federated", figure.federated_interval)
            ends |= _ends("alone", figure.alone_interval)
            ends |= _ends("difference", figure.difference_interval)
            yield from measure_lines(ends, "localBaseline", name, site=site.site)
        for model in ("federated", "alone"):
            yield from _compared_model(site, model, baseline.classes)


def _compared_model(site: SiteBaseline, model: str, classes: Sequence[str]) -> Iterator[Line]:
    """Yield the curves and the confusion matrix of a site's ``federated`` or ``alone`` model."""
    for entry in site.history:
        value = {model: getattr(entry, model)}
        yield from measure_lines(value, "localBaselineHistory", site.metric or "", str(entry.round), site=site.site)
    roc = getattr(site.roc, model) if site.roc else ()
    for number, (false_positive_rate, sensitivity) in enumerate(roc, 1):
        rates = {"specificity": round(1 - false_positive_rate, 3), "sensitivity": sensitivity}
        yield from measure_lines(rates, "localBaselineRoc", name=model, level=str(number), site=site.site)
    confusion = getattr(site.confusion, model) if site.confusion else ()
    for actual, row in zip(classes, confusion, strict=False):
        for predicted, count in zip(classes, row, strict=False):
            value = {model: "" if count is None else count}
            yield from measure_lines(value, "localBaselineConfusion", name=actual, level=predicted, site=site.site)


def _privacy(report: Report) -> Iterator[Line]:
    settings = report.privacy or {}
    in_use = {name: value for name, value in settings.items() if value is not None}
    return measure_lines(in_use, "privacy", report.job)


def _curves(report: Report) -> Iterator[Line]:
    for number, point in enumerate(report.roc, 1):
        yield from measure_lines(point.model_dump(), "roc", str(number))
    for number, group in enumerate(report.calibration, 1):
        yield from measure_lines(group.model_dump(), "calibration", str(number))


def _texts(report: Report) -> Iterator[Line]:
    for warning in report.warnings:
        yield text_line(warning, "warnings", report.job)
    for note in (*(report.omissions or ()), *report.notes):
        yield text_line(note, "notes", report.job)
    yield text_line(report.methods, "methods", report.job)
    yield text_line(report.digest, "digest", report.job)
