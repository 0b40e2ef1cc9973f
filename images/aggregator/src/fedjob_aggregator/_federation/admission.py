"""Decide which jobs run at which sites.

A job gets all its available sites at once or none, so two jobs never wait for each other. A job that only waits for
places reserves them, so later jobs cannot starve it.

A site may limit how many jobs it runs at once; each takes one *place* there. The federation's hub calls the pure
function `admit` again after its jobs or sites have changed.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Demand:
    """An active job."""

    uid: str
    min_sites: int
    approving: frozenset[str]
    held: frozenset[str] = frozenset()
    """The sites at which it was admitted."""

    @property
    def kept(self) -> frozenset[str]:
        """The places that it keeps. With too few it gives up all, which it would otherwise block while it waits."""
        kept = self.held & self.approving
        return kept if len(kept) >= self.min_sites else frozenset()


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    """The places of a job."""

    held: frozenset[str] = frozenset()
    busy: frozenset[str] = frozenset()
    """Approving sites whose places other jobs hold or have reserved."""


def admit(demands: Sequence[Demand], limits: Mapping[str, int], connected: AbstractSet[str]) -> dict[str, Grant]:
    """Return the places of each job. A site that lowers its limit keeps the jobs that it runs.

    Args:
        demands: The jobs, in the order of their announcements.
        limits: The most jobs of each site that has a limit.
        connected: The sites whose agents poll.
    """
    taken = Counter(site for job in demands for site in job.kept)
    grants = {}
    # A running job that needs a substitute for an absent site comes first: an earlier one may wait for its end.
    for job in sorted(demands, key=lambda job: not (job.kept and len(job.kept & connected) < job.min_sites)):
        held = job.kept
        wanted = (job.approving - held) & connected
        busy = frozenset(site for site in wanted if site in limits and taken[site] >= limits[site])
        if held or len(wanted) >= job.min_sites:
            taken.update(wanted)
            if held or not busy:
                held |= wanted - busy
        grants[job.uid] = Grant(held=held, busy=busy)
    return grants
