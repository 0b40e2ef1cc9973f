"""A report as one HTML file, without scripts or links to other files."""

import math
from itertools import count
from typing import Final

from jinja2 import Environment, PackageLoader, StrictUndefined

from fedjob._results.privacy import epsilon_text
from fedjob._results.report.document import Coefficient, Report
from fedjob._results.report.forest import WIDTH, axis_for
from fedjob._results.report.results import cell_text, scale_of

POLICY: Final = "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'"
"""Content security policy of the file."""
SITES_ACROSS: Final = 5
"""Sites that fit on a printed page; a table with more is continued below."""
_METRICS: Final = {
    "auc": "AUC",
    "concordance": "Concordance",
    "r2": "R²",
    "rmse": "RMSE",
    "accuracy": "Accuracy",
    "sensitivity": "Sensitivity",
    "specificity": "Specificity",
    "loss": "Loss",
}


def as_html(report: Report) -> str:
    """Format a report."""
    templates = Environment(
        loader=PackageLoader(__package__, "."),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    templates.filters |= {
        "effect": _effect,
        "epsilon": epsilon_text,
        "number": _number,
        "cell": cell_text,
        "scale": scale_of,
    }
    shown = {name for metrics in (report.metrics.overall, *report.metrics.sites.values()) for name in metrics}
    return templates.get_template("report.html").render(
        report=report,
        policy=POLICY,
        next_table=count(1).__next__,
        next_figure=count(1).__next__,
        across=SITES_ACROSS,
        width=WIDTH,
        axis=axis_for(report.coefficients, is_ratio=report.ratio is not None),
        metrics={name: _METRICS.get(name, name) for name in (*_METRICS, *sorted(shown)) if name in shown},
    )


def _number(value: float, decimals: int) -> str:
    is_plain = value == 0 or 10.0**-decimals <= abs(value) < 1e9
    return (f"{value:,.{decimals}f}" if is_plain else f"{value:.2g}").replace("-", "\N{MINUS SIGN}").replace("inf", "∞")


def _effect(item: Coefficient, ratio: str | None) -> str:
    """Format an estimate and its interval, with enough decimals to tell them apart."""
    values = [value for value in (item.estimate, item.low, item.high) if value is not None]
    if ratio:
        values = [math.exp(value) if value < 700 else math.inf for value in values]
    span = values[2] - values[1] if len(values) > 1 else min(abs(item.estimate), abs(values[0]))
    needed = 1 - math.floor(math.log10(span)) if 0 < span < math.inf else 0
    estimate, *interval = (_number(value, min(max(needed, 2), 7)) for value in values)
    return f"{estimate} ({' to '.join(interval)})" if interval else estimate
