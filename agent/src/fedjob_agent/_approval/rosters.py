"""Warn on the consent screen of earlier jobs that ran on the same data with another set of sites.

Secure aggregation hides each site in a total. But the total of A, B, C and D minus that of A, B and C is D's own sum. A
job's analysis has the names of its sites and its data.
"""

from fedjob_agent._approval.records import JobRecord, JobStore
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._privacy.settings import secure_aggregation


def other_rosters(store: JobStore, record: JobRecord, analysis: JobScope) -> list[str]:
    """Return a line for each group of sites whose sums this job and an earlier one would show together."""
    if not secure_aggregation(analysis.config.privacy):
        return []
    jobs_by_difference: dict[tuple[str, ...], list[str]] = {}
    records, _ = store.all()
    for other in records:
        has_started = other.start is not None and other.notice.uid != record.notice.uid
        if has_started and (earlier := store.current_analysis(other.notice)):
            difference = tuple(sorted(set(earlier.sites) ^ set(analysis.sites)))
            if difference and earlier.config.data.name == analysis.config.data.name:
                jobs_by_difference.setdefault(difference, []).append(repr(other.notice.name))
    return [_warning(sites, jobs) for sites, jobs in jobs_by_difference.items()]


def _warning(sites: tuple[str, ...], jobs: list[str]) -> str:
    revealed = "that site" if len(sites) == 1 else "those sites together"
    return (
        f"The sites of {shortened(jobs, 3)} and of this job differ by {shortened(sites, 5)}. Subtracting the totals "
        f"shows the counts and sums of {revealed}; ask there first."
    )
