"""Pods of a job on the API server: what is known of them, why they do not start, and how they are created.

The cache is fed by the watch, by answers to our own requests, and by lists. A watch may lose deletions, and its events
may be older than the answer to a request. So a deleted pod stays deleted, by its unique id; and a list removes the pods
that it lacks, unless there was news of them since it was requested.

A pod's status does not show that a volume cannot be mounted: it stays in ``ContainerCreating``. For an unprovisioned
volume, the scheduler often reports nothing. So after a delay, the warnings about the pod or its claims are read from
its Events, at a limited rate.

Pods are created under deterministic names, never changed, and deleted by unique id.
"""

import asyncio
import logging
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from types import MappingProxyType
from typing import Final
from urllib.parse import urlsplit

from fedjob_operator.adapters.kube.client import KubeClient
from fedjob_operator.adapters.kube.documents import (
    CLAIMS,
    DEPLOYMENTS,
    EVENTS,
    PODS,
    POLICIES,
    SECRETS,
    SERVICES,
    JobKey,
    Kind,
    job_of,
    label,
    meta,
    name_of,
    text,
    time,
    uid_of,
)
from fedjob_operator.adapters.kube.errors import ApiError, ApiRefusedError
from fedjob_operator.adapters.kube.kueue import shape_problem
from fedjob_operator.adapters.kube.pod_view import EPOCH, HeldUp, held_up, one_line, pod_uid, view
from fedjob_operator.adapters.kube.volumes import VolumeRefusedError, Volumes, is_leftover
from fedjob_operator.api.settings import JobSettings
from fedjob_operator.api.status import FederatedJobStatus, KeptVolume, Serving
from fedjob_operator.api.types import Document, as_object
from fedjob_operator.api.v1alpha1 import JOB_UID_LABEL, FederatedJob
from fedjob_operator.build.access import (
    READER_SECRET,
    REGISTRATION_SECRET,
    network_policy,
    origin_policy,
    pod_secret,
    pod_secret_name,
    registration_policy,
    server_policy,
    token_secret,
)
from fedjob_operator.build.names import KEY_LABEL, MANAGED_BY_LABEL, MANAGER, SERVER_ROLE, service_name
from fedjob_operator.build.pods import (
    GRACE_SECONDS,
    aggregator_claim,
    aggregator_service,
    build_pod,
    client_claims,
    server_deployment,
    server_service,
)
from fedjob_operator.core.actions import CreatePod, DeletePod
from fedjob_operator.core.clients import has_external, needs_evaluator, pod_name
from fedjob_operator.core.conditions import is_finished
from fedjob_operator.core.observed import MAX_MESSAGE, Cause, PodCheck, PodRole, PodView
from fedjob_operator.ports import CallError, NameInUseError
from fedjob_protocol.reasons import Reason

log = logging.getLogger(__name__)
_ROOM: Final = re.compile(r"Insufficient (cpu|memory|ephemeral-storage)|Too many pods")
"""The scheduler's message if other pods occupy the needed resources."""
MAX_GONE: Final = 4096
"""Maximum number of deleted pods that are remembered for a job."""


@dataclass(slots=True)
class _Entry:
    seen: PodView
    """View of its document."""
    heard: int
    """Time of the last update, on the cache's own clock, which ticks with every document."""
    held_up: HeldUp | None
    why: Cause | None
    """Cause of a hold-up from other sources."""

    @property
    def view(self) -> PodView:
        """View of the pod, with the cause of a hold-up."""
        return replace(self.seen, waiting=self.why) if self.why else self.seen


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
        """By unique id."""
        self._gone: dict[str, None] = {}
        """Unique ids of deleted pods, oldest first."""
        self._ticks = 0
        self.listed = asyncio.Event()
        """Set once the pods have been listed, so that a missing pod does not exist."""

    def pods(self) -> tuple[PodView, ...]:
        """Return the pods; may be called from another thread."""
        return tuple(entry.view for entry in tuple(self._entries.values()))

    def held_up(self) -> list[HeldUp]:
        """Return the pods that wait for volumes, and whose status does not say why."""
        return [entry.held_up for entry in self._entries.values() if entry.held_up]

    def explain(self, pod_uid: str, why: Cause | None) -> None:
        """Record why a pod is held up, for as long as it is."""
        entry = self._entries.get(pod_uid)
        if entry is not None and entry.held_up and entry.why != why:
            entry.why = why
            self.changed()

    def mark(self) -> int:
        """Return the time on the cache's clock, to be passed along with the answer to a later request."""
        return self._ticks

    def put(self, document: Document) -> None:
        """Record a pod from the watch."""
        self._ticks += 1
        uid, seen = uid_of(document), view(document)
        if seen is None or job_of(document) != self.key or uid in self._gone:
            return
        before = self._entries.get(uid)
        if seen.waiting is not None and _ROOM.search(seen.waiting.message):
            self.without_room.add(uid)
        else:
            self.without_room.discard(uid)
        waits = held_up(document)
        why = before.why if before and waits else None
        now = self._entries[uid] = _Entry(seen, self._ticks, waits, why)
        if before is None or before.view != now.view:
            self.changed()

    def answered(self, document: Document, *, mark: int) -> None:
        """Record a pod from the answer to a request, unless the watch reported it since the request's ``mark``."""
        entry = self._entries.get(uid_of(document))
        if entry is None or entry.heard <= mark:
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
            del self._gone[next(iter(self._gone))]
        self.changed()

    def replace(self, documents: Iterable[Document], *, mark: int) -> None:
        """Record the complete list of pods, requested at ``mark``."""
        self.listed.set()
        listed = {uid_of(document): document for document in documents}
        lost = [uid for uid, entry in self._entries.items() if uid not in listed and entry.heard <= mark]
        for uid in lost:
            self.remove(uid)
        for document in listed.values():
            self.answered(document, mark=mark)

    def close(self) -> None:
        """Remove the pods from the shared set."""
        self.without_room.difference_update(self._entries)


