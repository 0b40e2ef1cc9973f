"""A site's own comparison as one HTML file, without scripts or links to other files. Pure.

``fedjob-client compare`` writes it. It shows whether the federated model beats the one that the site has trained alone.
"""

from collections.abc import Iterator, Sequence
from html import escape
from typing import Final

from fedjob_agent._dialog.comparison import MODELS, Comparison, figure_tables

_HEAD: Final = (
    '<!doctype html><html lang="en"><meta charset="utf-8"><title>Did federating help?</title>'
    '<meta name="viewport" content="width=device-width, initial-scale=1">'
    "<style>body{font:15px/1.5 Helvetica,Arial,sans-serif;max-width:52em;margin:2em auto;padding:0 1em}"
    "p{overflow-wrap:anywhere}svg{max-width:100%}"
    "table{border-collapse:collapse;margin:1.5em 0}caption{text-align:left;font-weight:bold}"
    "th,td{padding:.2em 1em .2em 0;text-align:left;border-bottom:1px solid #ccd}</style>"
)
_STROKES: Final = ('stroke="#17497a"', 'stroke="#b4500f" stroke-dasharray="7 3"')
_SIDE: Final = 250
"""The width and height of a plot's area, in pixels."""


def as_html(comparison: Comparison) -> str:
    """Return the page. It has only ASCII, so that no shell's redirection garbles it."""
    return "\n".join(_parts(comparison)).encode("ascii", "xmlcharrefreplace").decode()


def _parts(comparison: Comparison) -> Iterator[str]:
    yield f"{_HEAD}<h1>Did federating help?</h1>"
    yield f"<p>Job {escape(comparison.job)}, at {escape(comparison.site)}: <b>{escape(comparison.summary)}</b></p>"
    if comparison.warning:
        yield f"<p><b>{escape(comparison.warning)}</b></p>"
    for title, (head, *rows) in figure_tables(comparison):
        lines = "".join([_row("th", head), *(_row("td", row) for row in rows)])
        yield f"<table><caption>{escape(title)}</caption>{lines}</table>"
    if len(comparison.history) > 1:
        curves = [[(point.round, getattr(point, model)) for point in comparison.history] for model in MODELS]
        yield "".join(_plot(curves, "Round", comparison.metric or ""))
    if comparison.roc and comparison.roc.federated:  # a training pod may send any curve
        yield "".join(_plot([comparison.roc.federated, comparison.roc.alone], "1 - specificity", "Sensitivity"))
    if comparison.metrics:
        yield from (f"<p>{escape(line)}</p>" for line in comparison.caveats)
    yield f"<p>Federated model: {escape(comparison.digest)}</p></html>"


def _row(tag: str, cells: Sequence[str]) -> str:
    return "<tr>" + "".join(f"<{tag}>{escape(cell)}</{tag}>" for cell in cells) + "</tr>"


def _plot(curves: Sequence[Sequence[tuple[float, float]]], x_label: str, y_label: str) -> Iterator[str]:
    """Draw a line for each model, between axes that span their points."""
    xs, ys = zip(*(point for curve in curves for point in curve), strict=True)
    left = min(xs)
    right = max(xs)
    low = min(ys)
    high = max(ys)
    yield f'<svg width="360" height="330" viewBox="-80 -40 360 330" role="img" aria-label="{escape(y_label)}" '
    yield f'font-size="12" text-anchor="middle"><path d="M0 0V{_SIDE}H{_SIDE}" fill="none" stroke="#16191d"/>'
    for offset, x, y in ((0, left, low), (_SIDE, right, high)):
        yield f'<text x="{offset}" y="{_SIDE + 16}">{x:g}</text>'
        yield f'<text x="-6" y="{_SIDE + 4 - offset}" text-anchor="end">{y:.4g}</text>'
    yield f'<text x="{_SIDE / 2}" y="{_SIDE + 30}">{escape(x_label)}</text>'
    yield f'<text transform="rotate(-90)" x="{-_SIDE / 2}" y="-30">{escape(y_label)}</text>'
    x_span = (right - left) or 1
    y_span = (high - low) or 1  # flat curves must not divide by zero
    for index, (model, stroke, curve) in enumerate(zip(MODELS, _STROKES, curves, strict=True)):
        legend_x = 120 * index
        shares = (((x - left) / x_span, (high - y) / y_span) for x, y in curve)  # SVG's y runs downwards
        points = " ".join(f"{_SIDE * x:.1f},{_SIDE * y:.1f}" for x, y in shares)
        yield f'<g fill="none" stroke-width="1.6" {stroke}><polyline points="{points}"/>'
        yield f'<path d="M{legend_x} -20h26"/></g><text x="{legend_x + 32}" y="-16" text-anchor="start">{model}</text>'
    yield "</svg>"
