"""Add an example of ``--recode`` to the findings of ``fedjob init --table``.

The findings come from the survey. They name the field ``recode`` of a manifest, which the user does not have yet. The
kind of a finding is recognised by its wording.
"""

import re
import shlex
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from fedjob_workloads._tables.survey.warnings import CHECK_UNIT, CONFIRM, RECODE

_SUBJECT: Final = re.compile(r"""(?:(?P<sites>[^:'"]+): )?.*?(?:column|label) (['"])(?P<column>.+?)\2""")
"""Finds the sites, if any, and the column in a warning such as ``north, south: column 'crp' …``."""
_HINTS: Final = {
    CHECK_UNIT: ("with your factor for FACTOR", "factor: FACTOR", "SITE:"),
    "such as 9, 999": ("if the code is 999", "missing: [999]", ""),
    "such as 1900-01-01": ("with that date as the file writes it", 'missing: ["1900-01-01"]', ""),
    "verbatim: true": ("for different codes", "verbatim: true", ""),
    "label away": ("to keep it", "checked: true", ""),
    "under missing": ("with that value for VALUE", "missing: [VALUE]", "SITE:"),
    RECODE: ("with your values for OLD and NEW", "values: {OLD: NEW}", "SITE:"),
}
"""By some words of a finding: the advice, the rule, and its prefix if the finding names no sites. The first counts.

A finding has neither the suspicious value nor the right unit, so the rules have placeholders.
"""
_REPEAT: Final = (
    "note: after each correction, compare the tables again by repeating this command with --force; "
    "one mistake, such as a code of 999, can hide another, such as a wrong unit"
)


def with_recode_hints(lines: Sequence[str], sites: Collection[str]) -> Iterator[str]:
    """Yield the findings, with an example of the option after each that a rule would correct."""
    hints = [_hint(line, sites) for line in lines]
    yield from (line + hint for line, hint in zip(lines, hints, strict=True))
    if any(hints):
        yield _REPEAT


def _hint(line: str, known_sites: Collection[str]) -> str:
    kind, _, text = line.partition(": ")
    is_about_values = kind == "warning" or (kind == "error" and ("under valid" in text or CONFIRM in text))
    if not is_about_values or RECODE not in text or not (subject := _SUBJECT.match(text)):
        return ""
    advice, rule, default_prefix = next(hint for words, hint in _HINTS.items() if words in text)
    sites = (subject["sites"] or "").split(", ")
    prefixes = [f"{site}:" for site in sites] if all(site in known_sites for site in sites) else [default_prefix]
    options = (shlex.quote(f"{prefix}{subject['column']}={{{rule}}}") for prefix in prefixes)
    return f"; {advice}, add {' '.join(f'--recode {option}' for option in options)}"
