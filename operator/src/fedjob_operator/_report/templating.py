"""The templates of the page and its figures. They escape all text."""

from functools import cache
from textwrap import wrap

from jinja2 import Environment, PackageLoader, StrictUndefined

from fedjob_operator._report import numerals
from fedjob_operator._report.privacy import epsilon_text
from fedjob_operator._report.results import cell_text


@cache
def templates() -> Environment:
    """Return the templates, with the filters that format a report's figures."""
    environment = Environment(
        loader=PackageLoader(__package__),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters |= {
        "cell": cell_text,
        "effect": numerals.effect_text,
        "epsilon": epsilon_text,
        "number": numerals.number_text,
        "p": numerals.p_text,
        "p_clause": numerals.p_clause,
        "rows": numerals.count_text,
        "short": numerals.short_text,
        "statistic": numerals.statistic_text,
        "wrapped": wrapped,
    }
    return environment


def wrapped(text: str, width: int) -> list[str]:
    """Break a text into lines, as SVG cannot. Capitals and East Asian letters take more room."""
    room = sum(2 if letter >= "\u2e80" else 1.4 if letter.isupper() else 1 for letter in text)
    return wrap(text, int(width * len(text) / room)) if text.strip() else [""]
