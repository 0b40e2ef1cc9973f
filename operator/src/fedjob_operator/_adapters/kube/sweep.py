"""Notice the events that the watches have lost, for all resting jobs together.

A job *rests* while it is finished or suspended, and has no model servers. A cluster may keep thousands of them, so
they ask the API server nothing by themselves. Instead, the sweep lists the metadata of all pods and all jobs, and tells
only those jobs to look again whose resource versions differ.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from itertools import count
from typing import Final, Protocol

from fedjob_operator._adapters.kube.client import PAGE, KubeClient
from fedjob_operator._adapters.kube.documents import JOBS, PODS, JobKey, job_of, uid_of, version_of
from fedjob_operator._adapters.kube.pod_cache import PodCache
from fedjob_operator._adapters.kube.pods import WATCHED
from fedjob_operator._adapters.kube.store import KubeJobStore
from fedjob_protocol._kubernetes.errors import ApiError

log = logging.getLogger(__name__)
SWEEP_SECONDS: Final = 60.0
SWEEPS_PER_JOB_LIST: Final = 5
"""The list of jobs is long, and less urgent: a restarted watch reports every edit, and can only lose a deletion."""
JOBS_PAGE: Final = 50
"""Jobs per page of that list. The metadata of one may have hundreds of kilobytes."""


class RestingJob(Protocol):
    """The driver of a job that rests."""

    cache: PodCache
    store: KubeJobStore

    def refresh_soon(self) -> None:
        """Read the job and list its pods."""


@dataclass(frozen=True, slots=True)
class Sweep:
    """Compares the resting jobs with the cluster."""

    api: KubeClient
    namespaces: Collection[str] = ()
    """The watched namespaces; empty is all."""

    async def run(self, resting: Callable[[], Sequence[RestingJob]]) -> None:
        """Sweep until cancelled."""
        for number in count(1):
            await asyncio.sleep(SWEEP_SECONDS)
            await self._sweep(resting(), number)  # a variable of this loop would keep deleted jobs in memory

    async def _sweep(self, resting: Sequence[RestingJob], number: int) -> None:
        for namespace, jobs in self._by_scope(resting).items():
            try:
                await self._compare_pods(namespace, jobs)
                if number % SWEEPS_PER_JOB_LIST == 0:
                    await self._compare_jobs(namespace, jobs)
            except ApiError as error:
                log.warning("cannot check the finished and suspended jobs, trying again later: %s", error)

    def _by_scope(self, jobs: Sequence[RestingJob]) -> dict[str | None, list[RestingJob]]:
        """Group jobs by the namespace of the list that covers them; ``None`` is the whole cluster."""
        scopes = defaultdict[str | None, list[RestingJob]](list)
        for job in jobs:
            namespace = job.store.key.namespace if self.namespaces else None
            scopes[namespace].append(job)
        return scopes

    async def _compare_pods(self, namespace: str | None, jobs: list[RestingJob]) -> None:
        versions = defaultdict[JobKey | None, dict[str, str]](dict)
        async for pod in self.api.list_metadata(PODS, namespace, labels=WATCHED, page=PAGE):
            versions[job_of(pod)][uid_of(pod)] = version_of(pod)
        for job in jobs:
            if job.cache.versions() != versions[job.store.key]:
                job.refresh_soon()

    async def _compare_jobs(self, namespace: str | None, jobs: list[RestingJob]) -> None:
        listed = self.api.list_metadata(JOBS, namespace, page=JOBS_PAGE)
        versions = {uid_of(document): version_of(document) async for document in listed}
        for job in jobs:
            if job.store.version != versions.get(job.store.key.uid):
                job.refresh_soon()
