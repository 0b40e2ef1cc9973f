"""The reconcile loop: observe, decide, perform, write the status once, and start again when something changes.

The loop never waits for a call, so that one dead client cannot block the others. Correctness does not depend on the
answers that it remembers: after a restart all programs are asked again, and every call is idempotent.
"""

import asyncio
import logging
import random
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any

from fedjob_operator.api.status import FederatedJobStatus
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.build.config import client_config
from fedjob_operator.core import actions
from fedjob_operator.core.actions import Action, Call
from fedjob_operator.core.conditions import is_finished, is_progress_only
from fedjob_operator.core.context import LOCAL, Platform, Step
from fedjob_operator.core.decide import as_accepted, decide
from fedjob_operator.core.observed import (
    CallFailure,
    Direction,
    ModelServersSeen,
    Observed,
    OriginSeen,
    PodCheck,
    PodRole,
    PodView,
    ReplicaSeen,
    incarnation_of,
)
from fedjob_operator.core.startup import claimed
from fedjob_operator.ports import (
    Answer,
    CallError,
    JobStore,
    Pods,
    Programs,
    StatusConflictError,
    StoreUnavailableError,
    UnreadableJobError,
)
from fedjob_protocol.aggregator_api import (
    AggregatorState,
    CheckpointInfo,
    ClientReplacements,
    Member,
    ReplacedClients,
    RoundView,
)
from fedjob_protocol.client_api import ClientInfo, EvaluationState, EvaluationView, SurveyView, TaskView
from fedjob_protocol.concurrency import cancel_all, wait_while
from fedjob_protocol.errors import ErrorCode, backoff_seconds

log = logging.getLogger(__name__)
_ON_ROUNDS = (actions.OpenRound, actions.WatchRound, actions.ReportFailure, actions.RecordEvaluation)
_OUT_OF_DATE = frozenset(
    {
        ErrorCode.NOT_FOUND,
        ErrorCode.WRONG_BOOT,
        ErrorCode.WRONG_ROUND,
        ErrorCode.WRONG_BASE,
        ErrorCode.ROUND_CLOSED,
        ErrorCode.ROUND_CONFLICT,
        ErrorCode.STALE_ATTEMPT,
        ErrorCode.NOT_LEADER,
    }
)
"""Answers that show that the cached state of an aggregator is out of date: it was restarted in place, or an earlier
answer was lost. The state is read again, as after ``stale-term``, which shows that another operator is active."""


