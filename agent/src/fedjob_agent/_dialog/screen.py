"""A consent screen as data, which the site's commands print and its page shows.

Its texts may come from another organisation. Whoever shows them removes control characters, or escapes markup.
"""

import json
from collections.abc import Iterable
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Section:
    """A heading of ours, and the lines below it."""

    title: str
    lines: list[str]
    needs_attention: bool = False
    """True for an unusual section, which the summary tells the reader to check."""
    is_verbatim: bool = False
    """True if the lines are aligned, as code is."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Screen:
    """All that a person reads before deciding on a job or a project."""

    title: str
    facts: list[str]
    sections: list[Section]
    digest: str
    """The version that is described. An approval that names it covers no other."""
    can_approve: bool
    can_reject: bool
    obstacle: str | None
    """Why it cannot be approved."""
    next_steps: list[str]
    """The commands for a terminal."""
    summary: list[str] = field(default_factory=list)
    """Lines for those who read no further."""
    on_rejection: list[str] = field(default_factory=list)
    """The side effects of a rejection."""
    can_stand: bool = False
    """True for a job that can get a standing approval."""

    @property
    def parts(self) -> list[Section]:
        """All sections, as terminal and page show them."""
        return section("In short", self.summary) + self.sections

    def lines(self) -> list[str]:
        """Return the screen for a terminal."""
        lines = [self.title, *(f"  {fact}" for fact in self.facts)]
        lines += section_lines(self.parts[:1])
        if self.summary:
            lines += ["", *self.next_steps]
        lines += section_lines(self.parts[1:])
        closing = [f"It cannot be approved: {self.obstacle}"] if self.obstacle else []
        closing += self.next_steps + self.on_rejection
        return [*lines, "", *closing] if closing else lines


def section(title: str, lines: Iterable[str], *, needs_attention: bool = False) -> list[Section]:
    """Return one section, or none if it has no lines."""
    content = list(lines)
    return [Section(title, content, needs_attention)] if content else []


def section_lines(sections: Iterable[Section]) -> list[str]:
    """Return headings with indented lines, so that no foreign text can pass for a heading."""
    lines = []
    for part in sections:
        lines += ["", part.title, *(f"  {line}" for line in part.lines)]
    return lines


def literal(value: object) -> str:
    """Quote a value that comes from a job or a project, so that it cannot pass for our own words."""
    return "none" if value is None else json.dumps(value, ensure_ascii=False)
