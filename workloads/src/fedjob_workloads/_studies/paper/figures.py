"""Draw the figures of a study's report: the flow of rows, the Kaplan-Meier curves, and the forest plots.

`flowchart` lays out the first for ``templates/study.svg``, and `plots` draws the curves. The report already lacks its
small counts.
"""

from collections.abc import Iterator, Sequence

from fedjob_operator._report.document import Coefficient, GroupSurvival, Report
from fedjob_operator._report.drawing import Figure, forest_figures, forest_plot, macros
from fedjob_operator._report.numerals import p_clause
from fedjob_operator._report.templating import templates
from fedjob_workloads._studies.paper.chapters import chapters
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Chart, ChartPoint, step_series
from fedjob_workloads._studies.paper.flowchart import flowchart
from fedjob_workloads._studies.paper.plots import exhibit_figures
from fedjob_workloads._tables.formula.tree import SITE


def study_figures(report: Paper) -> Iterator[Figure]:
    """Yield each figure with its name. In a plan, the overview stands for the forest plots of further models."""
    if report.flow:
        draw = macros(report, templates(__package__).get_template("study.svg"))
        yield "flow", draw.flow(flowchart(report, report.flow))
    effects_of_interest = [term for term in report.terms if not _is_adjustment(term)]
    yield from _model_figures(report, effects_of_interest or report.terms)
    for chapter in chapters(report):
        for name, svg in _model_figures(chapter.paper, terms=()):
            yield f"{chapter.prefix}{name}", svg


def _model_figures(report: Paper, terms: Sequence[Coefficient]) -> Iterator[Figure]:
    curves = [curve for curve in report.survival if curve.points or curve.at_risk]
    if curves:
        log_rank = f"Log-rank {p_clause(report.log_rank.p)}" if report.log_rank else ""
        yield from exhibit_figures(report, [_kaplan_meier(report, curves)], inset=log_rank)
    yield from forest_figures(report, terms)
    yield from _effects_by_site(report)
    yield from exhibit_figures(report, report.exhibits_at(*Place))


def _is_adjustment(term: Coefficient) -> bool:
    """Return whether a term is a site or a function of a spline. These would crowd out the others in a plot."""
    variables = str(term.column).split(":")  # an interaction has several
    return term.is_spline or SITE in variables


def _effects_by_site(report: Report) -> Iterator[Figure]:
    for number, effects in enumerate(report.site_effects or (), 1):
        sites = [(name, effect) for name, effect in effects.sites.items() if effect.estimate is not None]
        pooled = {"Common effect": effects.common, "Random effects": effects.random}
        means = [(name, effect) for name, effect in pooled.items() if effect]
        if sites:
            yield f"sites-{number}", forest_plot(report, "Site", sites + means, means=len(means))


def _kaplan_meier(report: Paper, curves: Sequence[GroupSurvival]) -> Chart:
    ticks = tuple(at_risk.time for at_risk in curves[0].at_risk)  # all curves have the same
    has_bands = len(curves) <= 4 and not report.lacks_survival_errors
    start = min([0.0, *ticks, *(point.time for curve in curves for point in curve.points)])
    series = []
    for curve in curves:
        points = [ChartPoint(x=start, y=1, low=1, high=1)]
        points += [ChartPoint(x=point.time, y=point.survival, low=point.low, high=point.high) for point in curve.points]
        if not has_bands:
            points = [ChartPoint(x=point.x, y=point.y) for point in points]
        series.append(step_series(report.arm(curve.group), points, ticks, [each.count for each in curve.at_risk]))
    return Chart(
        name="survival",
        caption="Kaplan-Meier curves",
        x_label=report.time_axis or report.time,
        y_label="Probability of no event",
        series=tuple(series),
        x_ticks=ticks,
        y_ticks=(0, 0.2, 0.4, 0.6, 0.8, 1),
    )
