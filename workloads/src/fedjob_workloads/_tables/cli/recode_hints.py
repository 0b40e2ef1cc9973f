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
    # A warning has neither the suspicious value nor the right unit, so the rules have placeholders. If it names no
    # sites, the default prefix asks for one, or is empty if the rule suits all.
    if CHECK_UNIT in text:
        advice = "with your factor for FACTOR"
        rule = "factor: FACTOR"
        default_prefix = "SITE:"
    elif "such as 9, 999" in text:
        advice = "if the code is 999"
        rule = "missing: [999]"
        default_prefix = ""
    elif "such as 1900-01-01" in text:
        advice = "with that date as the file writes it"
        rule = 'missing: ["1900-01-01"]'
        default_prefix = ""
    elif "verbatim" in text:
        advice = "for different codes"
        rule = "verbatim: true"
        default_prefix = ""
    elif "label away" in text:
        advice = "to keep it"
        rule = "checked: true"
        default_prefix = ""
    elif "under missing" in text:
        advice = "with that value for VALUE"
        rule = "missing: [VALUE]"
        default_prefix = "SITE:"
    else:
        advice = "with your values for OLD and NEW"
        rule = "values: {OLD: NEW}"
        default_prefix = "SITE:"
    sites = (subject["sites"] or "").split(", ")
    prefixes = [f"{site}:" for site in sites] if all(site in known_sites for site in sites) else [default_prefix]
    options = (shlex.quote(f"{prefix}{subject['column']}={{{rule}}}") for prefix in prefixes)
    return f"; {advice}, add {' '.join(f'--recode {option}' for option in options)}"
