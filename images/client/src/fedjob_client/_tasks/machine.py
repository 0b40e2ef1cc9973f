"""The state machine of a client's task: events in, the next state out.

The state of the task says what its next step is: to fetch the model, compute, deliver, or report the failure::

    Fetching -> Training -> Uploading -> Reported        each of the first three may end in Failed

It is the same for rounds and statistics, and for one client or many: with many, computing and delivering alternate.
`fedjob_client._tasks.runner` takes these steps. Pure: no I/O, clock or randomness; events carry the time.

The *work* of a task is all that its result depends on: job, round, base model and settings. Its destination is an
aggregator's process, with the operator's term and attempt. After a failed attempt, the operator posts the same work
with a new destination, and the client only uploads. A statistic has no destination: its answers go into the response to
the operator. A task's *origin* is where to fetch its model.

Invariants (``tests/unit/client/tasks/test_machine.py`` checks them on random histories):

1. The same work (`Task.work`) is trained at most once: a new destination only causes a new upload. Work is trained
   again only if the training failed in an earlier attempt, or if other work came in between.
2. Nothing is sent to a destination after a newer one was accepted.
3. Every accepted task ends as Reported or Failed, if the transfers end.
"""

import hashlib
from dataclasses import dataclass, replace
from typing import Final, TypeAlias, assert_never

from fedjob_client._tasks.transfer_failure import ATTEMPT_IS_OVER, last_moment, upload_failure
from fedjob_protocol._codes.errors import ErrorCode, Refusal, backoff_seconds
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import TaskState
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.wire import MAX_MESSAGE

ENDED: Final = frozenset({TaskState.REPORTED, TaskState.FAILED})
FIRST_BACKOFF_SECONDS: Final = 0.05
MAX_BACKOFF_SECONDS: Final = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    """A step of an algorithm at the clients of one process."""

    round: int
    posted: StepTask
    """The operator's last request for this work."""
    deadline: float
    """When the aggregator must have accepted the result, in seconds on the events' clock."""
    clients: frozenset[int] = frozenset()
    state: TaskState = TaskState.FETCHING
    failures: int = 0
    """Consecutive failed transfers."""
    has_model: bool = False
    has_update: bool = False
    trainings: int = 0
    """1 once the trainer has run for this work, with or without success."""
    transfers_repeated: int = 0
    reason: Reason | None = None
    message: str | None = None

    @property
    def gives_up_at(self) -> float:
        """Time limit of the current transfer; only a failure report may take until the deadline."""
        target = self.posted.destination
        if target is None or self.state is TaskState.FAILED:
            return self.deadline
        return last_moment(self.deadline, target)

    @property
    def attempt(self) -> int | None:
        """The operator's attempt; a statistic without masks has none until it is repeated."""
        target = self.posted.destination
        return target.attempt if target else self.posted.masked_attempt or self.posted.repeats or None

    @property
    def address(self) -> object:
        """A value that differs whenever the answers have to be delivered again. For a statistic, it is the request."""
        target = self.posted.destination
        return self.posted if target is None else (target.term, target.attempt, target.boot_id)

    @property
    def work(self) -> tuple[object, ...]:
        """Identity of the training: everything that its result depends on."""
        origin = self.posted.origin
        model_digest = origin.digest if origin else None
        return self.round, self.posted.job_uid, model_digest, self.posted.settings


# Events


