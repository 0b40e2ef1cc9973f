"""The main results of a report as plain text, for a terminal and for ``print``."""

from collections.abc import Sequence

from fedjob_operator._report.algorithm_results import indented, result_lines
from fedjob_operator._report.document import CRUDE_LEGEND, Report
from fedjob_operator._report.numerals import effect_text, p_text
from fedjob_operator._report.workload import author_of
from fedjob_protocol._storage.text_table import aligned
from fedjob_protocol.wire import printable


def as_plain_text(report: Report, further_notes: Sequence[str] = ()) -> str:
    """Return the title, the estimates, the metrics, and all notes and warnings."""
    lines = [report.title]
    if report.project:
        lines.append(f"project: {report.project.name}")
    flow = report.flow
    if flow and flow.analysed is not None:
        of_all = "" if flow.offered is None else f" of {flow.offered}"
        lines.append(f"{flow.analysed}{of_all} rows are analysed")
    lines += estimate_lines(report)
    lines += result_lines(report.results or ())
    lines += [f"{name}: {value:.4g}" for name, value in report.metrics.overall.items()]
    if report.settings:
        lines.append(f"settings: {'; '.join(f'{name} {value}' for name, value in report.settings.items())}")
    caveats = [caveat for caveat in report.caveats if CRUDE_LEGEND not in caveat]  # this text has no crude estimates
    lines += [f"note: {note}" for note in (*caveats, *report.notes, *further_notes)]
    lines += [f"warning: {warning}" for warning in report.warnings]
    return "\n".join(map(printable, lines))


def estimate_lines(report: Report) -> list[str]:
    """Return the table of a regression's estimates, and the main results of the job's workload."""
    return [*_coefficient_lines(report), *author_of(report).text_lines(report)]


def _coefficient_lines(report: Report) -> list[str]:
    if not report.coefficients:
        return []
    if report.terms:  # the coefficients without the intercept
        terms = report.listed_terms
        ratio = report.ratio  # the name of an exponentiated coefficient, such as odds ratio
    else:  # there is only the intercept, whose exponential is no ratio
        terms = list(report.coefficients)
        ratio = None
    header = ("term", f"{ratio or 'coefficient'} (95 % CI)", "p")
    rows = [(report.printed_term(term), effect_text(term, ratio), p_text(term.p)) for term in terms]
    table = [line.replace("\N{MINUS SIGN}", "-") for line in aligned([header, *rows], text_columns=1)]
    return list(indented(table))
