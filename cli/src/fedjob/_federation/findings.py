"""Group sentences about a federation's sites, so that a message says each once and names the sites that it concerns."""

from collections.abc import Iterable, Iterator
from typing import Final, TypeAlias

from fedjob_protocol._codes.errors import shortened

Findings: TypeAlias = Iterator[tuple[str, str]]
MAX_NAMED: Final = 12
"""The most sites that one message names."""


def by_finding(findings: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return each distinct sentence with the names of its sites, as in ``{"no offer yet": "north, south"}``."""
    sites_by_sentence: dict[str, list[str]] = {}
    for site, sentence in dict.fromkeys(findings):
        sites_by_sentence.setdefault(sentence, []).append(site)
    return {sentence: shortened(sites, MAX_NAMED) for sentence, sites in sites_by_sentence.items()}


def finding_lines(findings: Iterable[tuple[str, str]]) -> list[str]:
    """Return a line for each distinct sentence, as in ``north, south: no offer yet``."""
    return [f"{sites}: {sentence}" for sentence, sites in by_finding(findings).items()]
