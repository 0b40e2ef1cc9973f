"""Watch the jobs of a cluster, and drive each in its own task while this operator holds the Lease.

`Watches` pass events to the `Supervisor`, which keeps a `JobDriver` for each job. A finished or suspended job *rests*:
its driver reacts to events and deadlines, and leaves the search for lost events to the `Sweep`.

kopf watches jobs and pods in its own thread and event loop: it cancels all tasks of its loop when it ends, and it ends
when one watch fails. Then it is restarted, while jobs are driven as before. Only low-level event handlers are used, so
kopf writes nothing: no finalizers, annotations or Events.

Federations and their pods have a second such thread, so that jobs run also where their CRD or rights are missing.

Everything else runs in one event loop, except for the methods that may be called from another thread.
"""

import asyncio
import contextlib
import itertools
import logging
import random
import threading
import time
from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Iterable
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Any, ClassVar, Final

import aiohttp
import kopf
from typing_extensions import override

from fedjob_operator._adapters import metrics
from fedjob_operator._adapters.contenders import Contenders
from fedjob_operator._adapters.hub import HttpHub
from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.disruption_budgets import DisruptionBudgets
from fedjob_operator._adapters.kube.documents import (
    FEDERATIONS,
    JOBS,
    JobKey,
    Kind,
    job_of,
    meta,
    name_of,
    text,
    uid_of,
    version_of,
)
from fedjob_operator._adapters.kube.federations import HUB_PODS, Federations
from fedjob_operator._adapters.kube.hold_ups import HoldUps
from fedjob_operator._adapters.kube.log_saver import LogSaver
from fedjob_operator._adapters.kube.nesting import MAX_DEPTH, UPPER_LEVELS, cut
from fedjob_operator._adapters.kube.pod_cache import PodCache
from fedjob_operator._adapters.kube.pod_logs import read_log
from fedjob_operator._adapters.kube.pods import WATCHED, KubePods
from fedjob_operator._adapters.kube.protection import Protection
from fedjob_operator._adapters.kube.scale_ups import ScaleUps
from fedjob_operator._adapters.kube.store import KubeJobStore
from fedjob_operator._adapters.kube.sweep import Sweep
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import Document, Phase, as_object
from fedjob_operator._api.v1alpha1 import GROUP, PLURAL, VERSION, FederatedJob
from fedjob_operator._core.state.context import Platform
from fedjob_operator._core.state.observed import PodView
from fedjob_operator._ports import CallError, Programs
from fedjob_operator._reconcile import OnChange, Reconciler
from fedjob_protocol._codes.errors import FedJobError, backoff_seconds
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError, ApiUnavailableError
from fedjob_protocol._kubernetes.login import Login
from fedjob_protocol._kubernetes.session import open_session
from fedjob_protocol._runtime.concurrency import cancel_all, wait_while
from fedjob_protocol._runtime.process import task_fields

log = logging.getLogger(__name__)
RESTART_SECONDS: Final = 2.0
WATCH_END_SECONDS: Final = 0.5
"""Time limit for tasks of failed watches to end."""
CHUNK: Final = 50
"""Objects per page of a list."""
JOBS_CHUNK: Final = 5
"""Jobs per page of a list: parsing may take 40 MB for each."""
WATCH_STEADY_SECONDS: Final = 30.0
"""Running time after which restarted watches count as working."""
STOP_SECONDS: Final = 2.5