PATIENCE: Final = timedelta(seconds=10)
"""Time for a pod to start before its Events are listed."""
PAUSE_SECONDS: Final = 15.0
"""Pause after the first check of a job's Events; it grows by as much with each further one."""
MAX_PAUSE_SECONDS: Final = 300.0
"""Longest pause: if storage fails, a thousand jobs may list Events at the same time."""
PODS_PER_LOOK: Final = 3
EVENTS_PER_POD: Final = 50
_REASONS: Final = MappingProxyType(
    {
        "FailedMount": Reason.VOLUME_MOUNT_FAILED,
        "FailedMapVolume": Reason.VOLUME_MOUNT_FAILED,
        "FailedAttachVolume": Reason.VOLUME_MOUNT_FAILED,
        "FailedCreatePodSandBox": Reason.CONTAINER_CANNOT_RUN,
    }
)
"""Reasons of Events by kubelet and volume controller about a pod that cannot start."""
_SUMMARY: Final = "Unable to attach or mount volumes"
"""Start of Events that name the missing volumes but not the cause."""


def unprovisioned(claim: Document, events: Iterable[Document]) -> Cause:
    """Return why a claim has no volume, by the newest warning about it. Pure."""
    newest = max(events, key=_relevance, default={})
    why = text(newest.get("message")) or "it is being provisioned"
    message = one_line(f"the volume claim {name_of(claim)} has no volume yet: {why}")
    return Cause(reason=Reason.VOLUME_UNAVAILABLE, message=message)


def waiting_from_events(events: Iterable[Document]) -> Cause | None:
    """Return why a pod does not start, by the newest warning about it; ``None`` if there is none. Pure."""
    relevant = [event for event in events if text(event.get("reason")) in _REASONS]
    newest = max(relevant, key=_relevance, default=None)
    if newest is None:
        return None
    reason, message = text(newest.get("reason")), text(newest.get("message"))
    return Cause(reason=_REASONS[reason], message=one_line(f"{reason}: {message}" if message else reason))


def _relevance(event: Document) -> tuple[bool, datetime]:
    times = (
        event.get("lastTimestamp"),
        as_object(event.get("series")).get("lastObservedTime"),
        event.get("eventTime"),
        meta(event).get("creationTimestamp"),
    )
    last = max((found for value in times if (found := time(value))), default=EPOCH)
    return not text(event.get("message")).startswith(_SUMMARY), last


