"""Show the ``--recode`` for a warning of the survey, whose text is written for a manifest."""

import re
import shlex
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from fedjob_protocol._survey.warnings import CHECK_UNIT, RECODE

_SUBJECT: Final = re.compile(r"""(?:(?P<sites>[^:'"]+): )?.*?(?:column|label) (['"])(?P<column>.+?)\2""")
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


def _hint(line: str, known: Collection[str]) -> str:
    kind, _, text = line.partition(": ")
    if kind != "warning" or RECODE not in text or not (subject := _SUBJECT.match(text)):
        return ""
    # The survey does not tell the code, and cannot know the unit.
    if CHECK_UNIT in text:
        advice = "with your factor for FACTOR"
        rule = "factor: FACTOR"
        unnamed = "SITE:"
    elif "such as 9, 999" in text:
        advice = "if the code is 999"
        rule = "missing: [999]"
        unnamed = ""
    elif "such as 1900-01-01" in text:
        advice = "with that date as the file writes it"
        rule = 'missing: ["1900-01-01"]'
        unnamed = ""
    elif "under missing" in text:
        advice = "with that value for VALUE"
        rule = "missing: [VALUE]"
        unnamed = "SITE:"
    else:
        advice = "with your values for OLD and NEW"
        rule = "values: {OLD: NEW}"
        unnamed = "SITE:"
    sites = (subject["sites"] or "").split(", ")
    prefixes = [f"{site}:" for site in sites] if all(site in known for site in sites) else [unnamed]
    options = (shlex.quote(f"{prefix}{subject['column']}={{{rule}}}") for prefix in prefixes)
    return f"; {advice}, add {' '.join(f'--recode {option}' for option in options)}"
