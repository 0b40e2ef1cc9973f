"""Find earlier jobs on the same data with other sites. The difference of two secure sums is not secure."""

from collections.abc import Iterator
from contextlib import suppress

from fedjob_client._federation.approval.records import JobRecord, JobStore
from fedjob_client.errors import RefusedError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._privacy.settings import secure_aggregation


def other_rosters(store: JobStore, record: JobRecord, analysis: JobScope) -> list[str]:
    """Return a line for each group of sites whose sums this job and an earlier one would show together."""
    jobs: dict[tuple[str, ...], list[str]] = {}
    for name, earlier in _started(store, record) if secure_aggregation(analysis.config.privacy) else ():
        if earlier.config.data.name == analysis.config.data.name and (apart := {*earlier.sites} ^ {*analysis.sites}):
            jobs.setdefault(tuple(sorted(apart)), []).append(repr(name))
    return [
        f"The sites of {shortened(names, 3)} and of this job differ by {shortened(sites, 5)}. Subtracting the totals "
        f"shows the counts and sums of {'that site' if len(sites) == 1 else 'those sites together'}; ask there first."
        for sites, names in jobs.items()
    ]


def _started(store: JobStore, record: JobRecord) -> Iterator[tuple[str, JobScope]]:
    for each in store.all()[0]:
        if each.start and each.notice.uid != record.notice.uid:
            with suppress(RefusedError):  # this version cannot read it
                if analysis := store.analysis(each.notice.uid, each.notice.analysis):
                    yield each.notice.name, analysis