@dataclass(eq=False)
class HoldUps:
    """Finds out why pods of one job do not start, and records it in the cache.

    Pods with the fewest checks come first, then aggregators, then clients in order.
    """

    api: KubeClient
    cache: PodCache
    clock: Callable[[], datetime]

    def __post_init__(self) -> None:
        self._looks: dict[str, int] = {}
        """Number of checks of each pod that is held up."""
        self._was_refused = False

    async def run(self) -> None:
        """Check the Events whenever a pod is held up; until cancelled."""
        while True:
            now, held = self.clock(), self.cache.held_up()
            overdue = [pod for pod in held if pod.since + PATIENCE <= now]
            if not overdue:
                # A pod that gets held up during this pause is not overdue before its end.
                first = min([now, *(pod.since for pod in held)])
                await asyncio.sleep((first + PATIENCE - now).total_seconds())
                continue
            try:
                await self._look(overdue)
                pause = min(PAUSE_SECONDS * max(1, *self._looks.values()), MAX_PAUSE_SECONDS)
            except ApiError as error:
                is_refused = isinstance(error, ApiRefusedError)
                if not (is_refused and self._was_refused):
                    log.warning("cannot list the Events of pods that do not start: %s", error)
                self._was_refused |= is_refused
                pause = MAX_PAUSE_SECONDS if is_refused else PAUSE_SECONDS
            await asyncio.sleep(pause)

    async def _look(self, held: list[HeldUp]) -> None:
        self._looks = {pod.uid: self._looks.get(pod.uid, 0) for pod in held}
        held.sort(key=lambda pod: (self._looks[pod.uid], pod.role, pod.index))
        for pod in held[:PODS_PER_LOOK]:
            self._looks[pod.uid] += 1
            self.cache.explain(pod.uid, await self._explain(pod))

    async def _explain(self, pod: HeldUp) -> Cause | None:
        for name in pod.claims:
            claim = await self.api.get(CLAIMS, self.cache.key.namespace, name)
            if claim is not None and as_object(claim.get("status")).get("phase") == "Pending":
                return unprovisioned(claim, await self._warnings(uid_of(claim)))
        return None if pod.claims else waiting_from_events(await self._warnings(pod.uid))

    async def _warnings(self, uid: str) -> list[Document]:
        fields = f"involvedObject.uid={uid},type=Warning"
        return await self.api.list(EVENTS, self.cache.key.namespace, fields=fields, limit=EVENTS_PER_POD)


WATCHED: Final = f"{MANAGED_BY_LABEL}={MANAGER},{JOB_UID_LABEL}"
"""Label selector for the pods of all jobs."""


