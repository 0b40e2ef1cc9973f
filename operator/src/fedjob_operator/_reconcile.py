"""The reconcile loop: observe, decide, perform, write the status once, and start again when something changes.

The operator runs one `Reconciler` for each job, and ``fedjob run`` one for its only job. Their differences are behind
four ports: the store of the resource, pods, calls to programs, and a federation's hub. One turn of the loop is a pass.

The loop never waits for a call, so that one dead client cannot block the others. Correctness does not depend on the
answers that it remembers: after a restart all programs are asked again, and every call is idempotent.

Two operators cannot overwrite each other. A status write carries the resource version, and the rejected writer decides
again. Each operator also claims the job when it takes over: it raises the term, a counter in the status. Aggregators
refuse calls with a lower one.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime

from fedjob_operator._api.resolve import sites_of
from fedjob_operator._api.status import FederatedJobStatus, has_ended
from fedjob_operator._api.types import ConditionType
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._build.job_scope import analysis_of, pins_of
from fedjob_operator._core.decide import decide
from fedjob_operator._core.lifecycle.acceptance import as_accepted
from fedjob_operator._core.lifecycle.upgrade import needs_move
from fedjob_operator._core.scheduling.startup import claimed
from fedjob_operator._core.state import actions
from fedjob_operator._core.state.actions import Action
from fedjob_operator._core.state.conditions import is_finished, is_progress_only
from fedjob_operator._core.state.contention import Contender, Contention
from fedjob_operator._core.state.context import LOCAL, Platform, Step
from fedjob_operator._core.state.observed import (
    Direction,
    ModelServersSeen,
    Observed,
    PodLog,
    PodPhase,
    PodRole,
    PodView,
)
from fedjob_operator._observations import Observations
from fedjob_operator._performer import Performer
from fedjob_operator._ports import (
    Answer,
    CallError,
    Hub,
    JobStore,
    Pods,
    Programs,
    StatusConflictError,
    StoreUnavailableError,
    UnreadableJobError,
    UnreadableRestingJobError,
)
from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._runtime.concurrency import wait_while

log = logging.getLogger(__name__)

RESYNC_SECONDS = 60.0
"""Longest time between two passes, or two reads of an invalid resource, in case an event was lost."""
FIRST_PAUSE_SECONDS = 0.1
"""Pause after the resource could not be read or written; doubled with each further failure."""
MAX_PAUSE_SECONDS = 5.0
STAND_DOWN_SECONDS = 15.0
"""Pause after another operator took the job over, so that two operators do not keep taking it from each other."""
STAND_DOWN_GROWTH = 4.0
MAX_STAND_DOWN_SECONDS = 600.0
QUIET_SECONDS = 1800.0
"""Time without a takeover after which the pause starts over."""
CLOCK_SECONDS = 0.001
"""Shortest wait; timers are not more precise."""
GLANCE_SECONDS = 1.0
"""Interval at which the loop reads the clock during a round."""
STANDSTILL_SECONDS = 3.0
"""A longer time between two readings is a pause, as after Ctrl-Z or a laptop's sleep. Time limits then begin anew."""
KNOWN_VERSIONS = 32
"""Number of recent resource versions that the loop remembers, to tell its own writes from those of others."""
STALE = "the API server returned an outdated version"
"""An outdated version is not used: a write based on it would be refused again and again."""
OnChange = Callable[[FederatedJob, FederatedJobStatus], None]
"""Called after each status write with the new version of the job and the status before."""


@dataclass(slots=True)
class Takeovers:
    """Recent takeovers of the job by another operator: two operators without a common Lease repeat them forever."""

    count: int = 0
    last: datetime | None = None

    def stand_down_seconds(self, now: datetime) -> float:
        """Count a takeover; return how long to leave the job alone."""
        if self.last is not None and (now - self.last).total_seconds() > QUIET_SECONDS:
            self.count = 0
        self.last = now
        self.count += 1
        exponent = min(self.count - 1, 16)  # a larger power could overflow
        return min(STAND_DOWN_SECONDS * STAND_DOWN_GROWTH**exponent, MAX_STAND_DOWN_SECONDS)