@dataclass(frozen=True, slots=True, kw_only=True)
class Done:
    """The step succeeded."""

    has_more: bool = False
    """After a delivery: True if some answers are still to be computed or delivered."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainerFailed:
    """A failed call of the trainer, as the job's status shows it."""

    reason: Reason
    message: str
    traceback: str = ""
    """End of the traceback, if user code raised the exception."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TransferFailed:
    """A fetch, an upload or a failure report failed or was refused."""

    now: float
    retryable: bool
    message: str
    code: str | None = None
    """Error code of the refusal, if any."""


Event: TypeAlias = Done | TrainerFailed | TransferFailed
"""The end of a step."""
Next: TypeAlias = tuple[Task, float | None]
"""The task, and the pause in seconds before its next step, which replaces a running one; ``None``: no new step."""
_AT_ONCE: Final = 0.0
_NO_NEW_STEP: Final = None


def accept(task: Task | None, new: Task) -> Next:
    """Return the task after the operator posted one.

    Raises:
        Refusal: It is outdated (``stale-term``, ``stale-attempt``, ``wrong-round``) or contradicts the current one
            (``round-conflict``).
    """
    if task is not None:
        check_admission(task, new)
        if new.work == task.work:
            return _redirected(task, new)
    return _fetch_or_train(new)


def advance(task: Task, event: Event) -> Next:
    """Return the task after a step ended."""
    match event:
        case Done():
            return _done(replace(task, failures=0), event)
        case TrainerFailed():
            return _failed(replace(task, trainings=1), event.reason, event.message), _AT_ONCE
        case TransferFailed():
            return _transfer_failed(task, event)
        case _:
            assert_never(event)


def resume(task: Task, new: Task) -> Next:
    """Return the task after the operator asked for a further message about its answers, such as the masked input.

    Raises:
        Refusal: As for `accept`.
    """
    check_admission(task, new)
    renewed = replace(task, posted=new.posted, deadline=new.deadline, failures=0)
    return _begun(renewed, TaskState.UPLOADING)


def failure_stands(reason: Reason | None, *, is_same_attempt: bool) -> bool:
    """Return whether a client's failure is reported to a new destination, instead of computing again.

    Non-finite values would come again; after an exception the operator decides when to retry.
    """
    if reason is Reason.NON_FINITE_UPDATE:
        return True
    return is_same_attempt and reason is not Reason.TRANSFER_FAILED


def pause_seconds(failures: int, key: str) -> float:
    """Return the pause before a retry: exponential back-off with jitter from a hash of the key."""
    longest = backoff_seconds(failures, FIRST_BACKOFF_SECONDS, MAX_BACKOFF_SECONDS)
    digest = hashlib.sha256(f"{key}/{failures}".encode()).digest()
    jitter = int.from_bytes(digest[:4], "big") / 2**33  # from 0 to 0.5
    return longest * (0.5 + jitter)


def check_admission(task: Task, new: Task) -> None:
    """Refuse a task that is older than the current one."""
    current = task.posted.destination
    target = new.posted.destination
    if current is None or target is None:  # a statistic changes nothing
        return
    if target.term < current.term:
        raise Refusal(ErrorCode.STALE_TERM, f"term {target.term} is outdated: the current term is {current.term}")
    if target.term > current.term:  # a new operator may go back to any round
        return
    if new.round < task.round:
        raise Refusal(ErrorCode.WRONG_ROUND, f"round {new.round} is over: this client works on {task.round}")
    if new.round > task.round:
        return
    if target.attempt < current.attempt:
        raise Refusal(
            ErrorCode.STALE_ATTEMPT,
            f"attempt {target.attempt} of round {task.round} is over: the current one is {current.attempt}",
        )
    if target.attempt == current.attempt and new.work != task.work:
        raise Refusal(
            ErrorCode.ROUND_CONFLICT,
            f"round {task.round}, attempt {target.attempt} was given to this client with another base or config",
        )


def _redirected(task: Task, new: Task) -> Next:
    """Accept a new destination, or further clients, for the current work."""
    is_statistic = new.posted.destination is None
    repeats_fetch = is_statistic and task.reason is Reason.TRANSFER_FAILED  # the same request then means a new try
    has_new_clients = not new.clients <= task.clients
    is_extended = has_new_clients and new.posted.guests is not None  # another host has dropped out
    if new.address == task.address and not repeats_fetch and not is_extended:
        return task, _NO_NEW_STEP
    is_same_attempt = new.attempt == task.attempt
    task = replace(task, posted=new.posted, deadline=new.deadline, clients=new.clients, failures=0)
    has_queries = new.posted.queries is not None
    has_begun_answer = task.state is TaskState.TRAINING or task.has_update
    if has_queries and has_begun_answer:
        # Each attempt begins with the aggregator's queries. They are answered again before a kept update is sent.
        return _fetch_or_train(task)
    if task.state is TaskState.TRAINING:
        return task, _NO_NEW_STEP
    if task.has_update:
        return _begun(task, TaskState.UPLOADING)
    has_failed_training = task.state is TaskState.FAILED and task.trainings > 0
    if has_failed_training and not has_new_clients and failure_stands(task.reason, is_same_attempt=is_same_attempt):
        return task, _AT_ONCE  # report the same failure to the new destination
    return _fetch_or_train(replace(task, has_model=False))


def _done(task: Task, event: Done) -> Next:
    match task.state:
        case TaskState.FETCHING:
            return _begun(replace(task, has_model=True), TaskState.TRAINING)
        case TaskState.TRAINING:
            trained = replace(task, has_update=True, trainings=1)
            return _begun(trained, TaskState.UPLOADING)
        case TaskState.UPLOADING if event.has_more:
            return _fetch_or_train(task)
        case TaskState.UPLOADING:
            return replace(task, state=TaskState.REPORTED, has_model=False), _NO_NEW_STEP
        case _:
            return task, _NO_NEW_STEP  # the failure was reported


def _transfer_failed(task: Task, event: TransferFailed) -> Next:
    if event.code == ErrorCode.ALREADY_REPORTED and task.state is TaskState.UPLOADING:
        return _done(replace(task, failures=0), Done())  # an earlier try has arrived
    if not event.retryable:
        return _refused(task, event)
    task = replace(task, failures=task.failures + 1)
    jitter_key = f"{min(task.clients, default=0)}/{task.deadline}"  # differs between clients
    pause = pause_seconds(task.failures, jitter_key)
    if event.now + pause < task.gives_up_at:
        return replace(task, transfers_repeated=task.transfers_repeated + 1), pause
    if task.state is TaskState.FAILED:
        return task, _NO_NEW_STEP  # it was the failure report that failed
    what = "the model could not be fetched" if task.state is TaskState.FETCHING else "the update could not be delivered"
    message = f"{what} before the deadline after {task.failures} tries; last error: {event.message}"
    return _failed(task, Reason.TRANSFER_FAILED, message), _AT_ONCE


def _refused(task: Task, event: TransferFailed) -> Next:
    """Handle a refusal that a retry cannot change."""
    if task.state is TaskState.FAILED:
        return task, _NO_NEW_STEP
    reason, message = upload_failure(event.code, event.message)
    if task.state is TaskState.FETCHING:
        return _failed(task, Reason.TRANSFER_FAILED, message), _AT_ONCE
    if event.code in ATTEMPT_IS_OVER:  # the aggregator would refuse a report of the failure too
        return _failed(task, reason, message), _NO_NEW_STEP
    return _failed(task, reason, message), _AT_ONCE


def _fetch_or_train(task: Task) -> Next:
    if task.posted.origin is None or task.has_model:
        return _begun(task, TaskState.TRAINING)
    return _begun(task, TaskState.FETCHING)


def _begun(task: Task, state: TaskState) -> Next:
    return replace(task, state=state, reason=None, message=None), _AT_ONCE


def _failed(task: Task, reason: Reason, message: str) -> Task:
    return replace(task, state=TaskState.FAILED, reason=reason, message=message[:MAX_MESSAGE])
