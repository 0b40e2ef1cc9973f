"""A report as one HTML file, without scripts or links to other files."""

from base64 import b64encode
from itertools import count
from typing import Final

from fedjob_operator._report.document import Report, Row
from fedjob_operator._report.figures import MAX_BARS, figures
from fedjob_operator._report.numerals import METRIC_TITLES, number_text
from fedjob_operator._report.templating import templates

POLICY: Final = "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'"
"""Content security policy of the file."""
SITES_ACROSS: Final = 5
"""Sites that fit on a printed page. Of more, it has the range, and their tables are folded away."""


def as_html(report: Report) -> str:
    """Format a report."""
    shown = {name for metrics in (report.metrics.overall, *report.metrics.sites.values()) for name in metrics}
    return (
        templates()
        .get_template("report.html")
        .render(
            report=report,
            policy=POLICY,
            next_table=count(1).__next__,
            next_figure=count(1).__next__,
            across=SITES_ACROSS,
            bars=MAX_BARS,
            span=_span,
            data_url=_data_url,
            figures=figures(report),
            metric_titles=METRIC_TITLES,
            crude={item.term: item for item in report.crude or ()},
            metrics={name: METRIC_TITLES.get(name, name) for name in (*METRIC_TITLES, *sorted(shown)) if name in shown},
        )
    )


def _data_url(svg: str) -> str:
    return f"data:image/svg+xml;base64,{b64encode(svg.encode()).decode()}"


def _span(row: Row) -> str:
    """Format the range of the sites' means or percentages that are shown."""
    means = [cell.mean for cell in row.sites.values() if cell.mean is not None]
    values = means or [cell.percent for cell in row.sites.values() if cell.percent is not None]
    if len(values) < 2:
        return "\N{EN DASH}"
    span = " to ".join(dict.fromkeys(number_text(end(values), row.decimals if means else 1) for end in (min, max)))
    return span + " %" * (not means) + f" ({len(values)} sites)" * (len(values) < len(row.sites))
