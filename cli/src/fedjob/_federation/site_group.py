"""Choose the data set, the sites and the kind of aggregation of a job that is drafted for a federation.

Such a draft begins here. Its *source* has the user's choices and each site's offer, which is ``None`` until the site
has joined. The job gets one client group, whose members are the sites that offer the data and those that have yet to
join. With three or more of them, it has secure aggregation by default. Notes explain these choices to the user.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from fedjob._errors import UsageError
from fedjob._federation.findings import MAX_NAMED
from fedjob._federation.overview import data_names
from fedjob._manifest.request import CatalogueSource, Offers
from fedjob._observer import option
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._privacy.settings import MIN_PARTIES


@dataclass(frozen=True, slots=True, kw_only=True)
class SiteGroup:
    """The sites of a drafted job, with the fields of its manifest that follow from them."""

    size: int
    external: dict[str, Any]
    privacy: dict[str, Any] | None
    notes: tuple[str, ...]


def choose_data(source: CatalogueSource) -> str:
    """Return the name of the job's data set; raise `UsageError` if it is ambiguous, or no site offers it."""
    names = data_names(source.offers)
    if not names:
        sites = list(source.offers)
        step = f"wait for {shortened(sites, MAX_NAMED)} to join" if sites else "invite sites first"
        command = f"fedjob federation show {source.federation}"
        raise UsageError(f"no site of {source.federation} offers data yet; {step}, and see: {command}")
    if source.data is None and len(names) == 1:
        return names[0]
    if source.data is not None and source.data in names:
        return source.data
    problem = f"the sites offer {shortened(names, MAX_NAMED)}"
    if source.data:
        problem += f", but not {source.data!r}"
    raise UsageError(f"{problem}; name one with {option('--data')}")


def choose_sites(source: CatalogueSource, data: str, privacy: Mapping[str, Any] | None) -> SiteGroup:
    """Return the group of the sites with a data set. ``privacy`` has the user's settings for ``spec.privacy``."""
    members = {site: offer for site, offer in source.offers.items() if offer is None or data in offer.data}
    external: dict[str, Any] = {"federation": source.federation}
    notes = []
    if source.project:  # it needs all its sites, so the checks refuse one without the data
        external["project"] = source.project
    elif others := [site for site in source.offers if site not in members]:
        external["members"] = list(members)
        notes.append(f"members leaves out {shortened(others, MAX_NAMED)}, without the data {data}")
    settings = dict(privacy or {})
    is_secure = source.secure
    is_in_settings = "secureAggregation" in settings or "secure_aggregation" in settings
    if is_secure is None and not is_in_settings:
        is_secure = len(members) >= MIN_PARTIES
        notes.append(_aggregation_note(members))
    if is_secure:
        settings = {"secureAggregation": {}, **settings}
    if (is_secure or is_in_settings) and "members" in external:
        notes.append(
            "secure aggregation hides a site only among these sites; a rerun with one more would show its sums"
        )
    return SiteGroup(size=len(members), external=external, privacy=settings or None, notes=tuple(notes))


def _aggregation_note(offers: Offers) -> str:
    demanding = [site for site, offer in offers.items() if offer and offer.requires_secure_aggregation]
    if len(offers) < MIN_PARTIES:
        note = "secure aggregation is off, as it cannot hide fewer than three sites; you see each site's sums"
        if demanding:
            note += "; they agree to that with `fedjob-client confirm`"
        return note
    if demanding:
        return f"secure aggregation is on, as demanded by {shortened(demanding, MAX_NAMED)}"
    return "secure aggregation is on, so you learn only totals; the sites have to confirm the fingerprint of their keys"
