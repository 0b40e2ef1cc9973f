"""The input and the result of drafting a manifest from a federation's catalogue."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, TypeAlias

from fedjob_protocol._federation.catalogue import SiteOffer

Offers: TypeAlias = Mapping[str, SiteOffer | None]
"""The offer of each site of a federation; ``None`` for a site that has yet to join."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CatalogueSource:
    """A federation's catalogue, with the options that apply to every draft from it."""

    federation: str
    offers: Offers
    data: str | None
    """The name of the offered data set; ``None`` if the sites offer only one."""
    secure: bool | None
    """Whether to use secure aggregation; with ``None``, the number of sites decides."""
    project: str | None = None
    """The project to which `offers` are narrowed."""


@dataclass(frozen=True, slots=True)
class FederationDraft:
    """A manifest that was drafted from a catalogue."""

    document: dict[str, Any]
    notes: tuple[str, ...]
    warnings: tuple[str, ...]
