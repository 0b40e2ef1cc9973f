"""Declare the figures of a site's outline."""

from collections.abc import Iterator
from typing import Final

from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import SumKind
from fedjob_workloads._studies.schemas.outline import SiteOutline

_KINDS: Final = {
    "quartiles": sent.input_quartiles,
    "is_withheld": sent.input_flags,
    "has_missing_code": sent.input_flags,
    "has_placeholder_date": sent.input_flags,
    "censors_several_codes": sent.input_flags,
    "is_constant": sent.input_codes,
    "coding": sent.input_codes,
    "common_values": sent.input_codes,
    "lacking_values": sent.input_codes,
    "rows": sent.counts,
}


def figures_of(outline: SiteOutline) -> Iterator[tuple[str, SumKind | None]]:
    """Yield each field that the site has filled for some input, with its kind; ``None`` if it has none."""
    if outline.rows.offered:
        yield "rows", sent.counts
    for described in outline.inputs:
        yield from ((name, _KINDS.get(name)) for name in sorted(described.model_fields_set))
