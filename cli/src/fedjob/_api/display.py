"""Build the HTML with which a notebook shows jobs, models and records, in their ``_repr_html_`` methods.

All text is escaped, and marked so that the notebook does not take dollar signs in it for mathematics.
"""

import html
import importlib
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol.wire import printable

MAX_ROWS: Final = 40
TEXT_ATTRIBUTES: Final = 'class="tex2jax_ignore mathjax_ignore" style="text-align:left"'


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
        return f"<{tag} {'' if is_number else TEXT_ATTRIBUTES}>{html.escape(cell_text(value))}</{tag}>"

    head = "".join(cell("th", name, name) for name in columns)
    body = ("".join(cell("td", name, row.get(name)) for name in columns) for row in shortened_rows(rows))
    is_empty_or_shortened = not 0 < len(rows) <= MAX_ROWS
    count = f"<p>{len(rows)} records</p>" if is_empty_or_shortened else ""
    return f"<table><thead><tr>{head}</tr></thead><tbody><tr>{'</tr><tr>'.join(body)}</tr></tbody></table>{count}"


def heading(text: str) -> str:
    """Return a bold line."""
    return f"<p {TEXT_ATTRIBUTES}><b>{html.escape(text)}</b></p>"


def bullets(lines: Sequence[str]) -> str:
    """Return a list."""
    return f"<ul {TEXT_ATTRIBUTES}>{''.join(f'<li>{html.escape(line)}</li>' for line in lines)}</ul>" if lines else ""


def folded(title: str, text: str) -> str:
    """Return text that a click on its title shows."""
    return f"<details><summary>{html.escape(title)}</summary><pre>{html.escape(text)}</pre></details>"


def framed(page: str) -> str:
    """Return a whole page in a frame, so that its styles do not reach the notebook."""
    style = "width:100%;height:42em;border:0"
    return f'<iframe title="Report" sandbox="allow-downloads" srcdoc="{html.escape(page)}" style="{style}"></iframe>'
