"""Decide which jobs run at which sites.

A job gets all its available sites at once or none, so two jobs never wait for each other. A job that only waits for
places reserves them, so later jobs cannot starve it. The jobs of one project run one after another, since the sites
compare each with those before it. One that lacks an approval holds up no other.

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
    project: str | None = None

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
    is_queued: bool = False
    """True if it only waits for another job of its project."""


def admit(demands: Sequence[Demand], limits: Mapping[str, int], connected: AbstractSet[str]) -> dict[str, Grant]:
    """Return the places of each job. A site that lowers its limit keeps the jobs that it runs.

    Args:
        demands: The jobs, in the order of their announcements.
        limits: The most jobs of each site that has a limit.
        connected: The sites whose agents poll.
    """
    taken = Counter(site for job in demands for site in job.kept)
    grants = {}
    busy_projects = {job.project for job in demands if job.kept}
    # A running job that needs a substitute for an absent site comes first: an earlier one may wait for its end.
    for job in sorted(demands, key=lambda job: not _needs_substitute(job, connected)):
        held = job.kept
        is_running = bool(held)
        wanted = (job.approving - held) & connected
        busy = frozenset(site for site in wanted if site in limits and taken[site] >= limits[site])
        has_enough_sites = len(wanted) >= job.min_sites
        if job.project and job.project in busy_projects and not is_running:
            grants[job.uid] = Grant(is_queued=has_enough_sites)
            continue
        if is_running or has_enough_sites:
            busy_projects.add(job.project)
            taken.update(wanted)  # this also reserves the places that it has to wait for
            if is_running or not busy:  # a running job takes any free place; a new one all or none
                held |= wanted - busy
        grants[job.uid] = Grant(held=held, busy=busy)
    return grants


def _needs_substitute(job: Demand, connected: AbstractSet[str]) -> bool:
    is_running = bool(job.kept)
    return is_running and len(job.kept & connected) < job.min_sites