class Observations:
    """Answers and failures since ``began_at``."""

    def __init__(self, began_at: datetime | None = None, *, has_rival: bool = False) -> None:
        self._seen = Observed(began_at=began_at, has_rival=has_rival)
        self._evaluator: str | None = None
        self._members: frozenset[str] = frozenset()

    def look(self, pods: tuple[PodView, ...], *, others_lack_room: bool = False) -> Observed:
        """Return all observations together with the current pods; drop those of programs that are gone."""
        running = {pod.incarnation for pod in pods} | self._members
        if not running.issuperset(self._seen.replicas):
            self.update(replicas={key: replica for key, replica in self._seen.replicas.items() if key in running})
        if not running.issuperset(self._seen.infos):
            self.update(infos={key: info for key, info in self._seen.infos.items() if key in running})
        self._keep_failures(lambda _, failure: failure.incarnation is None or failure.incarnation in running)
        evaluation = self._seen.evaluation
        if evaluation and evaluation.state is EvaluationState.FAILED and self._evaluator not in running:
            self.update(evaluation=None)  # the next evaluator may succeed
        return replace(self._seen, pods=pods, others_lack_room=others_lack_room)

    def update(self, **fields: Any) -> None:
        """Replace some of the observations."""
        self._seen = replace(self._seen, **fields)

    def learn(self, action: Action, answer: Answer) -> None:  # noqa: C901, PLR0912 - one case per answer
        """Record the answer to an action."""
        self._forget_failures(action)
        match action, answer:
            case _, PodCheck():
                self.update(pod_check=answer)
            case _, ModelServersSeen():
                self.update(model_servers=answer)
            case _, OriginSeen():
                self.update(origin=answer)
            case actions.Evaluate(pod=PodView(role=PodRole.EVALUATOR)), EvaluationView():
                self._evaluator = action.pod.incarnation
                self.update(evaluation=answer)
            case actions.Evaluate(), EvaluationView():
                self.update(client_evaluations={**self._seen.client_evaluations, action.pod.index: answer})
            case ((actions.ReadState() | actions.Appoint()), AggregatorState()):
                self._set(action.pod.incarnation, ReplicaSeen(state=answer, round=answer.current))
            case actions.ListReplaced(), ReplacedClients():
                self._learn_replaced(answer.clients)
                self._learn_members(answer.members)
            case actions.AskSummary(), SurveyView():
                known = {key: view for key, view in self._seen.summaries.items() if key in self._seen.infos}
                view = answer.model_copy(update={"question": action.task.question})
                self.update(summaries={**known, action.pod.incarnation: view})
            case actions.Dismiss(), ClientInfo():
                self.update(dismissed=self._seen.dismissed | {action.pod.incarnation})
            case ((actions.FetchInfo() | actions.ConfigureClient()), ClientInfo()):
                self.update(infos={**self._seen.infos, action.pod.incarnation: answer})
            case Call(), RoundView():
                self._learn_round(action.pod.incarnation, answer)
            case actions.StartTask(), TaskView():
                self.update(accepted={**self._seen.accepted, action.pod.index: action.key})
            case _:
                pass

    def fail(self, action: Action, *, code: str | None, message: str, now: datetime) -> None:
        """Record a failed action; of several failures in a row, the first one sets the time."""
        before = self._seen.failures.get(action.key)
        failure = CallFailure(
            code=code,
            message=message,
            since=before.since if before else now,
            incarnation=action.pod.incarnation if isinstance(action, Call) else None,
            round=action.round if isinstance(action, (*_ON_ROUNDS, actions.StartTask)) else None,
        )
        self.update(failures={**self._seen.failures, action.key: failure})
        if code == ErrorCode.STALE_TERM and isinstance(action, Call) and action.pod.relay is None:
            self.update(replicas={})
        elif code in _OUT_OF_DATE and isinstance(action, _ON_ROUNDS):
            self._set(action.pod.incarnation, None)

    def _keep_failures(self, is_kept: Callable[[str, CallFailure], bool]) -> None:
        failures = self._seen.failures
        left = {key: failure for key, failure in failures.items() if is_kept(key, failure)}
        if len(left) < len(failures):
            self.update(failures=left)

    def _forget_failures(self, action: Action) -> None:
        """Drop failures of an action that succeeded, and missing answers of the program that answered it."""
        answered = action.pod.incarnation if isinstance(action, Call) else None
        self._keep_failures(
            lambda key, failure: (
                key != action.key and (failure.code is not None or answered is None or failure.incarnation != answered)
            )
        )

    def _learn_replaced(self, clients: list[ClientReplacements]) -> None:
        requested = {entry.client: entry.generation for entry in clients}
        self.update(replaced={**self._seen.replaced, **requested})

    def _learn_members(self, listed: tuple[Member, ...]) -> None:
        members = {member.client: member for member in listed}
        if members != self._seen.members:
            self._members = frozenset(incarnation_of(member) for member in listed)
            self.update(members=members, dismissed=self._seen.dismissed & self._members)

    def _set(self, incarnation: str, replica: ReplicaSeen | None) -> None:
        """Replace an aggregator's state, or forget it."""
        others = {key: other for key, other in self._seen.replicas.items() if key != incarnation}
        self.update(replicas=others if replica is None else {**others, incarnation: replica})

    def _learn_round(self, incarnation: str, view: RoundView) -> None:
        replica = self._seen.replicas.get(incarnation)
        if replica is None:
            return
        self._learn_replaced(view.replaced)
        if replica.state.boot_id != view.boot_id:
            self._set(incarnation, None)  # restarted in place: read its state again
            return
        before = replica.round
        is_newer = before is None or (view.round, view.attempt) >= (before.round, before.attempt)
        self._set(incarnation, ReplicaSeen(state=_committed(replica.state, view), round=view if is_newer else before))
        if is_newer:
            # Calls about earlier rounds are never repeated.
            self._keep_failures(lambda _, failure: failure.round is None or failure.round >= view.round)


def _committed(state: AggregatorState, view: RoundView) -> AggregatorState:
    """Update a state, which is read once per boot, with a round that was committed since."""
    record = view.record
    if record is None or (state.committed and state.committed.round >= record.round):
        return state
    newest = CheckpointInfo(round=record.round, digest=record.digest, parent=record.parent, bytes=record.model_bytes)
    return state.model_copy(update={"committed": newest})


FIRST_DELAY_SECONDS = 0.1
"""Back-off after the first failure of an action; doubled with each further one."""
MAX_DELAY_SECONDS = 5.0
MAX_POD_DELAY_SECONDS = 30.0
"""Longest back-off of actions on pods: the API server is shared, and a quota does not change in seconds."""
RECHECK_SECONDS = 30.0
"""Interval between checks of pods that were refused."""
ASK_SECONDS = 5.0
"""Interval between requests for the list of clients."""
ORIGIN_SECONDS = 2.0
"""Interval between searches for another job's checkpoint."""
SEEN_SECONDS = 1.0
"""Time for a created or deleted pod to show up, during which the action is not repeated."""
CREATIONS_AT_ONCE = 8


