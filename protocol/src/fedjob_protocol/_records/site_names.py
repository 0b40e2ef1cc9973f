"""Placeholders for the names of sites. Algorithms and the aggregator know only indices; the operator adds the names."""

import re
from collections.abc import Callable
from typing import Final

_SITE: Final = re.compile(r"<site (\d{1,7})>")


def site_level(client: int) -> str:
    """Return what stands for a site in levels and messages."""
    return f"<site {client}>"


def with_site_names(text: str, name: Callable[[int], str]) -> str:
    """Replace each `site_level` in a text."""
    return _SITE.sub(lambda match: name(int(match[1])), text)
