"""Markdown helpers for generated pages."""

from collections.abc import Iterable, Sequence
from typing import Final

NOTICE: Final = "<!-- Generated from the code by `make generate`: change the code, not this file. -->"
"""First line of every generated page."""


def page(title: str, *blocks: str) -> str:
    """Render a whole page: notice, title, and blocks with an empty line between them."""
    return "\n\n".join([NOTICE, f"# {title}", *blocks]) + "\n"


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Render a table. Cells may contain Markdown; line breaks and pipes are escaped."""
    lines = [_row(header), _row(["---"] * len(header)), *(_row(row) for row in rows)]
    return "\n".join(lines)


def fence(language: str, text: str) -> str:
    """Render a fenced code block."""
    return f"```{language}\n{text.rstrip()}\n```"


def code(text: str) -> str:
    """Render inline code."""
    return f"`{text}`"


def codes(names: Iterable[str]) -> str:
    """Render names as inline code, with commas between them."""
    return ", ".join(map(code, names))


def anchor(heading: str) -> str:
    """Return the anchor that GitHub and the site make of a heading."""
    dashed = heading.lower().replace(" ", "-")
    return "".join(character for character in dashed if character.isalnum() or character in "-_")


def _row(cells: Sequence[str]) -> str:
    return "| " + " | ".join(_cell(cell) for cell in cells) + " |"


def _cell(text: str) -> str:
    return " ".join(text.split()).replace("|", "\\|")
