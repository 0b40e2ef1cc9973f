"""Load the Jinja templates of a report's web page and figures, with the filters that format numbers.

Names come from the sites' files, so the templates escape all text. A workload keeps its templates in its own folder
``templates``, from which it can extend, include and import the common ones.
"""

from functools import cache
from textwrap import wrap
from typing import TYPE_CHECKING

from fedjob_operator._report import numerals
from fedjob_operator._report.algorithm_results import cell_text
from fedjob_operator._report.privacy import epsilon_text

if TYPE_CHECKING:
    from jinja2 import BytecodeCache, Environment


@cache
def templates(*packages: str) -> "Environment":
    """Return the common templates, together with those in the folder ``templates`` of each further package."""
    from jinja2 import ChoiceLoader, PackageLoader  # noqa: PLC0415 - only for pages

    loader = ChoiceLoader([PackageLoader(package) for package in (__package__, *packages)])
    return _shared_settings().overlay(loader=loader)


def use_cache(compiled: "BytecodeCache") -> None:
    """Make this process read and store its compiled templates in a cache. Call it before the first `templates`."""
    _shared_settings().bytecode_cache = compiled


@cache
def _shared_settings() -> "Environment":
    from jinja2 import Environment, StrictUndefined  # noqa: PLC0415 - only for pages

    environment = Environment(autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True)
    environment.filters |= {
        "cell": cell_text,
        "effect": numerals.effect_text,
        "epsilon": epsilon_text,
        "number": numerals.number_text,
        "p": numerals.p_text,
        "p_clause": numerals.p_clause,
        "rows": numerals.count_text,
        "short": numerals.short_text,
        "wrapped": wrapped,
    }
    return environment


def wrapped(text: str, width: int) -> list[str]:
    """Break a text into lines as wide as ``width`` small letters, since SVG cannot do that itself."""
    if not text.strip():
        return [""]
    text_width = sum(map(_letter_width, text))
    letters_per_line = int(width * len(text) / text_width)
    return wrap(text, letters_per_line)


def _letter_width(letter: str) -> float:
    """Estimate the width of a letter, as a multiple of that of a small Latin one."""
    if letter >= "\u2e80":  # East Asian scripts
        return 2
    return 1.4 if letter.isupper() else 1
