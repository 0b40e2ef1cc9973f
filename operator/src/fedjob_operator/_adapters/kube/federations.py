"""Reconcile each Federation resource of a cluster in an asyncio task of its own, while this operator is the leader.

A Federation has one pod, its hub. A `HubKeeper` does one pass over it, and says when the next is due. `JobKey` serves
as the identity of a Federation here.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from fedjob_operator._adapters.kube.documents import JobKey, label, meta, name_of, text, uid_of
from fedjob_operator._adapters.kube.hub_keeper import HubKeeper
from fedjob_operator._api.federation_resource import FEDERATION_LABEL
from fedjob_operator._api.types import Document
from fedjob_operator._build.names import MANAGED_BY_LABEL, MANAGER
from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError
from fedjob_protocol._runtime.concurrency import background, cancel_all, wait_while

log = logging.getLogger(__name__)
HUB_PODS: Final = f"{MANAGED_BY_LABEL}={MANAGER},{FEDERATION_LABEL}"
"""Label selector for the pods of all hubs."""
FIRST_BACKOFF_SECONDS: Final = 0.2
MAX_BACKOFF_SECONDS: Final = 30.0


@dataclass(slots=True)
class _Watched:
    key: JobKey
    generation: object = None
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    task: asyncio.Task[None] | None = None


@dataclass(eq=False, kw_only=True)
class Federations:
    """The supervisor of Federations. Events only wake a task, which then reads what it needs."""

    keep: Callable[[JobKey], HubKeeper]
    """Creates the keeper of a Federation."""

    def __post_init__(self) -> None:
        self._watched: dict[str, _Watched] = {}
        self._is_leading = False

    def on_event(self, document: Document, is_deleted: bool) -> None:  # noqa: FBT001 - a callback
        """Process an event of a Federation."""
        key = JobKey(namespace=text(meta(document).get("namespace")), name=name_of(document), uid=uid_of(document))
        watched = self._watched.setdefault(key.uid, _Watched(key))
        generation = meta(document).get("generation")
        has_new_spec = watched.generation != generation  # our own writes of the status do not raise it
        if is_deleted and not self._is_leading:
            del self._watched[key.uid]
        elif is_deleted or has_new_spec:
            watched.generation = generation
            watched.changed.set()
            self._start(watched)

    def on_pod(self, document: Document, _is_deleted: bool) -> None:  # noqa: FBT001 - a callback
        """Process an event of a hub's pod."""
        owner = meta(document).get("namespace"), label(document, FEDERATION_LABEL)
        for watched in self._watched.values():
            if (watched.key.namespace, watched.key.name) == owner:
                watched.changed.set()

    def listed_again(self) -> None:
        """Ignore that the watch has started anew. Each pass reads its pod, so a lost event costs only seconds."""

    async def lead(self, leads: bool, seconds: float) -> list[str]:  # noqa: FBT001 - a callback
        """Start or stop all tasks; return the names of those that have not stopped within ``seconds``."""
        self._is_leading = leads
        if not leads:
            tasks = [watched.task for watched in self._watched.values() if watched.task]
            return await cancel_all(tasks, seconds)
        for watched in self._watched.values():
            self._start(watched)
        return []

    def _start(self, watched: _Watched) -> None:
        if self._is_leading and (watched.task is None or watched.task.done()):
            watched.task = asyncio.get_running_loop().create_task(self._run(watched), name=f"federation {watched.key}")

    async def _run(self, watched: _Watched) -> None:
        keeper = self.keep(watched.key)
        async with background(keeper.requested_jobs.run(), f"requests of federation {watched.key}"):
            await self._reconcile_until_gone(watched, keeper)
        self._watched.pop(watched.key.uid, None)

    async def _reconcile_until_gone(self, watched: _Watched, keeper: HubKeeper) -> None:
        failures = 0
        while True:
            watched.changed.clear()
            try:
                seconds = await keeper.reconcile()
                failures = 0
            except Exception as error:
                failures += 1
                seconds = backoff_seconds(failures, FIRST_BACKOFF_SECONDS, MAX_BACKOFF_SECONDS)
                is_race = failures == 1 and isinstance(error, ApiRefusedError) and error.is_conflict
                message = "reconciling federation %s failed, retrying in %g s: %s"
                level = logging.DEBUG if is_race else logging.WARNING
                is_bug = not isinstance(error, ApiError)
                log.log(level, message, watched.key, seconds, error, exc_info=is_bug and failures == 1)
            if seconds is None:  # the Federation is gone
                break
            await wait_while(lambda: not watched.changed.is_set(), watched.changed, seconds)