@dataclass(eq=False, kw_only=True)
class Reconciler:
    """Drives one job."""

    store: JobStore
    pods: Pods
    programs: Programs
    clock: Callable[[], datetime]
    on_change: OnChange
    on_pass: Callable[[float], None] = lambda _: None
    """Called after each pass with its duration in seconds, including the status write."""
    platform: Platform = LOCAL
    others_lack_room: Callable[[], bool] = lambda: False
    """Returns whether a pod of any job waits for resources that others hold."""
    contention: Callable[[], Contention | None] = lambda: None
    """Returns the job's view of all that lack GPUs."""
    contend: Callable[[Contender | None], None] = lambda _: None
    """Called with the job as those see it, once its status is stored."""
    read_log: Callable[[PodView], Awaitable[PodLog]] | None = None
    """Returns the end of a pod's log; only pods with several containers need it."""
    save_log: Callable[[FederatedJob, PodView], Awaitable[None]] | None = None
    """Called before a pod is deleted, if its log would go with it."""
    direct: Callable[[FederatedJob, Observed], Direction] | None = None
    """Called before each decision if another program directs the rounds."""
    hub: Hub | None = None
    """Only jobs of a federation need it."""

    def __post_init__(self) -> None:
        self._woken = asyncio.Event()
        self._takeovers = Takeovers()
        self._leaving: dict[str, datetime] = {}
        """Incarnations of the pods whose deletion waits for their log, and since when."""
        self._store_failures = 0
        self._job: FederatedJob | None = None
        """The job as last read or written; ``None`` before it is claimed."""
        self._must_read = True
        self._versions: deque[str] = deque(maxlen=KNOWN_VERSIONS)
        self._refused_version: str | None = None
        """Version on which the last refused write was based."""
        self._reported_version: str | None = None
        """Version in the last call of `changed` that no pass has looked at yet."""
        self._last_write: float | None = None
        self._last_glance = self.clock()
        self._next_glance: asyncio.TimerHandle | None = None
        self._scope: JobScope | None = None
        self._scope_inputs: object = None
        """The values from which `_scope` was built."""
        self._begin()

    def _begin(self) -> None:
        """Start without observations and without running actions."""
        self._observations = Observations(self.clock(), has_rival=self._takeovers.count > 0)
        self._performer = Performer(self.perform, self._observations, self.wake, self.clock)

    def wake(self) -> None:
        """Start a pass: something about the job's pods changed."""
        self._woken.set()

    def changed(self, version: str = "") -> None:
        """Read the resource again, unless this ``resourceVersion`` was read or written here; empty is unknown."""
        self._reported_version = version
        self._woken.set()

    def want_model(self) -> None:
        """Record that another job is about to fetch this job's model."""
        self._observations.update(model_wanted_at=self.clock())
        self.wake()

    def stop(self) -> None:
        """End the job with its last model."""
        self._observations.update(is_stopped=True)
        self.wake()

    async def run(self) -> FederatedJob | None:
        """Drive the job until it is finished and its clients are gone, or, on a cluster, until it is deleted.

        Return the finished job, or ``None`` when the resource is gone.
        """
        try:
            while True:
                try:
                    return await self._drive()
                except StatusConflictError:
                    log.info("the job changed since it was read; reading it again")
                    self._must_read = True
                except StoreUnavailableError as error:
                    await self._pause(str(error))
                except UnreadableJobError as error:
                    self.contend(None)
                    await self._until_changed(error)
        finally:
            self.contend(None)
            await self._performer.close()

    async def _drive(self) -> FederatedJob | None:
        """Drive the job as `run` does, until the store raises an error."""
        loop = asyncio.get_running_loop()
        while True:
            self._woken.clear()
            if self._is_outdated() or self._must_read:
                self._must_read = True  # until it succeeds
                self._job = await self._read()
                self._must_read = False
                continue
            job = self._job
            if job is None:
                return None

            started = loop.time()
            now = self._glance()
            seen = self._observe(job)
            decision = decide(job, seen, now, platform=self.platform)
            self._performer.start(job, decision.actions)

            # Most passes return the same object, which saves comparing a large status.
            is_changed = decision.status is not job.status and decision.status != job.status
            held_back = self._held_back(job.status, decision.status) if is_changed else 0.0
            if is_changed and held_back <= 0.0:
                try:
                    self._job = await self._write(job, decision.status)
                finally:
                    self.on_pass(loop.time() - started)
                self._last_write = loop.time()
                self.on_change(self._job, job.status)
                is_reopened = has_ended(job.status) and not has_ended(decision.status)
                has_new_pods = decision.status.correction != job.status.correction
                if is_reopened or has_new_pods:
                    # The answers so far are about the job's end, or about its earlier spec.
                    await self._performer.close()
                    self._begin()
                continue
            self.on_pass(loop.time() - started)
            if is_finished(decision.status) and not decision.actions and not self.platform.looks_after_finished:
                return job
            self.contend(decision.contender)
            await self._wait(decision, now, held_back)

    def _glance(self) -> datetime:
        """Return the time, and note whether this process has stood still."""
        now = self.clock()
        if (now - self._last_glance).total_seconds() > STANDSTILL_SECONDS:
            self._observations.update(continued_at=now)
        self._last_glance = now
        return now

    def _observe(self, job: FederatedJob) -> Observed:
        """Return the known state of the job's pods and programs, without calling any of them."""
        seen = self._observations.look(self._pods(), others_lack_room=self.others_lack_room())
        if contention := self.contention():
            seen = replace(seen, contention=contention)
        if self.direct:
            seen = replace(seen, direction=self.direct(job, seen))
        if job.status.federation:
            seen = replace(seen, analysis=self._job_scope(job))
        return seen

    def _pods(self) -> tuple[PodView, ...]:
        pods = self.pods.pods()
        if not self._leaving:
            return pods
        return tuple(self._marked_if_leaving(pod) for pod in pods)

    def _marked_if_leaving(self, pod: PodView) -> PodView:
        """Show a running pod whose deletion has begun as stopping, so that it gets no further task."""
        since = self._leaving.get(pod.incarnation)
        if since is None or pod.phase not in (PodPhase.STARTING, PodPhase.READY):
            return pod
        return replace(pod, phase=PodPhase.STOPPING, since=since, url=None, exit=None, waiting=None)

    async def _delete(self, job: FederatedJob, action: actions.DeletePod) -> None:
        try:
            if self.save_log:
                self._leaving[action.pod.incarnation] = self.clock()
                await self.save_log(job, action.pod)
            await self.pods.delete(action)
        finally:
            self._leaving.pop(action.pod.incarnation, None)

    async def perform(self, job: FederatedJob, action: Action) -> Answer:
        """Perform an action through its port."""
        match action:
            case actions.CreatePod():
                await self.pods.create(as_accepted(job, self.platform), action)  # the code is prepared before that
                return None
            case actions.DeletePod():
                await self._delete(job, action)
                return None
            case actions.ReadLog():
                return await self.read_log(action.pod) if self.read_log else PodLog(text="")
            case actions.CheckPods():
                return await self.pods.check(as_accepted(job, self.platform))
            case actions.ServeModel():
                assert job.status.serving is not None
                await self.pods.serve(job, job.status.serving)
                return ModelServersSeen(replicas=action.replicas, at=self.clock())
            case actions.DeleteJob():
                await self.store.delete(job)
                return None
            case actions.ConfigureClient():
                config = client_config(job, role=PodRole.CLIENT, index=action.pod.index)
                return await self.programs.perform(replace(action, config=config))
            case actions.OpenRound() if action.round > 0:
                await self.pods.keep_volumes(job)  # from here on they have trained models, which may outlive the job
                return await self.programs.perform(action)
            case actions.FindOrigin():
                return await self.store.find_origin(action)
            case actions.ListSites() | actions.Announce() | actions.ShareReport():
                return await self._call_hub(job, action)
            case actions.Call():
                return await self.programs.perform(action)

    async def _call_hub(self, job: FederatedJob, action: actions.HubCall) -> Answer:
        if self.hub is None:
            raise CallError("this program has no access to federations", code=Reason.FEDERATION_NOT_FOUND)
        return await self.hub.perform(job, action)

    def _job_scope(self, job: FederatedJob) -> JobScope | None:
        """Return the settings that the sites of the job's federation have to approve; cached until they change."""
        # Pins are the values that the spec leaves open, such as the digests of code and initial model.
        pins = pins_of(job, self.hub.code_digest, self.hub.init_digest) if self.hub else pins_of(job)
        edits = (job.metadata.generation, job.status.edits, job.status.restart)
        inputs = (edits, job.training_uid, job.status.layout, sites_of(job.spec), pins)
        if inputs != self._scope_inputs:
            self._scope_inputs = inputs
            self._scope = None
            if pins is not None:
                with suppress(ValueError, LookupError):  # the decision reports an invalid spec
                    self._scope = analysis_of(job, pins)
        return self._scope

    def _is_outdated(self) -> bool:
        """Return whether a version was reported that was neither read nor written here."""
        reported = self._reported_version
        self._reported_version = None
        return reported is not None and reported not in self._versions

    def _held_back(self, before: FederatedJobStatus, after: FederatedJobStatus) -> float:
        """Return the seconds until a new status may be written: mere progress is not written at every step."""
        if self._last_write is None or before.rounds != after.rounds or not is_progress_only(before, after):
            return 0.0
        left = self._last_write + self.platform.progress_seconds - asyncio.get_running_loop().time()
        return left if left > CLOCK_SECONDS else 0.0

    async def _read(self) -> FederatedJob | None:
        """Read the job; start a new term, which fences off the previous operator, before acting on it."""
        previous = self._job
        fresh = await self.store.read()
        if fresh is None:
            if previous and self.hub:
                await self.hub.forget(previous)
            return None
        version = fresh.metadata.resource_version
        if previous:
            is_earlier_version = version != previous.metadata.resource_version and version in self._versions
            if is_earlier_version:
                raise StoreUnavailableError(STALE)
        if version == self._refused_version:
            await self._pause(STALE)
        self._versions.append(version)
        if previous is None:
            return await self._claim(fresh)
        is_taken_over = fresh.status.term > previous.status.term
        if is_taken_over:
            await self._stand_down(fresh.status.term)
            return await self._read()
        is_accepted = bool(fresh.status.layout)
        is_spec_edited = fresh.metadata.generation != previous.metadata.generation
        if is_spec_edited and not is_accepted:
            # The answers so far may be about another federation than the corrected spec names.
            await self._performer.close()
            self._begin()
        return fresh

    async def _claim(self, job: FederatedJob) -> FederatedJob:
        """Write a new term into the job's status. A finished job needs one only if the operator's key has changed."""
        # A job of another release may be held. Its own operator can take its pods back only under their key.
        key_id = job.status.key_id if needs_move(job) else self.platform.key_id
        if is_finished(job.status) and job.status.key_id == key_id:
            return job
        return await self._write(job, claimed(job.status, self.clock(), key_id))

    async def _write(self, job: FederatedJob, status: FederatedJobStatus) -> FederatedJob:
        """Write a status; return the new version of the job."""
        try:
            written = await self.store.write_status(job, status)
        except StatusConflictError:
            self._refused_version = job.metadata.resource_version
            raise
        self._versions.append(written.metadata.resource_version)
        self._store_failures = 0
        return written

    async def _stand_down(self, term: int) -> None:
        """Leave the job to another operator for a while, and forget all observations.

        They may be older than the other operator's status: compared with it, an old state of the aggregator would look
        like lost checkpoints.
        """
        self.contend(None)
        await self._performer.close()
        seconds = self._takeovers.stand_down_seconds(self.clock())
        log.warning("another operator runs this job in term %d, pausing for %g s", term, seconds)
        await asyncio.sleep(seconds)
        self._job = None
        self._begin()

    async def _pause(self, why: str) -> None:
        """Back off after a failure of the store. Failures count across passes, which a retry library would not do."""
        self._store_failures += 1
        self.contend(None)  # other jobs must not wait for one that cannot store its part
        log.warning("cannot read or write the job: %s; trying again", why)
        await asyncio.sleep(backoff_seconds(self._store_failures, FIRST_PAUSE_SECONDS, MAX_PAUSE_SECONDS))

    async def _until_changed(self, error: UnreadableJobError) -> None:
        """Wait until an invalid resource is changed."""
        log.warning("the job is invalid: %s; waiting until it is changed", error)
        self._reported_version = None
        seconds = None if isinstance(error, UnreadableRestingJobError) else RESYNC_SECONDS
        await wait_while(lambda: self._reported_version is None, self._woken, seconds)

    async def _wait(self, decision: Step, now: datetime, held_back: float) -> None:
        """Wait for an event, but not beyond the time that the decision names."""
        seconds = RESYNC_SECONDS
        if decision.wake_at is not None:
            until_wake_up = max((decision.wake_at - now).total_seconds(), 0.0)
            seconds = min(seconds, until_wake_up)
        if held_back > 0.0:
            seconds = min(seconds, held_back)
        if decision.status.current_round and not decision.status.holds(ConditionType.SUSPENDED):
            self._keep_glancing()
        try:
            await wait_while(lambda: not self._woken.is_set(), self._woken, seconds)
        finally:
            if self._next_glance:
                self._next_glance.cancel()

    def _keep_glancing(self) -> None:
        self._glance()
        self._next_glance = asyncio.get_running_loop().call_later(GLANCE_SECONDS, self._keep_glancing)
