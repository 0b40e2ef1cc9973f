"""Format a report as one HTML file, without scripts or links to other files.

The template is ``templates/report.html``, or a workload's extension of it. This module gives it the report, the
figures, and a few helpers. `fedjob report`, notebooks and the sites of a federation all get this page.
"""

import math
import re
from base64 import b64encode
from itertools import count
from typing import Final

from fedjob_operator._report.document import Metrics, Report, Row
from fedjob_operator._report.drawing import curve_names
from fedjob_operator._report.figures import figures
from fedjob_operator._report.numerals import METRIC_TITLES, number_text
from fedjob_operator._report.workload import author_of

POLICY: Final = "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'"
"""The content security policy of the file."""
SITES_ACROSS: Final = 5
"""The number of sites that fit across a printed page. With more, a table shows their range, and folds them away."""
LEAST_SCALE: Final = 0.85
"""A narrow screen shrinks a figure this far, which leaves its text 10 pixels high. Beyond that, the figure scrolls."""


def as_html(report: Report) -> str:
    """Return the web page of a report."""
    workload = author_of(report)
    page = workload.page(report)
    return page.template.render(
        {"report": report, **page.values},
        policy=POLICY,
        next_table=count(1).__next__,  # each call gives the number of the next caption
        next_figure=count(1).__next__,
        across=SITES_ACROSS,
        span=_range_of_sites,
        data_url=_data_url,
        least_width=_least_width,
        figures=figures(report),
        curve_names=curve_names(report),
        metric_titles=METRIC_TITLES,
        metrics=_metric_columns(report.metrics),
    )


def _metric_columns(metrics: Metrics) -> dict[str, str]:
    """Return the title of each metric that is shown anywhere: the well-known ones first, then the others by name."""
    shown = set(metrics.overall).union(*metrics.sites.values())
    return {name: METRIC_TITLES.get(name, name) for name in (*METRIC_TITLES, *sorted(shown)) if name in shown}


def _least_width(svg: str) -> int:
    width = re.match(r'<svg[^>]* width="(\d+)', svg)
    return math.ceil(LEAST_SCALE * int(width[1])) if width else 0


def _data_url(svg: str) -> str:
    return f"data:image/svg+xml;base64,{b64encode(svg.encode()).decode()}"


def _range_of_sites(row: Row) -> str:
    """Format the range of the sites' means or percentages that are shown, as in "12.0 to 31.5 % (7 sites)"."""
    values = [cell.mean for cell in row.sites.values() if cell.mean is not None]
    decimals = row.decimals
    unit = ""
    if not values:  # a row of counts
        values = [cell.percent for cell in row.sites.values() if cell.percent is not None]
        decimals = 1
        unit = " %"
    if len(values) < 2:
        return "\N{EN DASH}"
    low = number_text(min(values), decimals)
    high = number_text(max(values), decimals)
    text = f"{low}{unit}" if low == high else f"{low} to {high}{unit}"
    if len(values) < len(row.sites):
        text += f" ({len(values)} sites)"
    return text
