"""Tell the gate which sums a project has judged, in the words by which each sum declares its listing."""

from fedjob_protocol._tables.clearance import Clearance
from fedjob_workloads._studies.consent.sum_kinds import Listed
from fedjob_workloads._studies.site.project import lists


def judged(clearance: Clearance | None) -> frozenset[Listed]:
    """Return the ways in which the sites have judged an analysis. Without a verdict, the site's own rules cover all."""
    if clearance is None:
        return frozenset(Listed)
    is_judged = {
        Listed.REQUIRED: bool(lists.REQUIRED),
        Listed.OPTIONAL: bool(lists.OPTIONAL),
        Listed.FITTED: bool(lists.FITTED),
        Listed.WHOLE_COHORT: True,
        Listed.BY_SITE: not clearance.is_pooled,
        Listed.BY_EXCEPTION: clearance.is_exception,
    }
    return frozenset(way for way, applies in is_judged.items() if applies)
