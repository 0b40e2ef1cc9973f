"""Invariants of every schedule, regardless of faults."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager

import numpy as np

from fedjob_aggregator._rounds.events import Claim, Evaluate, Event, Open, ReportFailure
from fedjob_operator._api.resolve import clients_per_round, over_select, traits
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.scheduling.selection import select
from fedjob_operator._core.state.actions import Action, OpenRound, StartTask
from fedjob_operator._core.state.conditions import TERMINAL, TRANSITIONS
from fedjob_protocol.aggregator_api import RoundRecord

SUSPENDED_SECONDS = 10.0
"""Time after which a suspended job must have no pods, including any that were being created."""

Intent = tuple[int, int, int]
"""Term, round, attempt."""


_violations: list[AssertionError] = []


class BrokenInvariantError(AssertionError):
    """An invariant was violated."""

    def __init__(self, message: str) -> None:
        super().__init__(message)
        _violations.append(self)


@contextmanager
def first_violation_raised() -> Iterator[None]:
    """End a block with its first violation. Checks run inside the programs, which may catch the error and go on."""
    _violations.clear()
    try:
        yield
    finally:
        if _violations:
            raise _violations[0]


def require(holds: bool, message: str) -> None:
    """Raise `BrokenInvariantError` unless a condition holds."""
    if not holds:
        raise BrokenInvariantError(message)


class Invariants:
    """Checks every step of a world.

    Args:
        job: The job.
        num_clients: Number of clients that the job declares.
        on_commit: Called with the record of each committed round.
    """

    def __init__(
        self, job: FederatedJob, *, num_clients: int, on_commit: Callable[[RoundRecord], None] = lambda _: None
    ) -> None:
        self._on_commit = on_commit
        self._job = job
        self._num_clients = num_clients
        self._late: tuple[int, ...] = ()
        self.loading: set[int] = set()
        """The members that wait for a pod to load the job in. No round selects them."""
        self._intents: dict[Intent, tuple[int, ...]] = {}
        self._drawn: dict[tuple[int, int], tuple[int, ...]] = {}
        self._trained = Counter[tuple[str, int, int]]()
        self.held: set[int] = set()
        """The rounds that have begun during an evaluation."""
        self._recovered: int | None = None
        self._models: list[np.ndarray | None] = []
        self.records: list[RoundRecord] = []

    # Aggregator commits

    def committed(self, record: RoundRecord, tensors: Mapping[str, np.ndarray]) -> None:
        """Check that a durable round follows and builds on the previous one, and includes only its contributors."""
        if self._job.spec.aggregator.replicas > 1 and self.records and record.digest == self.records[-1].digest:
            return  # a new leader confirms its predecessor's commits
        number, parent = len(self.records), self.records[-1].digest if self.records else None
        require(record.round == number, f"round {record.round} was committed after round {number - 1}")
        require(record.parent == parent, f"round {number} was built on {record.parent}, not on {parent}")
        if record.base is not None:
            start = record.base.round
            known = start < number and self.records[start].digest == record.base.digest
            require(known, f"round {number} started from round {start} with {record.base.digest}")
        clients = [contribution.client for contribution in record.contributors]
        model = tensors.get("counts")  # models of tables have only their digest
        if number > 0 and model is not None:
            change = model - self._models[number - 1 if record.base is None else record.base.round]
            mean = np.bincount(clients, minlength=model.size) / len(clients)
            require(np.allclose(change, mean, atol=1e-3), f"round {number} of {clients} added {change}")
        require(len(set(clients)) == len(clients), f"round {number} counts a client twice: {clients}")
        require(set(clients) <= set(record.participants), f"round {number} counts strangers: {clients}")
        self.records.append(record)
        self._models.append(model)
        if number > 0 and model is not None and traits(self._job.spec).keeps_memory:
            self._check_memory(clients, tensors["calls"])
        self._on_commit(record)

    def _check_memory(self, clients: list[int], remembered: np.ndarray) -> None:
        """Check that clients remember the rounds in which they have counted, and no others."""
        for client in clients:
            counted = [at.round for at in self.records[1:] if any(each.client == client for each in at.contributors)]
            bits = int(remembered[client])
            require(
                bits == sum(2**at for at in counted), f"client {client} counted in {counted}, but remembers {bits:b}"
            )

    # Operator actions

    def started(self, action: Action, job: FederatedJob) -> None:
        """Check that the intent of an effect was written first, in this term or an earlier one."""
        if isinstance(action, OpenRound | StartTask) and action.round == job.status.rounds.committed + 2:
            self._check_head_start(action)
        elif isinstance(action, OpenRound):
            clients = tuple(participant.client for participant in action.spec.participants)
            self._check_intent((action.spec.term, action.round, action.spec.attempt), clients)
        elif isinstance(action, StartTask):
            goal = action.task.destination
            self._check_intent((goal.term, action.round, goal.attempt), None)
        if job.status.current_round is not None:
            require(job.status.term >= 1, "an effect before any claim")

    def _check_head_start(self, action: OpenRound | StartTask) -> None:
        """Check that a round without an intent follows a committed one, and cannot be committed itself."""
        require(action.round <= len(self.records), f"round {action.round} has begun before the one before it ended")
        if isinstance(action, OpenRound):
            require(action.spec.is_held, f"round {action.round} was released before its intent was written")
            self.held.add(action.round)
        else:
            require(action.round in self.held, f"a task of round {action.round} before it was opened")

    def _check_intent(self, intent: Intent, clients: tuple[int, ...] | None) -> None:
        written = self._intents.get(intent)
        require(written is not None, f"an effect of {intent} before its intent was written")
        require(clients in (None, written), f"round {intent[1]} was opened for {clients}, not for {written}")

    def written(self, before: FederatedJobStatus, after: FederatedJobStatus) -> None:
        """Check a status write."""
        require(after.term >= before.term, f"the term went back from {before.term} to {after.term}")
        committed = after.rounds.committed
        require(committed >= before.rounds.committed, f"the status went back to round {committed}")
        require(committed < len(self.records), f"the status says that round {committed} is committed")
        if committed >= 0:
            digest = self.records[committed].digest
            require(after.model is not None and after.model.digest == digest, f"round {committed} is {digest}")
        if after.phase is not before.phase:
            known = after.phase in TRANSITIONS[before.phase]
            require(known, f"the phase went from {before.phase} to {after.phase}")
        published = before.model_copy(update={"federation": after.federation})
        require(before.phase not in TERMINAL or after == published, "a finished job was changed")
        if after.current_round is not None:
            self._intended(before.current_round, after.current_round, after)
        if after.divergence and after.divergence.recovery:
            self._recovered = after.divergence.recovery.round

    def _intended(self, before: CurrentRound | None, current: CurrentRound, status: FederatedJobStatus) -> None:
        number, resample = current.number, current.resample
        require(number == status.rounds.committed + 1, f"round {number} is not the next one")
        if before is not None:
            older = (before.number, before.attempt, before.resample)
            newer = (number, current.attempt, resample)
            require(newer >= older, f"the intent went back from {older} to {newer}")
        self._intents[status.term, number, current.attempt] = current.selected
        if number == 0:
            return
        drawn = self._drawn.get((number, resample))
        if drawn is None:
            self._late = status.clients.late_indices
            absent = (*status.clients.lost_indices, *self.loading)
            drawn = self._drawn[number, resample] = self._select(number, resample, absent)
        left_out = tuple(entry.client for entry in status.clients.silent or () if entry.left_out)
        if left_out and current.selected != drawn:  # the next in rank takes its place
            absent = status.clients.lost_indices + left_out
            drawn = self._drawn[number, resample] = self._select(number, resample, absent)
        require(current.selected == drawn, f"round {number}.{resample} is for {current.selected}, not for {drawn}")

    def _select(self, number: int, resample: int, lost: tuple[int, ...]) -> tuple[int, ...]:
        spec = self._job.spec
        return select(
            seed=spec.seed,
            round_number=number,
            resample=resample,
            candidates=[index for index in range(self._num_clients) if index not in lost and index not in self._late],
            count=clients_per_round(spec) + over_select(spec),
        )

    def suspended(self, seconds: float, *, has_pods: bool) -> None:
        """Check a job that has been suspended for the given time."""
        require(not has_pods or seconds < SUSPENDED_SECONDS, f"pods are there {seconds:.0f} s after a suspension")

    # Client actions

    def trained(self, incarnation: str, index: int, round_number: int) -> None:
        """Check that a client trains only once per round, unless it crashed."""
        key = (incarnation, index, round_number)
        self._trained[key] += 1
        has_two_bases = round_number == self._recovered and round_number in self.held  # the diverged one, and the best
        require(self._trained[key] <= 1 + has_two_bases, f"client {index} trained twice for round {round_number}")


class Fence:
    """Checks every command that one program accepts.

    Args:
        program: Its name, for messages.
    """

    def __init__(self, program: str) -> None:
        self._program = program
        self._highest = 0

    def taken(self, command: str, term: int, *, has_effect: bool) -> None:
        """Check an accepted command.

        Raises:
            BrokenInvariantError: The command should have been rejected.
        """
        if has_effect and term < self._highest:
            later = f"after one of term {self._highest} was accepted"
            raise BrokenInvariantError(f"{self._program}: {command} of term {term} had an effect {later}")
        self._highest = max(self._highest, term)

    def applied(self, event: Event, *, has_effect: bool) -> None:
        """Check an event that the aggregator's machine accepted."""
        if (term := _term_of(event)) is not None:
            self.taken(type(event).__name__, term, has_effect=has_effect)


def _term_of(event: Event) -> int | None:
    match event:
        case Claim():
            return event.term
        case Open():
            return event.spec.term
        case Evaluate():
            return event.evaluation.term
        case ReportFailure():
            return event.report.term
        case _:
            return None
