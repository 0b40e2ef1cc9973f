"""The figures of a report. Each is a whole SVG file without style sheets, which drawing programs read differently."""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from fedjob_operator._report.document import Coefficient, CurvePoint, GroupSurvival, Report, Trees
from fedjob_operator._report.forest_plot import axis_for
from fedjob_operator._report.numerals import METRIC_TITLES
from fedjob_operator._report.results import Scale, scale_of
from fedjob_operator._report.templating import templates
from fedjob_protocol._formula.tree import SITE
from fedjob_protocol.algorithms import Curve
from fedjob_workloads._studies.paper.flowchart import flowchart

_PLOT: Final = (500, 260)
"""Width and height of the survival curves."""
MAX_BARS: Final = 20
"""Columns in the figure of their importance."""
_NOT_XML: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")


def figures(report: Report) -> dict[str, str]:
    """Return each figure by its name."""
    macros = templates().get_template("figures.svg").make_module({"report": report})
    return {name: _NOT_XML.sub("\ufffd", str(svg)).lstrip() for name, svg in _drawn(report, macros)}


def _drawn(report: Report, draw: Any) -> Iterator[tuple[str, str]]:
    def forest(heading: str, lines: Sequence[tuple[str, Coefficient]], means: int = 0) -> Any:
        return draw.forest(heading, lines, axis_for([item for _, item in lines], is_ratio=bool(report.ratio)), means)

    if report.flow:
        yield "flow", draw.flow(flowchart(report, report.flow))
    if curves := [curve for curve in report.survival if curve.points or curve.at_risk]:
        ticks = [each.time for each in curves[0].at_risk]
        times = [0.0, *ticks, *(point.time for curve in curves for point in curve.points)]
        scale = Scale((min(times), max(times) or 1.0))
        yield "survival", draw.survival([(each, *_paths(each, scale)) for each in curves], scale, ticks, *_PLOT)
    if terms := _plotted(report.coefficients):
        yield "forest", forest("Term", [(f"{item.column}, {item.contrast}", item) for item in terms])
    for number, each in enumerate(report.site_effects or (), 1):
        pairs = (("Common effect", each.common), ("Random effects", each.random))
        means = [(name, item) for name, item in pairs if item]
        if sites := [(name, item) for name, item in each.sites.items() if item.estimate is not None]:
            yield f"sites-{number}", forest("Site", [*sites, *means], len(means))
    if report.roc:
        yield from (("roc", draw.roc()), ("calibration", draw.calibration()))
    for name in ("accuracy", "loss"):
        if (
            len(points := [(each.round, each.metrics[name]) for each in report.history or () if name in each.metrics])
            > 1
        ):
            label = name.capitalize()
            line = Curve(title=f"{label} by round", x_label="Round", y_label=label, lines={"All sites": points})
            yield f"rounds-{name}", draw.curve(line, _whole(scale_of(line, 0)), scale_of(line, 1))
    yield from _of_trees(report.trees, draw) if report.trees else ()
    yield from _of_baseline(report, draw)
    for number, result in enumerate(report.results or (), 1):
        if isinstance(result, Curve):
            yield f"result-{number}", draw.curve(result, scale_of(result, 0), scale_of(result, 1))


def _of_trees(trees: Trees, draw: Any) -> Iterator[tuple[str, str]]:
    shown = trees.curve[-1].metrics if trees.curve else {}
    name = next((name for name in (trees.objective, "loss", *METRIC_TITLES) if name and name in shown), "")
    if len(points := [(each.rounds, each.metrics[name]) for each in trees.curve if name in each.metrics]) > 1:
        label = METRIC_TITLES.get(name, name)
        lines = {"All sites": points, "The model of this report": [at for at in points if at[0] == trees.rounds]}
        unit = "Trees" if trees.trees_per_round == 1 else "Trees for each class"
        curve = Curve(title=f"{label} by the number of trees", x_label=unit, y_label=label, lines=lines)
        yield "trees", draw.curve(curve, _whole(scale_of(curve, 0)), scale_of(curve, 1), named=1)
    if trees.used:
        yield "importance", draw.importance(trees.used[:MAX_BARS])


def _of_baseline(report: Report, draw: Any) -> Iterator[tuple[str, str]]:
    for number, site in enumerate(report.local_baseline.sites if report.local_baseline else (), 1):
        if len(site.history) > 1 and site.metric:
            label = METRIC_TITLES.get(site.metric, site.metric)
            lines = {
                "Federated": [(each.round, each.federated) for each in site.history],
                "Alone": [(each.round, each.alone) for each in site.history],
            }
            curve = Curve(title=f"{label} by round", x_label="Round", y_label=label, lines=lines)
            yield f"alone-rounds-{number}", draw.alone_rounds(curve, _whole(scale_of(curve, 0)), scale_of(curve, 1))
        if site.roc:
            yield f"alone-roc-{number}", draw.alone_roc(site.roc)


def _whole(scale: Scale) -> Scale:
    return Scale(tuple(round(tick) for tick in scale.ticks if abs(tick - round(tick)) < 1e-6))


def _plotted(coefficients: Sequence[Coefficient]) -> list[Coefficient]:
    """Leave out the sites and the functions of splines, which would crowd out the effects of interest."""
    terms = [item for item in coefficients if item.column is not None]
    chosen = [item for item in terms if SITE not in str(item.column).split(":") and not item.is_spline] or terms
    return chosen if any(item.estimate is not None for item in chosen) else []


def _paths(curve: GroupSurvival, scale: Scale) -> tuple[str, str]:
    """Return the corners of a step function, and of its band, up to the last time with rows known to be at risk."""
    last = curve.points[-1] if curve.points else CurvePoint(time=0, survival=1)
    end = max([last.time, *(each.time for each in curve.at_risk if each.count)])
    points = [*curve.points, last.model_copy(update={"time": end})]

    def corners(field: str) -> list[str]:
        found, y = ["0,0"], 0.0
        for point in points:
            x, value = scale.at(point.time, _PLOT[0]), getattr(point, field)
            found.append(f"{x:g},{y:g}")
            y = round(_PLOT[1] * (1 - (point.survival if value is None else value)), 1)
            found.append(f"{x:g},{y:g}")
        return [*dict.fromkeys(found)]

    return " ".join(corners("survival")), " ".join([*corners("high"), *corners("low")[::-1]])
