"""Tell a site's gate what kinds of figures an outline contains.

The outline is the message in which a site describes the inputs of a study before round 1, for example by their rounded
quartiles. The gate lets a figure leave only if it has a *kind*: an entry of `sent`, with its lines on the steward's
consent screen and the consent that it needs. So a new field of `InputOutline` is refused until it is listed here.
"""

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
"""The kind of each field of `InputOutline`."""


def figures_of(outline: SiteOutline) -> Iterator[tuple[str, SumKind | None]]:
    """Yield the name and the kind of each field that the site has filled; the kind is ``None`` if it is not listed."""
    if outline.rows.offered:
        yield "rows", sent.counts
    for described in outline.inputs:
        yield from ((name, _KINDS.get(name)) for name in sorted(described.model_fields_set))
