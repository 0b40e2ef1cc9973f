"""Build the HTML with which a notebook shows runs, models and records, in their ``_repr_html_`` methods.

All text is escaped, and marked so that the notebook does not take dollar signs in it for mathematics.
"""

import html
import importlib
import math
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from fedjob._local.folder import RunFolder
from fedjob._results.description import describe_source, facts
from fedjob._results.progress import rounded
from fedjob._results.source import Source
from fedjob_operator._api.resolve import planned_rounds
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.conditions import TERMINAL
from fedjob_operator._validation.rules import local_notes
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol.wire import printable

MAX_ROWS: Final = 40
MAX_CURVES: Final = 6
MAX_POINTS: Final = 300
_TEXT_ATTRIBUTES: Final = 'class="tex2jax_ignore mathjax_ignore" style="text-align:left"'


def running_cell() -> int | None:
    """Return the number of the running cell; ``None`` outside a notebook."""
    ipython = sys.modules.get("IPython")
    shell = ipython.get_ipython() if ipython else None
    if not shell or not getattr(shell, "kernel", None):
        return None
    return int(shell.execution_count)


def live_output() -> Callable[[str], None] | None:
    """Return a function that replaces one output of the running cell; ``None`` outside a notebook."""
    if running_cell() is None:
        return None
    display = importlib.import_module("IPython.display").display
    handle = display({"text/html": ""}, raw=True, display_id=True)
    return lambda text: handle.update({"text/html": text}, raw=True)


def cell_text(value: object) -> str:
    """Format a value for a table, with long lists and digests shortened."""
    if isinstance(value, list) and value and all(isinstance(item, str) for item in value):
        return printable(shortened(value, MAX_ROWS // 4))
    if isinstance(value, str) and value.startswith("sha256:"):
        return f"{value[:19]}…"
    if isinstance(value, float):
        return f"{value:.5g}"
    return "" if value is None else printable(str(value))


def shortened_rows(rows: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Return all rows, or the first and last of many."""
    if len(rows) <= MAX_ROWS:
        return list(rows)
    return [*rows[: MAX_ROWS // 4], dict.fromkeys(rows[0], "…"), *rows[-MAX_ROWS // 4 :]]


def table(columns: Sequence[str], rows: Sequence[Mapping[str, Any]]) -> str:
    """Return a table."""

    def cell(tag: str, column: str, value: object) -> str:
        is_number = isinstance(rows[-1].get(column), int | float)
        return f"<{tag} {'' if is_number else _TEXT_ATTRIBUTES}>{html.escape(cell_text(value))}</{tag}>"

    head = "".join(cell("th", name, name) for name in columns)
    body = ("".join(cell("td", name, row.get(name)) for name in columns) for row in shortened_rows(rows))
    is_empty_or_shortened = not 0 < len(rows) <= MAX_ROWS
    count = f"<p>{len(rows)} records</p>" if is_empty_or_shortened else ""
    return f"<table><thead><tr>{head}</tr></thead><tbody><tr>{'</tr><tr>'.join(body)}</tr></tbody></table>{count}"


def heading(text: str) -> str:
    """Return a bold line."""
    return f"<p {_TEXT_ATTRIBUTES}><b>{html.escape(text)}</b></p>"


def bullets(lines: Sequence[str]) -> str:
    """Return a list."""
    return f"<ul {_TEXT_ATTRIBUTES}>{''.join(f'<li>{html.escape(line)}</li>' for line in lines)}</ul>" if lines else ""


def folded(title: str, text: str) -> str:
    """Return text that a click on its title shows."""
    return f"<details><summary>{html.escape(title)}</summary><pre>{html.escape(text)}</pre></details>"


def framed(page: str) -> str:
    """Return a whole page in a frame, so that its styles do not reach the notebook."""
    style = "width:100%;height:42em;border:0"
    return f'<iframe title="Report" sandbox="allow-downloads" srcdoc="{html.escape(page)}" style="{style}"></iframe>'


def run_view(source: Source, job: FederatedJob, curves: Mapping[str, Mapping[int, float]]) -> str:
    """Return the state of a job, with a curve for each metric."""
    description = describe_source(source, job)
    hidden = {"job", "next"} if job.status.phase is Phase.COMPLETE else {"job"}
    lines = [(name, value) for name, value in facts(job, description) if value and name not in hidden]
    if isinstance(source, RunFolder):
        # The stored job has all defaults written out, but only the user's own settings deserve a note.
        written = job.model_dump(mode="json", by_alias=True, exclude={"status"}, exclude_defaults=True)
        lines += [("note", str(note)) for note in local_notes(FederatedJob.from_document(written))]
    rows = "".join(f"<tr><th>{name}</th><td {_TEXT_ATTRIBUTES}>{html.escape(value)}</td></tr>" for name, value in lines)
    last_round = planned_rounds(job.spec)
    if last_round is None or job.status.phase in TERMINAL:
        last_round = job.status.rounds.committed
    charts = "".join(_chart(name, curves[name], last_round) for name in sorted(curves)[:MAX_CURVES])
    return f"{heading(f'Run {job.metadata.name}: {source.target}')}<table>{rows}</table><div>{charts}</div>"


def _chart(name: str, values: Mapping[int, float], last_round: int) -> str:
    """Return a small SVG curve of a metric by round. The plot is 214 by 100 pixels, with its origin at (56, 130)."""
    stride = math.ceil(len(values) / MAX_POINTS)
    points = sorted(values.items())[::-stride]  # backwards, so that the newest is among them
    low = min(values.values())
    high = max(values.values())
    places = []
    for number, value in points:
        height = (value - low) / (high - low) if high > low else 0.5
        x = 56 + 214 * (number - 1) / max(last_round - 1, 1)
        places.append((x, 130 - 100 * height))
    _, newest_value = points[0]
    newest_x, newest_y = places[0]
    title = html.escape(f"{printable(name)} {rounded(newest_value)}")
    return (
        f'<svg width="290" height="160" role="img" aria-label="{title}" fill="currentColor" font-size="11">'
        f'<text x="56" y="16" font-size="13">{title}</text>'
        '<path d="M52 26V134H274" fill="none" stroke="currentColor" opacity=".35"/>'
        f'<g text-anchor="end"><text x="48" y="34">{high:.4g}</text><text x="48" y="134">{low:.4g}</text>'
        f'<text x="274" y="149">round {last_round}</text></g><text x="53" y="149">1</text>'
        f'<polyline points="{" ".join(f"{x:.1f},{y:.1f}" for x, y in places)}" fill="none" stroke="#2f80d0" '
        f'stroke-width="2"/><circle cx="{newest_x:.1f}" cy="{newest_y:.1f}" r="3" fill="#2f80d0"/></svg>'
    )
