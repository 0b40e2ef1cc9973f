"""Draw the kinds of figure that reports share: forest plots, ROC and calibration curves, and line charts.

The markup is in the macros of ``templates/figures.svg``; this module chooses their data and axes. Each figure is a
whole SVG file without style sheets, which drawing programs read differently. Workloads use it for their figures, too.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from fedjob_operator._report.axes import axis_for, round_scale, scale_of
from fedjob_operator._report.document import Coefficient, Report, RoundMetrics
from fedjob_operator._report.numerals import METRIC_TITLES
from fedjob_operator._report.templating import templates
from fedjob_protocol.algorithms import Curve

if TYPE_CHECKING:
    from jinja2 import Template

Figure: TypeAlias = tuple[str, str]
"""The name of a figure, and its SVG."""
MAX_CURVES: Final = 7
"""The most metrics that are drawn by round."""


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
    if len(report.training_history or ()) > 1:
        yield "rounds-training-loss", _by_round(report, "Training loss", "loss", report.training_history or ())
    for metric, name in curve_names(report).items():
        yield name, _by_round(report, METRIC_TITLES.get(metric, metric), metric, report.history or ())


def curve_names(report: Report) -> dict[str, str]:
    """Return the name of the figure of each metric that gets a curve. It names a file, so it has no text of a user."""
    rounds = Counter(metric for entry in report.history or () for metric in entry.metrics)
    known_first = dict.fromkeys([*METRIC_TITLES, *sorted(rounds)])
    metrics = [metric for metric in known_first if rounds[metric] > 1][:MAX_CURVES]
    return {
        metric: f"rounds-{metric if metric in METRIC_TITLES else number}" for number, metric in enumerate(metrics, 1)
    }


def _by_round(report: Report, label: str, metric: str, history: Sequence[RoundMetrics]) -> str:
    points = [(entry.round, entry.metrics[metric]) for entry in history if metric in entry.metrics]
    curve = Curve(title=f"{label} by round", x_label="Round", y_label=label, lines={"All sites": points})
    return str(macros(report).small_curve(curve, round_scale(curve), scale_of(curve, coordinate=1)))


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
            yield f"alone-rounds-{number}", draw.small_curve(curve, round_scale(curve), y_scale)
        if site.roc:
            yield f"alone-roc-{number}", draw.alone_roc(site.roc)


def algorithm_figures(report: Report) -> Iterator[Figure]:
    """Yield the curves that the job's algorithm has reported."""
    for number, result in enumerate(report.results or (), 1):
        if isinstance(result, Curve):
            x_scale = scale_of(result, coordinate=0)
            y_scale = scale_of(result, coordinate=1)
            yield f"result-{number}", macros(report).curve(result, x_scale, y_scale)
