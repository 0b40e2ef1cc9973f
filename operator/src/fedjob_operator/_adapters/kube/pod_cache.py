"""The known pods of a job.

The cache is fed by the watch, by answers to our own requests, and by lists. A watch may lose deletions, and its events
may be older than the answer to a request. So a deleted pod stays deleted, by its unique id; and a list removes the pods
that it lacks, unless there was news of them since it was requested.

A pod's document may lack two things, so the operator looks them up and adds them here: the cause of a hold-up,
in which a pod waits for its volumes, and the verdict, which is why Kubernetes has stopped a pod.

``awaits_verdict`` asks the decision not to count a stop as a failure yet. It covers two waits in turn. In the view of
the document, it means that the kubelet may still report a reason. If none comes, the cache sets it in the view that it
hands out, until the pod's Events have been read.
"""

import asyncio
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from fedjob_operator._adapters.kube.documents import (
    JobKey,
    job_of,
    label,
    uid_of,
    version_of,
)
from fedjob_operator._adapters.kube.node_sets import NodeSet, joined
from fedjob_operator._adapters.kube.pod_view import WITHOUT_CAUSE, HeldUp, held_up, nodes_in, one_line, view
from fedjob_operator._api.types import Document
from fedjob_operator._build.names import FIRST_POD_LABEL
from fedjob_operator._core.state.observed import Cause, PodPhase, PodView
from fedjob_protocol._codes.reasons import NO_ROOM

_LACKS_ROOM: Final = re.compile(r"Insufficient (cpu|memory|ephemeral-storage)|Too many pods")
"""The scheduler's message if other pods occupy the needed resources."""
MAX_GONE: Final = 4096
"""Maximum number of deleted pods that are remembered for a job."""


@dataclass(slots=True)
class _Entry:
    seen: PodView
    """View of its document."""
    version: str
    updated_at: int
    """Time of the last update, on the cache's own clock, which ticks with every document."""
    held_up: HeldUp | None
    hold_up_cause: Cause | None
    verdict: Cause | None = None
    """Cause of a stop that the document does not explain, once the Events have been read."""
    is_node_coming: bool = False
    node_set: NodeSet | None = None

    @property
    def lacks_gpus(self) -> bool:
        """True if the pod requests GPUs or is one of several of a client, and the scheduler finds no node for it."""
        waiting = self.seen.waiting
        is_contending = self.seen.placement is not None or self.node_set is not None
        return is_contending and waiting is not None and waiting.reason in NO_ROOM

    @property
    def is_unexplained(self) -> bool:
        """True if the pod was stopped for good, and only its Events can tell why."""
        is_stopped = self.seen.exit is not None and self.seen.exit in WITHOUT_CAUSE
        return is_stopped and self.seen.phase is PodPhase.EXITED and not self.seen.awaits_verdict

    @property
    def view(self) -> PodView:
        """View of the pod, with the cause of a hold-up or a stop."""
        if self.is_unexplained:
            return replace(self.seen, exit=self.verdict or self.seen.exit, awaits_verdict=self.verdict is None)
        if self.is_node_coming and self.lacks_gpus and (waiting := self.seen.waiting):
            waiting = replace(waiting, message=one_line(f"an autoscaler is adding a node: {waiting.message}"))
            return replace(self.seen, waiting=waiting, expects_node=True)
        return replace(self.seen, waiting=self.hold_up_cause) if self.hold_up_cause else self.seen


