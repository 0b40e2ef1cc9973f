"""The lines that a study adds to `fedjob report -o csv`.

Each line has one figure, in the columns section, name, level, site, measure and value. In Table 1 by arm, whose
sections begin with ``baseline``, the arm stands in the place of the site.

`field_lines` gives a line for each figure of a record.
"""

from collections.abc import Iterable, Iterator
from itertools import chain

from fedjob_operator._report.csv_lines import Line, cell_lines, field_lines, measure_lines, text_line
from fedjob_operator._report.document import ArmRow, Report
from fedjob_operator._report.workload import CsvSection
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.passages import record_lines


def study_lines(report: Paper) -> dict[CsvSection, Iterable[Line]]:
    """Return a study's lines. Each key names the section of every job's file after which they are inserted."""
    analyses = (_model_and_flow, _table_by_arm, _tests, _site_effects, _survival, record_lines, _further_models)
    return {
        "coefficients": _further_estimates(report),
        "curves": chain.from_iterable(lines_of(report) for lines_of in analyses),
        "texts": _texts(report),
    }


def _further_models(plan: Paper) -> Iterator[Line]:
    """Yield the lines of a plan's further models, in sections such as ``models/women/coefficients``."""
    for name, model in (plan.models or {}).items():
        lines = [line for term in model.coefficients for line in field_lines(term, "coefficients", term.term)]
        lines += chain.from_iterable(study_lines(model).values())
        lines += [text_line(warning, "warnings", model.job) for warning in model.warnings]
        lines += [text_line(note, "notes", model.job) for note in model.notes]
        for line in lines:
            yield (f"models/{name}/{line[0]}", *line[1:])


def _texts(report: Paper) -> Iterator[Line]:
    for caveat in report.caveats:
        yield text_line(caveat, "caveats", report.job)
    if report.failure is not None:
        yield text_line(report.failure, "failure", report.job)
    if report.is_further:
        return
    for section, texts in (("derived", report.derived), ("labels", report.labels), ("units", report.units)):
        for name, text in (texts or {}).items():
            yield text_line(text, section, name)


def _further_estimates(report: Report) -> Iterator[Line]:
    for coefficient in report.crude or ():
        yield from field_lines(coefficient, "crude", coefficient.term)
    for threshold in report.thresholds or ():
        yield from field_lines(threshold, "thresholds", threshold.term)


def _model_and_flow(report: Report) -> Iterator[Line]:
    if report.model is None or report.flow is None:
        return
    yield from field_lines(report.model, "model", report.model.name)
    yield from field_lines(report.flow, "flow", report.job)
    for variable, rows in report.flow.missing.items():
        measures: dict[str, float] = {"isHidden": True} if rows is None else {"missing": rows}
        yield from measure_lines(measures, "flow", variable)


def _table_by_arm(report: Report) -> Iterator[Line]:
    table = report.baseline
    if table is None:
        return
    yield from _row(table.rows, "baselineRows", table.rows.name)
    if table.events:
        yield from _row(table.events, "baselineRows", table.events.name)
    for variable in table.variables:
        yield from field_lines(variable, "baseline", variable.name)
        if variable.numbers:
            yield from _row(variable.numbers, "baseline", variable.name)
        for level in variable.levels:
            yield from _row(level, "baseline", variable.name, level.name)
        yield from _row(variable.missing, "baselineMissing", variable.name)


def _row(row: ArmRow, section: str, name: str, level: str = "") -> Iterator[Line]:
    return cell_lines(row.groups, row.overall, section, name, level)


def _tests(report: Report) -> Iterator[Line]:
    for section, tests in report.all_tests.items():
        for test in tests:
            yield from field_lines(test, section, test.name)


def _site_effects(report: Report) -> Iterator[Line]:
    for effects in report.site_effects or ():
        yield from field_lines(effects, "siteEffects", effects.term)
        for site, effect in effects.sites.items():
            yield from field_lines(effect, "siteEffects", effects.term, site=site)
        for level, mean in (("common", effects.common), ("random", effects.random)):
            if mean:
                yield from field_lines(mean, "siteEffects", effects.term, level=level)


def _survival(report: Report) -> Iterator[Line]:
    for curve in report.survival:
        yield from field_lines(curve, "survival", curve.group)
        for number, point in enumerate(curve.points, 1):
            yield from field_lines(point, "survival", curve.group, level=str(number))
        for number, at_risk in enumerate(curve.at_risk, 1):
            yield from field_lines(at_risk, "atRisk", curve.group, level=str(number))