@dataclass(eq=False)
class Performer:
    """Runs actions in the background, each one once at a time, with a back-off after failures."""

    perform: Callable[[FederatedJob, Action], Awaitable[Answer]]
    observations: Observations
    wake: Callable[[], None]
    """Called after each answer or failure, and when an action may be repeated."""
    clock: Callable[[], datetime]

    def __post_init__(self) -> None:
        self._tasks: dict[str, asyncio.Task[None]] = {}
        """By key; each ends when the action may be repeated."""
        self._failures: dict[str, int] = {}
        self._wanted: dict[str, Action] = {}
        self._creating = asyncio.Semaphore(CREATIONS_AT_ONCE)

    def start(self, job: FederatedJob, wanted: Iterable[Action]) -> None:
        """Start the actions of a decision, except those that are running or held back."""
        self._wanted = {action.key: action for action in wanted}
        for key, action in self._wanted.items():
            if key not in self._tasks:
                self._tasks[key] = asyncio.get_running_loop().create_task(self._run(job, action), name=key)

    async def close(self) -> None:
        """Cancel all actions and wait until they have ended.

        Raises:
            TimeoutError: Some did not end, which is a bug.
        """
        if left := await cancel_all(self._tasks.values(), CANCEL_SECONDS):
            raise TimeoutError(f"actions did not end: {', '.join(left)}")

    async def _run(self, job: FederatedJob, action: Action) -> None:
        key = action.key
        try:
            answer = await (self._create if isinstance(action, actions.CreatePod) else self.perform)(job, action)
            self.observations.learn(action, answer)
        except CallError as error:
            seconds = self._fail(action, error.code, str(error))
        except Exception as error:
            # A bug or a broken environment; retry and report it instead of stopping the job silently.
            log.exception("action %s failed", key)
            seconds = self._fail(action, None, f"{type(error).__name__}: {error}")
        else:
            self._failures.pop(key, None)
            seconds = _pause_after(action, answer)
        if seconds:
            self.wake()
            await asyncio.sleep(seconds)
        del self._tasks[key]
        # An accepted task changes nothing until the round ends.
        if seconds or not isinstance(action, actions.StartTask):
            self.wake()

    async def _create(self, job: FederatedJob, action: Action) -> Answer:
        """Create a pod when it is its turn, unless the newest decision no longer wants it."""
        async with self._creating:
            return await self.perform(job, action) if action.key in self._wanted else None

    def _fail(self, action: Action, code: str | None, message: str) -> float:
        """Record a failure; return how long not to repeat the action."""
        key = action.key
        count = self._failures[key] = self._failures.get(key, 0) + 1
        log.debug("%s failed, %d times in a row: %s", key, count, message)
        self.observations.fail(action, code=code, message=message, now=self.clock())
        most = MAX_DELAY_SECONDS if isinstance(action, actions.Call) else MAX_POD_DELAY_SECONDS
        return backoff_seconds(count, FIRST_DELAY_SECONDS, most) * random.uniform(0.5, 1.0)  # noqa: S311 - jitter