@dataclass(eq=False)
class KubePods:
    """`fedjob_operator.ports.Pods` on the API server."""

    api: KubeClient
    cache: PodCache
    settings: JobSettings
    job_key: str
    """Key from which the job's credentials are derived."""
    failed: Callable[[], None] = lambda: None
    """Called after a request without a usable answer: the cache may be out of date."""

    def __post_init__(self) -> None:
        self.key = self.cache.key
        self._creating = asyncio.Lock()
        self._created: set[tuple[Kind, str]] = set()
        """Kind and name of the objects that pods need."""
        self._keeps_volumes = False
        self._volumes = Volumes(self.api, self.key)

    def pods(self) -> tuple[PodView, ...]:
        """Return the pods of the job as last seen."""
        return self.cache.pods()

    async def refresh(self, job: FederatedJob | None) -> None:
        """List the job's pods, since a watch can miss deletions. Create the Service again if it was deleted."""
        mark = self.cache.mark()
        documents = await self.api.list(PODS, self.key.namespace, labels=f"{JOB_UID_LABEL}={self.key.uid}")
        self.cache.replace(documents, mark=mark)
        self._created.clear()  # created again for the next pod, in case they were deleted
        if job is not None and documents:
            service = await self.api.get(SERVICES, self.key.namespace, service_name(job))
            if service is None:
                await self._create(SERVICES, aggregator_service(job))

    async def create(self, job: FederatedJob, action: CreatePod) -> None:
        """Create a pod and the objects that it needs, unless they exist already."""
        try:
            pod = build_pod(job, action, self.settings)
        except ValueError as error:
            raise CallError(str(error), code=Reason.INVALID_POD_TEMPLATE) from error
        try:
            await self._create_needed(job, action)
            mark = self.cache.mark()
            self.cache.answered(await self._create(PODS, pod, job.status.volume), mark=mark)
        except ApiError as error:
            self.failed()
            raise _call_error(f"pod {name_of(pod)} cannot be created", error) from error

    async def _create_needed(self, job: FederatedJob, action: CreatePod) -> None:
        # With standbys, a volume may be deleted for good: the next pod starts with an empty one.
        is_replica = action.role is PodRole.AGGREGATOR and job.spec.aggregator.replicas > 1
        async with self._creating:
            for kind, document in self._needed(job, action):
                if (kind, name_of(document)) not in self._created or (is_replica and kind is CLAIMS):
                    await self._create(kind, document, job.status.volume)
                    if is_replica and kind is CLAIMS:
                        self._volumes.recorded = None
                    self._created.add((kind, name_of(document)))

    async def keep_volumes(self, job: FederatedJob) -> None:
        """Prepare the aggregators' claims to outlive the job."""
        try:
            if not self._volumes.is_kept(job):
                async with self._creating:
                    await self._volumes.keep(job)
                    self._keeps_volumes = True
        except ApiError as error:
            message = f"cannot record the job on its volume claim: {error}"
            raise CallError(message, code=Reason.VOLUME_UNAVAILABLE) from error

    async def serve(self, job: FederatedJob, serving: Serving) -> None:
        """Create or scale the Deployment that serves the job's model."""
        try:
            wanted = server_deployment(job, serving, self.settings)
        except ValueError as error:
            raise CallError(str(error), code=Reason.INVALID_POD_TEMPLATE) from error
        try:
            await self._create(SECRETS, pod_secret(job, self.job_key, SERVER_ROLE, 0))
            if self.settings.network is not None:
                await self._create(POLICIES, server_policy(job))
            await self._create(SERVICES, server_service(job, serving), job.status.volume)
            found = await self._create(DEPLOYMENTS, wanted, job.status.volume)
            spec = as_object(found.get("spec"))
            template = as_object(spec.get("template"))
            if label(template, KEY_LABEL) != (job.status.key_id or ""):
                template = wanted["spec"]["template"]  # the credentials are derived from another key
            changed = {**spec, "replicas": serving.replicas, "template": template}
            if changed != spec:
                await self.api.replace(DEPLOYMENTS, self.key.namespace, {**found, "spec": changed})
        except ApiError as error:
            raise _call_error(f"cannot create the model servers of job {job.metadata.name}", error) from error

    async def delete(self, action: DeletePod) -> None:
        """Delete exactly this pod, unless it is gone already."""
        uid = pod_uid(action.pod.incarnation)
        name = pod_name(self.key.name, action.pod.role, action.pod.index, action.pod.ordinal)
        mark = self.cache.mark()
        try:
            left = await self.api.delete(PODS, self.key.namespace, name, uid=uid, grace_seconds=GRACE_SECONDS)
        except ApiError as error:
            self.failed()
            raise CallError(f"pod {name} cannot be deleted: {error}") from error
        if left is None:
            self.cache.remove(uid)
        elif meta(left).get("deletionTimestamp"):
            self.cache.answered(left, mark=mark)

    async def check(self, job: FederatedJob) -> PodCheck:
        """Validate one pod of each kind with a dry run. Then take the volume that a new job continues."""
        answers = await asyncio.gather(*(self._check(job, where, action) for where, action in _samples(job)))
        problem = next((answer for answer in answers if answer), None)
        problem = problem or await shape_problem(self.api, job, self.settings)
        check = PodCheck(generation=job.metadata.generation, problem=problem[:MAX_MESSAGE] if problem else None)
        if problem or job.status.volume or job.status.start_time:
            return check
        try:
            return replace(check, record=await self._volumes.take(job))
        except VolumeRefusedError as error:
            return replace(check, problem=str(error)[:MAX_MESSAGE], reason=error.reason)
        except ApiError as error:
            raise CallError(f"cannot look for a kept volume: {error}", code=Reason.VOLUME_UNAVAILABLE) from error

    async def _check(self, job: FederatedJob, where: str, action: CreatePod) -> str | None:
        try:
            pod = build_pod(job, action, self.settings)
            await self.api.create(PODS, self.key.namespace, pod, dry_run=True)
        except ValueError as error:
            return f"{where}: {error}"
        except ApiRefusedError as error:
            # The pod is valid if one of that name exists, or if only the quota is exhausted.
            is_valid = error.is_conflict or _is_quota(error) or _is_ending(error)
            return None if is_valid else f"{where}: {error}"
        except ApiError as error:
            raise CallError(f"{where} cannot be checked: {error}") from error
        return None

    def _needed(self, job: FederatedJob, action: CreatePod) -> list[tuple[Kind, Document]]:
        """Return the objects that a pod needs."""
        documents: list[tuple[Kind, Document]] = [(SERVICES, aggregator_service(job))]
        if (SECRETS, pod_secret_name(job, action.role, action.index)) not in self._created:  # it has thousands of keys
            documents.append((SECRETS, pod_secret(job, self.job_key, action.role, action.index)))
        if self.settings.network is not None:
            documents.append((POLICIES, network_policy(job, self.settings.network)))
            if job.status.origin is not None:
                documents.append((POLICIES, origin_policy(job, job.status.origin)))
            if has_external(job):
                documents.append((POLICIES, registration_policy(job)))
        is_aggregator = action.role is PodRole.AGGREGATOR
        if is_aggregator:
            documents.append((SECRETS, token_secret(job, self.job_key, READER_SECRET)))
            if has_external(job):
                documents.append((SECRETS, token_secret(job, self.job_key, REGISTRATION_SECRET)))
        has_rounds = self._keeps_volumes or _has_rounds(job.status)
        claim = aggregator_claim(job, action.index, has_rounds=has_rounds) if is_aggregator else None
        if claim is not None and not is_finished(job.status):  # a finished job needs the volume with the model
            documents.append((CLAIMS, claim))
        if action.role is PodRole.CLIENT:
            documents += [(CLAIMS, claim) for claim in client_claims(job, action.index).values()]
        return documents

    async def _create(self, kind: Kind, document: Document, kept: KeptVolume | None = None) -> Document:
        """Create an object; return the existing one if it belongs to this job, or to the ``kept`` volume."""
        try:
            return await self.api.create(kind, self.key.namespace, document)
        except ApiRefusedError as error:
            if error.reason != "AlreadyExists":
                raise
        name = name_of(document)
        if kind is SECRETS:
            return document  # its name contains the job's unique id, and there is no permission to read it
        found = await self.api.get(kind, self.key.namespace, name)
        if found is not None and (self._is_ours(found) or (kept and kind is CLAIMS and job_of(found) is None)):
            if kind is CLAIMS and meta(found).get("deletionTimestamp"):
                raise CallError(f"the volume claim {name} is still being deleted; trying again")
            return found
        owner = job_of(found) if found else self.key
        if kept and found and is_leftover(found, self.key.name):
            await self.api.delete(kind, self.key.namespace, name, uid=uid_of(found))
        elif owner is None or owner.name != self.key.name:
            raise CallError(f"{kind.plural}/{name} belongs to another owner: delete it, or rename the job")
        raise NameInUseError(
            f"{kind.plural}/{name} of the previous job of this name is still being deleted; trying again"
        )

    def _is_ours(self, document: Document) -> bool:
        # A claim may have no owner, so that it outlives its job.
        has_owner = bool(meta(document).get("ownerReferences"))
        return job_of(document) == self.key or (not has_owner and label(document, JOB_UID_LABEL) == self.key.uid)


