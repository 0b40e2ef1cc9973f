"""Draw the figures of a study's report: the flow of rows, the Kaplan-Meier curves, and the forest plots.

The markup of the first two is in the macros of ``templates/study.svg``. This module computes their coordinates, in
pixels from the top left. The report already lacks its small counts.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final, Literal

from fedjob_operator._report.axes import Scale
from fedjob_operator._report.document import Coefficient, CurvePoint, GroupSurvival, Report
from fedjob_operator._report.drawing import Figure, forest_figures, forest_plot, macros
from fedjob_operator._report.templating import templates
from fedjob_workloads._studies.paper.chapters import chapters
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.flowchart import flowchart
from fedjob_workloads._studies.paper.plots import exhibit_figures
from fedjob_workloads._tables.formula.tree import SITE

_CURVE_WIDTH: Final = 500
_CURVE_HEIGHT: Final = 260


def study_figures(report: Paper) -> Iterator[Figure]:
    """Yield each figure with its name. In a plan, the overview stands for the forest plots of further models."""
    if report.flow:
        yield "flow", _macros(report).flow(flowchart(report, report.flow))
    effects_of_interest = [term for term in report.terms if not _is_adjustment(term)]
    yield from _model_figures(report, effects_of_interest or report.terms)
    for chapter in chapters(report):
        for name, svg in _model_figures(chapter.paper, terms=()):
            yield f"{chapter.prefix}{name}", svg


def _macros(report: Paper) -> Any:
    return macros(report, templates(__package__).get_template("study.svg"))


def _model_figures(report: Paper, terms: Sequence[Coefficient]) -> Iterator[Figure]:
    curves = [curve for curve in report.survival if curve.points or curve.at_risk]
    if curves:
        yield "survival", _kaplan_meier(curves, _macros(report))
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
        means = []
        if effects.common:
            means.append(("Common effect", effects.common))
        if effects.random:
            means.append(("Random effects", effects.random))
        if sites:
            yield f"sites-{number}", forest_plot(report, "Site", sites + means, means=len(means))


def _kaplan_meier(curves: Sequence[GroupSurvival], draw: Any) -> str:
    ticks = [at_risk.time for at_risk in curves[0].at_risk]  # all curves have the same
    event_times = [point.time for curve in curves for point in curve.points]
    times = [0.0, *ticks, *event_times]
    scale = Scale((min(times), max(times) or 1.0))
    shapes = []
    for curve in curves:
        points = _extended(curve)
        line = _corners(points, "survival", scale)
        # The outline of the confidence band runs out along its upper limit, and back along the lower.
        band = _corners(points, "high", scale) + _corners(points, "low", scale)[::-1]
        shapes.append((curve, " ".join(line), " ".join(band)))
    return str(draw.survival(shapes, scale, ticks, _CURVE_WIDTH, _CURVE_HEIGHT))


def _extended(curve: GroupSurvival) -> list[CurvePoint]:
    """Continue a curve horizontally to the last time at which some rows are known to be at risk."""
    last = curve.points[-1] if curve.points else CurvePoint(time=0, survival=1)
    times_at_risk = [at_risk.time for at_risk in curve.at_risk if at_risk.count]
    end = max([last.time, *times_at_risk])
    return [*curve.points, last.model_copy(update={"time": end})]


def _corners(points: Sequence[CurvePoint], field: Literal["survival", "low", "high"], scale: Scale) -> list[str]:
    """Return the distinct corners of a step function. Where a point has no interval, its estimate stands in."""
    corners = ["0,0"]  # the top left, where survival is 1
    y = 0.0
    for point in points:
        probability = getattr(point, field)
        if probability is None:
            probability = point.survival
        x = scale.at(point.time, _CURVE_WIDTH)
        corners.append(f"{x:g},{y:g}")
        y = round(_CURVE_HEIGHT * (1 - probability), 1)
        corners.append(f"{x:g},{y:g}")
    return list(dict.fromkeys(corners))