@dataclass(eq=False)
class PodCache:
    """The pods of one job."""

    key: JobKey
    changed: Callable[[], None]
    """Called whenever a pod changes."""
    without_room: set[str]
    """Unique ids of the pods of all jobs that wait for CPU, memory or pod capacity that other pods occupy."""

    def __post_init__(self) -> None:
        self._entries: dict[str, _Entry] = {}
        """The pods, by unique id."""
        self._gone: dict[str, None] = {}
        """Unique ids of deleted pods, oldest first."""
        self._ticks = 0
        self._creating: set[tuple[int, int]] = set()
        """Index and ordinal of the clients with several nodes whose pods are being created."""
        self.listed = asyncio.Event()
        """Set once the pods have been listed, so that a missing pod does not exist."""
        self.stopped = asyncio.Event()
        """Set when a pod was stopped whose Events have to be read."""

    def pods(self) -> tuple[PodView, ...]:
        """Return the pods, those of one client as one; may be called from another thread."""
        single: list[PodView] = []
        sets: dict[NodeSet, list[PodView]] = {}
        for entry in tuple(self._entries.values()):
            if entry.node_set is None:
                single.append(entry.view)
            else:
                sets.setdefault(entry.node_set, []).append(entry.view)
        for node_set, pods in sets.items():
            is_growing = (pods[0].index, pods[0].ordinal) in self._creating
            single.append(joined(self.key.name, node_set, pods, is_growing=is_growing))
        return tuple(single)

    @contextmanager
    def creating(self, index: int, ordinal: int) -> Iterator[None]:
        """Take the missing pods of a client as yet to come. At any other time, as after a crash, they are lost."""
        self._creating.add((index, ordinal))
        try:
            yield
        finally:
            self._creating.discard((index, ordinal))
            self.changed()

    def versions(self) -> dict[str, str]:
        """Return the resource version of each pod, by its unique id."""
        return {uid: entry.version for uid, entry in self._entries.items()}

    def held_up(self) -> list[HeldUp]:
        """Return the pods that wait for volumes, and whose status does not say why."""
        return [entry.held_up for entry in self._entries.values() if entry.held_up]

    def explain(self, pod_uid: str, why: Cause | None) -> None:
        """Record why a pod is held up, for as long as it is."""
        entry = self._entries.get(pod_uid)
        if entry is not None and entry.held_up and entry.hold_up_cause != why:
            entry.hold_up_cause = why
            self.changed()

    def without_gpus(self) -> dict[str, datetime]:
        """Return the creation times of the pods with GPUs that find no node, by their unique ids."""
        return {uid: entry.seen.since for uid, entry in self._entries.items() if entry.lacks_gpus}

    def expect_node(self, *, is_coming: bool) -> None:
        """Record whether an autoscaler is adding a node for those pods."""
        for entry in self._entries.values():
            if entry.lacks_gpus and entry.is_node_coming != is_coming:
                entry.is_node_coming = is_coming
                self.changed()

    def unexplained(self) -> list[str]:
        """Return the unique ids of the stopped pods whose Events have to be read."""
        return [uid for uid, entry in self._entries.items() if entry.is_unexplained and entry.verdict is None]

    def explain_stop(self, pod_uid: str, why: Cause | None) -> None:
        """Record why a pod was stopped; ``None`` if its Events do not tell either."""
        if entry := self._entries.get(pod_uid):
            entry.verdict = why or entry.seen.exit
            self.changed()

    def mark(self) -> int:
        """Return the time on the cache's clock, to be passed along with the answer to a later request."""
        return self._ticks

    def put(self, document: Document) -> None:
        """Record a pod from the watch."""
        self._ticks += 1
        uid = uid_of(document)
        seen = view(document)
        if seen is None or job_of(document) != self.key or uid in self._gone:
            return
        before = self._entries.get(uid)
        if seen.waiting is not None and _LACKS_ROOM.search(seen.waiting.message):
            self.without_room.add(uid)
        else:
            self.without_room.discard(uid)
        hold_up = held_up(document)
        size = nodes_in(document)
        entry = _Entry(
            seen=seen,
            version=version_of(document),
            updated_at=self._ticks,
            held_up=hold_up,
            hold_up_cause=before.hold_up_cause if before and hold_up else None,
            verdict=before.verdict if before else None,
            is_node_coming=before is not None and before.is_node_coming,
            node_set=NodeSet(first_uid=label(document, FIRST_POD_LABEL) or uid, size=size) if size > 1 else None,
        )
        self._entries[uid] = entry
        if entry.is_unexplained and entry.verdict is None:
            self.stopped.set()
        if before is None or before.view != entry.view:
            self.changed()

    def answered(self, document: Document, *, mark: int) -> None:
        """Record a pod from the answer to a request, unless the watch reported it since the request's ``mark``."""
        entry = self._entries.get(uid_of(document))
        if entry is None or entry.updated_at <= mark:
            self.put(document)

    def remove(self, pod_uid: str) -> None:
        """Record that a pod does not exist any more."""
        if pod_uid in self._gone:
            return
        self._ticks += 1
        self._entries.pop(pod_uid, None)
        self.without_room.discard(pod_uid)
        self._gone[pod_uid] = None
        if len(self._gone) > MAX_GONE:
            oldest = next(iter(self._gone))
            del self._gone[oldest]
        self.changed()

    def replace(self, documents: Iterable[Document], *, mark: int) -> None:
        """Record the complete list of pods, requested at ``mark``."""
        self.listed.set()
        listed = {uid_of(document): document for document in documents}
        lost = [uid for uid, entry in self._entries.items() if uid not in listed and entry.updated_at <= mark]
        for uid in lost:
            self.remove(uid)
        for document in listed.values():
            self.answered(document, mark=mark)

    def close(self) -> None:
        """Remove this job's pods from `without_room`, which all jobs share."""
        self.without_room.difference_update(self._entries)