def _pause_after(action: Action, answer: Answer) -> float:
    """Return how long not to repeat a successful action that the decision may request again at once."""
    match action:
        case actions.CheckPods() if isinstance(answer, PodCheck) and answer.problem is not None:
            return RECHECK_SECONDS
        case actions.FindOrigin():
            return ORIGIN_SECONDS
        case actions.ListReplaced():
            return ASK_SECONDS
        case actions.CreatePod() | actions.DeletePod() | actions.DeleteJob() | actions.Appoint():
            return SEEN_SECONDS
        case _:
            return 0.0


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
CANCEL_SECONDS = 60.0
"""Time for cancelled actions to end."""
CLOCK_SECONDS = 0.001
"""Shortest wait; timers are not more precise."""
KNOWN_VERSIONS = 32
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
        return min(STAND_DOWN_SECONDS * STAND_DOWN_GROWTH ** min(self.count - 1, 16), MAX_STAND_DOWN_SECONDS)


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
    direct: Callable[[FederatedJob, Observed], Direction] | None = None
    """Called before each decision if another program directs the rounds."""

    def __post_init__(self) -> None:
        self._woken = asyncio.Event()
        self._takeovers = Takeovers()
        self._store_failures = 0
        self._job: FederatedJob | None = None
        """The job as last read or written; ``None`` before it is claimed."""
        self._must_read = True
        self._versions: deque[str] = deque(maxlen=KNOWN_VERSIONS)
        self._refused: str | None = None
        """Version on which the last refused write was based."""
        self._reported: str | None = None
        self._last_write: float | None = None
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
        self._reported = version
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
                    await self._until_changed(error)
        finally:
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
            started, now = loop.time(), self.clock()
            seen = self._observations.look(self.pods.pods(), others_lack_room=self.others_lack_room())
            seen = replace(seen, direction=self.direct(job, seen)) if self.direct else seen
            decision = decide(job, seen, now, platform=self.platform)
            self._performer.start(job, decision.actions)
            held_back = self._held_back(job.status, decision.status)
            if decision.status != job.status and held_back <= 0.0:
                try:
                    self._job = await self._write(job, decision.status)
                finally:
                    self.on_pass(loop.time() - started)
                self._last_write = loop.time()
                self.on_change(self._job, job.status)
                continue
            self.on_pass(loop.time() - started)
            if is_finished(decision.status) and not decision.actions and not self.platform.looks_after_finished:
                return job
            await self._wait(decision, now, held_back)

    async def perform(self, job: FederatedJob, action: Action) -> Answer:
        """Perform an action through its port."""
        match action:
            case actions.CreatePod():
                await self.pods.create(job, action)
                return None
            case actions.DeletePod():
                await self.pods.delete(action)
                return None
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
                await self.pods.keep_volumes(job)
                return await self.programs.perform(action)
            case actions.FindOrigin():
                return await self.store.find_origin(action)
            case actions.Call():
                return await self.programs.perform(action)

    def _is_outdated(self) -> bool:
        """Return whether a version was reported that was neither read nor written here."""
        reported, self._reported = self._reported, None
        return reported is not None and reported not in self._versions

    def _held_back(self, before: FederatedJobStatus, after: FederatedJobStatus) -> float:
        """Return the seconds until a new status may be written: mere progress is not written at every step."""
        if self._last_write is None or before == after or not is_progress_only(before, after):
            return 0.0
        left = self._last_write + self.platform.progress_seconds - asyncio.get_running_loop().time()
        return left if left > CLOCK_SECONDS else 0.0

    async def _read(self) -> FederatedJob | None:
        """Read the job; start a new term, which fences off the previous operator, before acting on it."""
        known, fresh = self._job, await self.store.read()
        if fresh is None:
            return None
        version = fresh.metadata.resource_version
        if known and version != known.metadata.resource_version and version in self._versions:
            raise StoreUnavailableError(STALE)
        if version == self._refused:
            await self._pause(STALE)
        self._versions.append(version)
        if known and fresh.status.term <= known.status.term:
            return fresh
        if known:
            await self._stand_down(fresh.status.term)
            return await self._read()
        if is_finished(fresh.status) and fresh.status.key_id == self.platform.key_id:
            return fresh
        return await self._write(fresh, claimed(fresh.status, self.clock(), self.platform.key_id))

    async def _write(self, job: FederatedJob, status: FederatedJobStatus) -> FederatedJob:
        """Write a status; return the new version of the job."""
        try:
            written = await self.store.write_status(job, status)
        except StatusConflictError:
            self._refused = job.metadata.resource_version
            raise
        self._versions.append(written.metadata.resource_version)
        self._store_failures = 0
        return written

    async def _stand_down(self, term: int) -> None:
        """Leave the job to another operator for a while, and forget all observations.

        They may be older than the other operator's status: compared with it, an old state of the aggregator would look
        like lost checkpoints.
        """
        await self._performer.close()
        seconds = self._takeovers.stand_down_seconds(self.clock())
        log.warning("another operator runs this job in term %d, pausing for %g s", term, seconds)
        await asyncio.sleep(seconds)
        self._job = None
        self._begin()

    async def _pause(self, why: str) -> None:
        self._store_failures += 1
        log.warning("cannot read or write the job: %s; trying again", why)
        await asyncio.sleep(backoff_seconds(self._store_failures, FIRST_PAUSE_SECONDS, MAX_PAUSE_SECONDS))

    async def _until_changed(self, error: UnreadableJobError) -> None:
        """Wait until an invalid resource is changed."""
        log.warning("the job is invalid: %s; waiting until it is changed", error)
        self._reported = None
        await wait_while(lambda: self._reported is None, self._woken, RESYNC_SECONDS)

    async def _wait(self, decision: Step, now: datetime, held_back: float) -> None:
        """Wait for an event, but not beyond the time that the decision names."""
        seconds = RESYNC_SECONDS
        if decision.wake_at is not None:
            seconds = min(max((decision.wake_at - now).total_seconds(), 0.0), seconds)
        if held_back > 0.0:
            seconds = min(seconds, held_back)
        await wait_while(lambda: not self._woken.is_set(), self._woken, seconds)