@dataclass(eq=False)
class Watches:
    """Watches jobs and pods until stopped, and reports events in the event loop in which it was created."""

    login: Login
    supervisor: "Supervisor | Federations"
    """Processes the events of jobs and pods."""
    namespaces: Collection[str] = ()
    """Namespaces to watch; empty is all."""
    monotonic: Callable[[], float] = time.monotonic
    federations: Federations | None = None
    """Processes the events of Federations and their pods. Their watches count for neither readiness nor health."""

    _KIND: ClassVar[Kind] = JOBS
    _PODS: ClassVar[str] = WATCHED

    def __post_init__(self) -> None:
        self._federation_watches: Watches | None = None
        if self.federations:
            self._federation_watches = _FederationWatches(self.login, self.federations, self.namespaces)
        self._call_in_main_loop = asyncio.get_running_loop().call_soon_threadsafe
        self._thread = threading.Thread(target=self._run, name="watches", daemon=True)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stop: asyncio.Event | None = None
        self._is_stopped = threading.Event()
        self._is_ready = threading.Event()
        self._started_at = self.monotonic()
        self._failing_since: float | None = None

    @property
    def is_ready(self) -> bool:
        """Whether the watches are running."""
        return self._is_ready.is_set()

    def failing_seconds(self) -> float:
        """Return how long the watches have kept failing.

        Time without an answer from the API server does not count. May be called from another thread.
        """
        now = self.monotonic()
        since = self._failing_since
        has_recovered = now - self._started_at > WATCH_STEADY_SECONDS
        return 0.0 if since is None or has_recovered else now - since

    def start(self) -> None:
        """Start the thread."""
        self._thread.start()
        if self._federation_watches:
            self._federation_watches.start()

    def stop(self) -> None:
        """Stop; block until the thread has ended, at most for `STOP_SECONDS`."""
        self._is_stopped.set()
        loop = self._loop
        stop = self._stop
        if loop is not None and stop is not None:
            with contextlib.suppress(RuntimeError):  # the loop has just ended by itself
                loop.call_soon_threadsafe(stop.set)
        deadline = time.monotonic() + STOP_SECONDS
        if self._federation_watches:
            self._federation_watches.stop()
        self._thread.join(max(deadline - time.monotonic(), 0))

    def _run(self) -> None:
        while not self._is_stopped.is_set():
            self._started_at = self.monotonic()
            try:
                _run_apart(self._watch)
            except Exception as error:  # noqa: BLE001 - jobs continue regardless of why the watches ended
                if isinstance(error, ApiUnavailableError):
                    self._failing_since = None
                elif not self.failing_seconds():
                    self._failing_since = self.monotonic()
                log.warning("the watches ended, restarting them: %s: %s", type(error).__name__, error)
            self._is_ready.clear()
            self._is_stopped.wait(RESTART_SECONDS)

    async def _watch(self) -> None:
        self._stop = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        if self._is_stopped.is_set():
            return
        await self._wait_until_served()
        if self._is_stopped.is_set():
            return
        ending = asyncio.Event()
        watching = self._loop.create_task(
            kopf.operator(
                registry=self.registry(ending),
                settings=settings_of(self._PODS),
                standalone=True,
                clusterwide=not self.namespaces,
                namespaces=list(self.namespaces),
                stop_flag=self._stop,
                ready_flag=self._is_ready,
            )
        )
        ended = self._loop.create_task(ending.wait())
        await asyncio.wait({watching, ended}, return_when=asyncio.FIRST_COMPLETED)
        # After one watch has failed, kopf 1.45 may wait for the others forever; they are restarted anyway.
        await asyncio.wait({watching}, timeout=WATCH_END_SECONDS)
        if not watching.done():
            raise FedJobError("a watch failed, but the others did not stop; see kopf's messages above")
        watching.result()

    async def _wait_until_served(self) -> None:
        """Wait until the API server knows the resource: kopf looks for it only once."""
        client = KubeClient(self.login)
        try:
            while not self._is_stopped.is_set():
                try:
                    any_namespace = next(iter(self.namespaces), None)
                    await client.list(JOBS, any_namespace, limit=1)
                except ApiRefusedError as error:
                    if not error.is_absent:
                        raise
                    log.warning("the API server does not know %s.%s yet; apply its CRD", PLURAL, GROUP)
                    await asyncio.sleep(RESTART_SECONDS)
                else:
                    return
        finally:
            await client.close()

    def registry(self, ending: asyncio.Event) -> kopf.OperatorRegistry:
        """Return kopf's handlers; ``ending`` is set when it ends."""
        registry = kopf.OperatorRegistry()

        @kopf.on.login(id="login", registry=registry)
        async def begin(**_: Any) -> kopf.AiohttpSession:
            session = open_session(self.login, cut_documents)
            return kopf.AiohttpSession(server=self.login.server, aiohttp_session=session)

        @kopf.on.cleanup(id="end", registry=registry)
        async def end(**_: Any) -> None:
            ending.set()

        @kopf.on.event(GROUP, VERSION, self._KIND.plural, id="job", registry=registry)
        async def on_job(event: kopf.RawEvent, **_: Any) -> None:
            self._call_in_main_loop(self.supervisor.on_event, dict(event["object"]), event["type"] == "DELETED")

        @kopf.on.event("v1", "pods", id="pod", registry=registry)
        async def on_pod(event: kopf.RawEvent, **_: Any) -> None:
            is_from_list = event["type"] is None  # kopf lists all pods when a watch starts
            if is_from_list:
                self._call_in_main_loop(self.supervisor.listed_again)
            self._call_in_main_loop(self.supervisor.on_pod, dict(event["object"]), event["type"] == "DELETED")

        return registry


