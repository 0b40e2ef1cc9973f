"""Draw the kinds of figure that reports share: forest plots, ROC and calibration curves, and line charts.

The markup is in the macros of ``templates/figures.svg``; this module chooses their data and axes. Each figure is a
whole SVG file without style sheets, which drawing programs read differently. Workloads use it for their figures, too.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, TypeAlias

from fedjob_operator._report.axes import axis_for, round_scale, scale_of
from fedjob_operator._report.document import Coefficient, Report
from fedjob_operator._report.numerals import METRIC_TITLES
from fedjob_operator._report.templating import templates
from fedjob_protocol.algorithms import Curve

if TYPE_CHECKING:
    from jinja2 import Template

Figure: TypeAlias = tuple[str, str]
"""The name of a figure, and its SVG."""


def macros(report: Report, template: "Template | None" = None) -> Any:
    """Return an object whose methods are the macros of a template, by default those of the common figures."""
    if template is None:
        template = templates().get_template("figures.svg")
    return template.make_module({"report": report})


def forest_plot(report: Report, heading: str, lines: Sequence[tuple[str, Coefficient]], means: int = 0) -> str:
    """Draw labelled estimates with their intervals. The last ``means`` lines are pooled ones, drawn as diamonds."""
    axis = axis_for([coefficient for _, coefficient in lines], is_ratio=bool(report.ratio))
    return str(macros(report).forest(heading, lines, axis, means))


def round_chart(report: Report, curve: Curve, named_lines: int | None = None) -> str:
    """Draw a line chart by round. Its legend has only the first ``named_lines``, or by default all."""
    y_scale = scale_of(curve, coordinate=1)
    return str(macros(report).curve(curve, round_scale(curve), y_scale, named=named_lines))


def forest_figures(report: Report, terms: Sequence[Coefficient]) -> Iterator[Figure]:
    """Yield the forest plot of a regression's terms, if any has an estimate."""
    if any(term.estimate is not None for term in terms):
        lines = [(report.term_title(term), term) for term in terms]
        yield "forest", forest_plot(report, "Term", lines)


def performance_figures(report: Report) -> Iterator[Figure]:
    """Yield the ROC and calibration curves and the metrics by round, as far as the report has them."""
    if report.roc:
        draw = macros(report)
        yield "roc", draw.roc()
        yield "calibration", draw.calibration()
    history = report.history or ()
    for name in ("accuracy", "loss"):
        points = [(entry.round, entry.metrics[name]) for entry in history if name in entry.metrics]
        if len(points) > 1:
            label = name.capitalize()
            curve = Curve(title=f"{label} by round", x_label="Round", y_label=label, lines={"All sites": points})
            yield f"rounds-{name}", round_chart(report, curve)


def local_baseline_figures(report: Report) -> Iterator[Figure]:
    """Yield the curves that compare the federated model with the one that each site has trained alone."""
    if report.local_baseline is None:
        return
    draw = macros(report)
    for number, site in enumerate(report.local_baseline.sites, 1):
        if len(site.history) > 1 and site.metric:
            label = METRIC_TITLES.get(site.metric, site.metric)
            lines = {
                "Federated": [(entry.round, entry.federated) for entry in site.history],
                "Alone": [(entry.round, entry.alone) for entry in site.history],
            }
            curve = Curve(title=f"{label} by round", x_label="Round", y_label=label, lines=lines)
            y_scale = scale_of(curve, coordinate=1)
            yield f"alone-rounds-{number}", draw.alone_rounds(curve, round_scale(curve), y_scale)
        if site.roc:
            yield f"alone-roc-{number}", draw.alone_roc(site.roc)


def algorithm_figures(report: Report) -> Iterator[Figure]:
    """Yield the curves that the job's algorithm has reported."""
    for number, result in enumerate(report.results or (), 1):
        if isinstance(result, Curve):
            x_scale = scale_of(result, coordinate=0)
            y_scale = scale_of(result, coordinate=1)
            yield f"result-{number}", macros(report).curve(result, x_scale, y_scale)
