"""A report as one HTML file, without scripts or links to other files."""

from itertools import count
from typing import Final

from jinja2 import Environment, PackageLoader, StrictUndefined

from fedjob._results.privacy import epsilon_text
from fedjob._results.report.document import Report
from fedjob._results.report.forest import WIDTH, axis_for
from fedjob._results.report.numerals import effect_text, number_text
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
        "effect": effect_text,
        "epsilon": epsilon_text,
        "number": number_text,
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