class _FederationWatches(Watches):
    """Watches Federations and the pods of hubs, once the cluster serves them to this operator."""

    _KIND = FEDERATIONS
    _PODS = HUB_PODS

    @override
    async def _wait_until_served(self) -> None:
        client = KubeClient(self.login)
        failures = 0
        namespaces: Collection[str | None] = self.namespaces or (None,)  # None is the whole cluster
        try:
            while self._stop and not self._is_stopped.is_set():
                try:
                    for namespace in namespaces:
                        await client.list(FEDERATIONS, namespace, limit=1)
                except ApiRefusedError as error:
                    failures += 1
                    if failures == 1:
                        log.warning("ignoring Federations until their CRD and the chart's roles are applied: %s", error)
                    pause = backoff_seconds(failures, RESTART_SECONDS, WATCH_STEADY_SECONDS)
                    await wait_while(lambda: not self._is_stopped.is_set(), self._stop, pause)
                else:
                    return
        finally:
            await client.close()


def _run_apart(work: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Run a coroutine in its own event loop, and cancel leftover tasks; `asyncio.run` would wait for them forever."""
    loop = asyncio.new_event_loop()
    loop.set_exception_handler(lambda _loop, context: log.debug("the watches' event loop: %s", context))
    try:
        loop.run_until_complete(work())
    finally:
        loop.run_until_complete(cancel_all(asyncio.all_tasks(loop), WATCH_END_SECONDS))
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.close()


async def cut_documents(request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Truncate documents that are nested too deeply for kopf, and jobs to the parts that `Supervisor` needs.

    A single deep document would end the watches of all jobs again and again; a few large jobs would fill the memory.
    """
    is_of_jobs = request.url.path.endswith((f"/{PLURAL}", f"/{FEDERATIONS.plural}"))
    if is_of_jobs and "limit" in request.url.query:
        request.url = request.url.update_query(limit=JOBS_CHUNK)
    response = await handler(request)
    levels = UPPER_LEVELS if is_of_jobs else MAX_DEPTH
    response.content = _CutContent(response.content, levels)  # type: ignore[assignment] # has what kopf and aiohttp use
    return response


class _CutContent:
    """Body of a response with one document, or one per line."""

    def __init__(self, inner: aiohttp.StreamReader, levels: int) -> None:
        self._inner = inner
        self._levels = levels
        self.exception = inner.exception
        self.set_exception = inner.set_exception

    async def read(self) -> bytes:
        return cut(await self._inner.read(), self._levels)

    async def iter_chunked(self, size: int) -> AsyncIterator[bytes]:
        rest = b""
        async for chunk in self._inner.iter_chunked(size):
            *lines, rest = (rest + chunk).split(b"\n")
            for line in lines:
                yield cut(line, self._levels) + b"\n"
        yield rest


def settings_of(pods: str = WATCHED) -> kopf.OperatorSettings:
    """Return kopf's settings, with a label selector for pods."""
    settings = kopf.OperatorSettings()
    settings.scanning.disabled = True  # no watch of CRDs and namespaces: fewer permissions; the CRD exists already
    settings.watching.label_selectors["v1", "pods"] = pods
    settings.watching.chunk_size = CHUNK
    settings.watching.server_timeout = 300
    settings.watching.client_timeout = 330
    settings.watching.connect_timeout = 10
    settings.networking.request_timeout = 30
    settings.networking.connect_timeout = 10
    settings.networking.error_backoffs = itertools.repeat(1.0)  # endless: a watch that gives up ends all of them
    settings.queueing.idle_timeout = 0.5
    settings.posting.enabled = False
    settings.posting.loggers = False
    settings.persistence.diffbase_storage = _NoDiffBase()
    settings.execution.max_workers = 1
    return settings


class _NoDiffBase(kopf.DiffBaseStorage):
    """Disables the differences that kopf computes for every event from a copy of the object."""

    @override
    def build(self, **_: Any) -> kopf.BodyEssence:
        return kopf.BodyEssence()

    @override
    def fetch(self, **_: Any) -> kopf.BodyEssence | None:
        return None

    @override
    def store(self, **_: Any) -> None:
        return None


REFRESH_SECONDS: Final = 60.0
"""Interval at which a job is read and its pods are listed, in case a watch lost a deletion; unless the job rests."""
RETRY_SECONDS: Final = 2.0
"""Pause after a failed list, and shortest interval between two lists."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Dependencies:
    """Shared dependencies of the drivers of all jobs."""

    api: KubeClient
    programs: Callable[[KubePods], Programs]
    """Returns the HTTP adapter of a job for its pods."""
    job_key: Callable[[str], str]
    """Returns the key of a job from its unique id."""
    platform: Platform
    clock: Callable[[], datetime]
    on_change: OnChange
    want_model: Callable[[str], tuple[PodView, ...]]
    """Called with the unique id of a job whose model another one is about to fetch; returns the job's pods."""
    login: Login | None = None
    """Reads the logs of failed pods; without it, only their ends are recorded."""
    refusing: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held while the refusal of an invalid spec is written."""
    without_room: set[str] = field(default_factory=set)
    """Unique ids of the pods that wait for resources that others hold."""
    contenders: Contenders = field(default_factory=Contenders)
    """The jobs that lack GPUs."""
    hub: Callable[[KubePods], HttpHub] | None = None
    """Returns a job's adapter for the hub of its federation."""


class JobDriver:
    """Drives one job."""

    def __init__(self, key: JobKey, shared: Dependencies) -> None:
        self._key = key
        self._shared = shared
        self._log_fields: dict[str, object] = {"job": str(key)}
        api = shared.api
        clock = shared.clock
        self.cache = PodCache(key, lambda: self.reconciler.wake(), shared.without_room)  # noqa: PLW0108 - created below
        self._pods = KubePods(api, self.cache, shared.platform.jobs, shared.job_key(key.uid), failed=self.refresh_soon)
        self._hold_ups = HoldUps(api, self.cache, clock)  # reads from Events why pods do not start
        self._scale_ups = ScaleUps(api, self.cache, clock)
        self._budgets = DisruptionBudgets(api, key, shared.platform.jobs, clock)
        self._protection = Protection(api, self.cache, clock)
        self.store = KubeJobStore(
            api,
            key,
            clock,
            refusing=shared.refusing,
            job_key=shared.job_key,
            want_model=shared.want_model,
        )
        self._hub = shared.hub(self._pods) if shared.hub else None
        self.is_deleted = False
        """True if the task ends because the job is deleted, and not because this operator has lost the Lease."""
        reader = partial(read_log, shared.login, key) if shared.login else None
        self.reconciler: Reconciler = Reconciler(
            store=self.store,
            pods=self._pods,
            programs=shared.programs(self._pods),
            hub=self._hub,
            clock=clock,
            on_change=self._changed,
            on_pass=metrics.PASS_DURATIONS.observe,
            platform=shared.platform,
            others_lack_room=lambda: bool(shared.without_room),
            contention=partial(shared.contenders.view, key.uid),
            contend=partial(shared.contenders.report, key.uid, self.cache.changed),
            read_log=reader,
            save_log=LogSaver(api, reader, clock, shared.platform.jobs).save if reader else None,
        )
        self._stale = asyncio.Event()

    def refresh_soon(self) -> None:
        """List the pods again: the cache may be out of date."""
        self._stale.set()

    async def run(self) -> None:
        """Drive the job until it is deleted."""
        task_fields.set(self._log_fields)
        refresh = asyncio.create_task(self._keep_fresh(), name=f"refresh {self._key}")
        hold_ups = asyncio.create_task(self._hold_ups.run(), name=f"hold-ups {self._key}")
        scale_ups = asyncio.create_task(self._scale_ups.run(), name=f"scale-ups {self._key}")
        budgets = asyncio.create_task(self._budgets.run(lambda: self.store.job), name=f"budgets {self._key}")
        protection = asyncio.create_task(self._protection.run(lambda: self.store.job), name=f"protection {self._key}")
        try:
            await self.cache.listed.wait()  # otherwise an existing pod would be created again, and refused
            await self.reconciler.run()
            self.is_deleted = True
        finally:
            self.cache.close()
            # Cancel them together: even on a busy node, all tasks have to end within `END_SECONDS`.
            await cancel_all({refresh, hold_ups, scale_ups, budgets, protection})
            if self.is_deleted and self._hub and self.store.job:
                await self._hub.forget(self.store.job)

    async def _keep_fresh(self) -> None:
        while True:
            try:
                await self._pods.refresh(self.store.job)
            except (ApiError, CallError) as error:
                log.warning("failed to list the pods of job %s, or to keep its Service: %s", self._key, error)
                await asyncio.sleep(RETRY_SECONDS)
                continue
            self._stale.clear()
            self.reconciler.changed()  # the event of the job's deletion may have been lost, too
            await asyncio.sleep(RETRY_SECONDS)
            await self._until_refresh_is_due()

    async def _until_refresh_is_due(self) -> None:
        while True:
            seconds = REFRESH_SECONDS * random.uniform(0.8, 1.0)  # noqa: S311 - jitter
            await wait_while(lambda: not self._stale.is_set(), self._stale, seconds)
            if self._stale.is_set() or not self.store.is_resting:
                return
            self._pods.forget()

    def _changed(self, job: FederatedJob, before: FederatedJobStatus) -> None:
        if job.status.current_round:
            self._log_fields["round"] = job.status.current_round.number
        metrics.ROUNDS.inc(max(job.status.rounds.committed - before.rounds.committed, 0))
        self._budgets.notice(job)
        self._shared.on_change(job, before)


FIRST_BACKOFF_SECONDS: Final = 1.0
MAX_BACKOFF_SECONDS: Final = 60.0
STEADY_SECONDS: Final = 120.0
"""Running time after which a failed task starts again with the shortest back-off."""
END_SECONDS: Final = 5.0
"""Time for the tasks of all jobs to end when this operator stops leading."""
CONTROLLER: Final = f"{GROUP}/operator"


@dataclass(slots=True)
class _Job:
    key: JobKey
    phase: Phase = Phase.PENDING
    driver: JobDriver | None = None
    task: asyncio.Task[None] | None = None


@dataclass(eq=False, kw_only=True)
class Supervisor:
    """Runs one task per job while this operator leads."""

    drive: Callable[[JobKey], JobDriver]
    sweep: Sweep | None = None

    def __post_init__(self) -> None:
        self._jobs: dict[str, _Job] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self.is_leading = False
        """Whether this operator drives the jobs; may be read from another thread."""

    def phases(self) -> Iterable[tuple[str, Phase]]:
        """Return namespace and phase of each job; may be called from another thread."""
        return [(job.key.namespace, job.phase) for job in tuple(self._jobs.values())]

    def jobs(self) -> list[FederatedJob]:
        """Return the jobs that this operator runs; may be called from another thread."""
        return [job for driver in self._drivers() if (job := driver.store.job)]

    def pods(self) -> list[PodView]:
        """Return the pods of these jobs; may be called from another thread."""
        return [part for driver in self._drivers() for pod in driver.cache.pods() for part in pod.parts]

    def _drivers(self) -> list[JobDriver]:
        return [driver for job in tuple(self._jobs.values()) if (driver := job.driver)]

    def _resting(self) -> list[JobDriver]:
        return [driver for driver in self._drivers() if driver.store.is_resting]

    def on_event(self, document: Document, is_deleted: bool) -> None:  # noqa: FBT001 - a callback
        """Process an event of a job."""
        key = JobKey(namespace=text(meta(document).get("namespace")), name=name_of(document), uid=uid_of(document))
        manager = text(as_object(document.get("spec")).get("managedBy")) or CONTROLLER  # never changes
        if not key.uid or manager != CONTROLLER:
            return
        if is_deleted or meta(document).get("deletionTimestamp"):
            # Nothing may be created while the job's dependents are being deleted.
            ended = self._jobs.pop(key.uid, None)
            if ended is not None and ended.driver is not None:
                ended.driver.is_deleted = True
            if ended is not None and ended.task is not None:
                ended.task.cancel()
            return
        job = self._jobs.setdefault(key.uid, _Job(key))
        with contextlib.suppress(ValueError):
            job.phase = Phase(text(as_object(document.get("status")).get("phase")))
        if job.driver is None:
            self._start(job)
        else:
            job.driver.reconciler.changed(version_of(document))

    def on_pod(self, document: Document, is_deleted: bool) -> None:  # noqa: FBT001 - a callback
        """Process an event of a pod; the driver of a job lists its pods when it starts."""
        key = job_of(document)
        job = self._jobs.get(key.uid) if key else None
        if key is None or job is None or job.driver is None:
            return
        if job.key.namespace != key.namespace:  # a pod of another namespace only claims to belong to the job
            return
        if is_deleted:
            job.driver.cache.remove(uid_of(document))
        else:
            job.driver.cache.put(document)

    def want_model(self, job_uid: str) -> tuple[PodView, ...]:
        """Tell the driver of a job that another job is about to fetch its model; return the job's pods."""
        job = self._jobs.get(job_uid)
        if job is None or job.driver is None:
            return ()
        job.driver.reconciler.want_model()
        return job.driver.cache.pods()

    def listed_again(self) -> None:
        """List the pods of all jobs that do not rest: the watch was restarted and may have lost deletions."""
        for driver in self._drivers():
            if not driver.store.is_resting:
                driver.refresh_soon()

    async def lead(self, leads: bool) -> list[str]:  # noqa: FBT001 - a callback
        """Start or stop driving all jobs.

        Return the names of tasks that are still running `END_SECONDS` after their cancellation.
        """
        if leads and not self.is_leading and self.sweep:
            _ = self._run_while_leading(self.sweep.run(self._resting), "sweep")
        self.is_leading = leads
        if leads:
            for job in self._jobs.values():
                self._start(job)
            return []
        return await cancel_all(self._tasks, END_SECONDS)

    def _start(self, job: _Job) -> None:
        if self.is_leading and (job.task is None or job.task.done()):
            job.task = self._run_while_leading(self._keep(job), f"job {job.key}")

    def _run_while_leading(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(work, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _keep(self, job: _Job) -> None:
        """Drive a job until it is deleted; start again after unexpected errors, with a growing back-off."""
        loop = asyncio.get_running_loop()
        failures = 0
        last_cause = ""
        while True:
            started = loop.time()
            try:
                job.driver = self.drive(job.key)
                await job.driver.run()
                break
            except Exception as error:  # an error of one job must not end the others
                ran_steadily = loop.time() - started > STEADY_SECONDS
                failures = 1 if ran_steadily else failures + 1
                pause = backoff_seconds(failures, FIRST_BACKOFF_SECONDS, MAX_BACKOFF_SECONDS)
                metrics.RESTARTS.inc()
                cause = f"{type(error).__name__}: {error}"
                needs_traceback = cause != last_cause
                message = "reconciling job %s failed, retrying in %g s: %s"
                log.exception(message, job.key, pause, cause, exc_info=error if needs_traceback else None)
                last_cause = cause
            finally:
                job.driver = None
            await asyncio.sleep(pause * random.uniform(0.75, 1.0))  # noqa: S311 - jitter
        self._jobs.pop(job.key.uid, None)
