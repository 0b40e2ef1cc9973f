"""Check that a site allows a base before ``fedjob init`` downloads it to draft a job.

The site's offer lists the bases that it allows.
"""

from collections.abc import Iterator

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.bases import matching_base
from fedjob_protocol._federation.catalogue import SiteOffer


def base_refusals(offer: SiteOffer, base: object, revision: object) -> Iterator[str]:
    """Yield why a site would not load a base."""
    if matching_base(offer.bases or (), base, revision) is not None:
        return
    wanted = f"{base}@{revision}" if revision else base
    allowed = f"only {shortened(offer.bases, 8)}" if offer.bases else "nor any other"
    yield f"the base {wanted} is not allowed, {allowed}; ask the site to add it to bases in its policy"