def _samples(job: FederatedJob) -> list[tuple[str, CreatePod]]:
    """Return one pod of each kind with the part of the spec that defines it."""
    samples = [("spec.aggregator.template", CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=0))]
    for entry in job.status.layout:
        position = next(number for number, group in enumerate(job.spec.client_groups) if group.name == entry.group)
        if entry.count and job.spec.client_groups[position].external is None:
            action = CreatePod(role=PodRole.CLIENT, index=entry.first, ordinal=0)
            samples.append((f"spec.clientGroups[{position}].template", action))
    if needs_evaluator(job):
        samples.append(("spec.evaluation.template", CreatePod(role=PodRole.EVALUATOR, index=0, ordinal=0)))
    return samples


def _has_rounds(status: FederatedJobStatus) -> bool:
    """Return whether round 1 was started."""
    return status.rounds.committed > 0 or (status.current_round is not None and status.current_round.number > 0)


def _is_quota(error: ApiRefusedError) -> bool:
    return error.status == 403 and "exceeded quota" in str(error)


def _is_ending(error: ApiRefusedError) -> bool:
    """Return whether the namespace is being deleted, and the job with it."""
    return error.status == 403 and "because it is being terminated" in str(error)


def _call_error(what: str, error: ApiError) -> CallError:
    code: str | None = None
    if isinstance(error, ApiRefusedError):
        if _is_quota(error):
            code = Reason.QUOTA_EXCEEDED
        elif error.status in (400, 403, 422) and not _is_ending(error):
            code = Reason.POD_REFUSED
    return CallError(f"{what}: {error}", code=code)


def through_api_server(server: str, cache: PodCache, url: str) -> str:
    """Map the URL of a pod to the API server's proxy for this pod.

    Only the operator's own calls use the proxy; tasks contain the pods' URLs. The proxy forwards the header with the
    credential, and removes our ``Authorization``.
    """
    parts, key = urlsplit(url), cache.key
    pod = next((pod for pod in cache.pods() if pod.url == f"{parts.scheme}://{parts.netloc}"), None)
    if pod is None:
        raise CallError(f"{url}: there is no ready pod at this address")
    name = pod_name(key.name, pod.role, pod.index, pod.ordinal)
    query = f"?{parts.query}" if parts.query else ""
    return f"{server}/api/v1/namespaces/{key.namespace}/pods/{name}:{parts.port}/proxy{parts.path}{query}"
