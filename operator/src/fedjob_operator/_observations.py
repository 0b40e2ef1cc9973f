"""Remember the latest answers of a job's programs.

Each finished action is recorded with `learn` or `fail`, and the reconcile loop gets a frozen snapshot from `look` for
each decision. Most answers are kept by incarnation, the identity of one run of a program, and are dropped when it is
gone. Nothing is stored: a new operator asks again.

A replica is one of the job's aggregators. A member is a client that a site runs itself. An exchange is one question to
the clients, such as an evaluation. In a secure sum, each pod or member answers it as a party, with a masked input.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any

from fedjob_operator._core.state import actions
from fedjob_operator._core.state.actions import Action, Call
from fedjob_operator._core.state.observed import (
    CallFailure,
    Exchange,
    ModelServersSeen,
    Observed,
    OriginSeen,
    PodCheck,
    PodLog,
    PodPhase,
    PodView,
    ProgressSeen,
    ReplicaSeen,
    Reply,
    SharedReport,
    incarnation_of,
)
from fedjob_operator._ports import Answer
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._federation.admin_api import FederationView, JobView
from fedjob_protocol._messages.client_api import ClientInfo
from fedjob_protocol._messages.host_api import Counts
from fedjob_protocol._messages.party_api import PartyView, RosterTask
from fedjob_protocol._steps.api import StepView
from fedjob_protocol._user_code.preparation import Receipt
from fedjob_protocol.aggregator_api import (
    AggregatorState,
    CheckpointInfo,
    ClientReplacements,
    Member,
    ReplacedClients,
    RoundLog,
    RoundView,
)

_ROUND_CALLS = (
    actions.OpenRound,
    actions.WatchRound,
    actions.ReportFailure,
    actions.RecordEvaluation,
    actions.SendSeeds,
)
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
        self._member_incarnations: frozenset[str] = frozenset()
        self._had_programs = False

    def look(self, pods: tuple[PodView, ...], *, others_lack_room: bool = False) -> Observed:
        """Return all observations together with the current pods; drop those of programs that are gone."""
        running = {pod.incarnation for pod in pods} | self._member_incarnations
        if not running.issuperset(self._seen.replicas):
            self.update(replicas={key: replica for key, replica in self._seen.replicas.items() if key in running})
        if not running.issuperset(self._seen.infos):
            self.update(infos={key: info for key, info in self._seen.infos.items() if key in running})
            self.update(rechecked=self._seen.rechecked & running)
            self.update(directed={key: told for key, told in self._seen.directed.items() if key in running})
            self.update(roll={key: asked for key, asked in self._seen.roll.items() if key in running})
        if not running.issuperset(self._seen.logs):
            self.update(logs={key: log for key, log in self._seen.logs.items() if key in running})
        self._keep_failures(lambda _, failure: failure.incarnation is None or failure.incarnation in running)
        has_programs = bool(self._member_incarnations) or any(pod.phase is not PodPhase.EXITED for pod in pods)
        if self._had_programs and not has_programs:
            # The job has released all its pods, as in a suspension. Files and images may be corrected meanwhile, so
            # ask again afterwards. Only secure sums stay, whose key has no question.
            secure_sums = {key: replies for key, replies in self._seen.replies.items() if key.question is None}
            self.update(replies=secure_sums)
        self._had_programs = has_programs
        if (pods, others_lack_room) != (self._seen.pods, self._seen.others_lack_room):
            self.update(pods=pods, others_lack_room=others_lack_room)
        return self._seen

    def update(self, **fields: Any) -> None:
        """Replace some of the observations."""
        self._seen = replace(self._seen, **fields)

    def learn(self, action: Action, answer: Answer) -> None:  # noqa: C901, PLR0912 - one case per answer
        """Record the answer to an action."""
        self._forget_failures(action)
        match action, answer:
            case _, PodCheck():
                self.update(pod_check=answer)
            case _, RoundLog():
                self.update(round_log={action.key: answer})
            case actions.ReadLog(), PodLog():
                self.update(logs={**self._seen.logs, action.pod.incarnation: answer.text})
            case actions.ReadReceipt(), Receipt():
                self.update(receipts={action.pod.incarnation: answer})
            case _, ModelServersSeen():
                self.update(model_servers=answer)
            case _, FederationView() | JobView() | SharedReport():
                self._learn_hub(action, answer)
            case _, OriginSeen():
                self.update(origin=answer)
            case ((actions.ReadState() | actions.Appoint()), AggregatorState()):
                self._set_replica(action.pod.incarnation, _first_seen(answer))
            case actions.ListReplaced(), ReplacedClients():
                self._learn_replaced(answer.clients)
                self._learn_members(answer.members)
                self.update(pulses={(pulse.client, pulse.run): pulse for pulse in answer.pulses or ()})
            case actions.DirectPulse(), _:
                self.update(directed={**self._seen.directed, action.pod.incarnation: action.occasion})
            case actions.CallRoll(), _:
                self.update(roll={**self._seen.roll, action.pod.incarnation: (action.sum, action.at)})
            case actions.CountExamples(), Counts():
                self._learn_counts(action.pod, answer)
            case actions.AskClients(), StepView():
                self._learn_answers(action, answer)
            case actions.AskParty(), PartyView():
                self._learn_party(action, answer)
            case actions.Dismiss(), ClientInfo():
                if not (answer.is_fetching and action.may_repeat):
                    self.update(dismissed=self._seen.dismissed | {action.pod.incarnation})
            case actions.FetchInfo(), ClientInfo() if action.is_recheck:
                self._learn_device(action.pod.incarnation, answer)
            case ((actions.FetchInfo() | actions.ConfigureClient()), ClientInfo()):
                self.update(infos={**self._seen.infos, action.pod.incarnation: answer})
            case Call(), RoundView():
                self._learn_round(action.pod.incarnation, answer)
            case actions.ReadProgress(), StepView():
                self._learn_progress(action, answer)
            case actions.StartTask(), StepView():
                self.update(accepted={**self._seen.accepted, action.pod.index: action.key})
            case _:
                pass

    def fail(self, action: Action, *, code: str | None, message: str, now: datetime) -> None:
        """Record a failed action; of several failures in a row, the first one sets the time."""
        if isinstance(action, actions.ReadProgress):  # it only informs, so its failure must not affect the job
            self._learn_progress(action, None)
            return
        before = self._seen.failures.get(action.key)
        failure = CallFailure(
            code=code,
            message=message,
            since=before.since if before else now,
            incarnation=action.pod.incarnation if isinstance(action, Call | actions.ReadLog) else None,
            round=_round_of(action),
        )
        self.update(failures={**self._seen.failures, action.key: failure})
        is_direct_call = isinstance(action, Call) and action.pod.relay is None  # not one to a member
        if code == ErrorCode.STALE_TERM and is_direct_call:  # another operator has taken over
            self.update(replicas={})
        elif code in _OUT_OF_DATE and isinstance(action, _ROUND_CALLS):
            self._set_replica(action.pod.incarnation, None)

    def _keep_failures(self, is_kept: Callable[[str, CallFailure], bool]) -> None:
        failures = self._seen.failures
        left = {key: failure for key, failure in failures.items() if is_kept(key, failure)}
        if len(left) < len(failures):
            self.update(failures=left)

    def _forget_failures(self, action: Action) -> None:
        """Drop the failure of an action that has succeeded, and those of calls that its program had not answered."""
        answered = action.pod.incarnation if isinstance(action, Call) else None

        def still_stands(key: str, failure: CallFailure) -> bool:
            if key == action.key:
                return False
            is_same_program = answered is not None and failure.incarnation == answered
            was_refusal = failure.code is not None
            return was_refusal or not is_same_program

        self._keep_failures(still_stands)

    def _learn_counts(self, host: PodView, counts: Counts) -> None:
        """Add a host's counts to the known ones, and drop those of hosts that are gone."""
        running = {key: by_client for key, by_client in self._seen.counts.items() if key in self._seen.infos}
        self.update(counts=running | {host.incarnation: {**running.get(host.incarnation, {}), **counts.clients}})

    def _learn_answers(self, action: actions.AskClients, view: StepView) -> None:
        """Keep the answers of the clients that were asked: a member must not speak for others."""
        pod = action.pod
        task = action.task
        is_secure_sum = task.sum_name is not None
        lacks_masks = is_secure_sum and any(answer.value for answer in view.answers.values())
        if view.purpose is not task.purpose or lacks_masks:
            return
        empty = Reply(task=task, incarnation=pod.incarnation, attempt=task.masked_attempt)
        replies = {index: replace(empty, answer=view.answers[index]) for index in task.clients if index in view.answers}
        if view.party is not None and view.party.sum == task.sum_name:
            replies[pod.index] = replace(replies.get(pod.index, empty), party=view.party)
        self._add_replies(Exchange.of(task), pod, replies)

    def _learn_party(self, action: actions.AskParty, view: PartyView) -> None:
        """Merge a party's answer with its earlier ones in this attempt: its keys, masked input and seed come apart."""
        pod = action.pod
        name = action.sum
        exchange = Exchange(purpose=name.purpose, round=name.round)
        reply = self._seen.replies.get(exchange, {}).get((pod.role, pod.index))
        if reply is None or (reply.incarnation, reply.attempt) != (pod.incarnation, name.attempt):
            reply = Reply(incarnation=pod.incarnation, attempt=name.attempt)
        new_fields = {key: value for key, value in view if value}
        earlier = reply.party or view
        party = earlier.model_copy(update={**new_fields, "sum": name})
        size = len(action.task.roster) if isinstance(action.task, RosterTask) else reply.roster_size
        self._add_replies(exchange, pod, {pod.index: replace(reply, party=party, roster_size=size)})

    def _add_replies(self, exchange: Exchange, pod: PodView, replies: Mapping[int, Reply]) -> None:
        """Keep the replies of a pod, and drop those of earlier rounds."""
        known = {key: earlier for key, earlier in self._seen.replies.items() if key.round >= exchange.round}
        is_late = any(key.round > exchange.round for key in known)
        if not is_late:
            added = {(pod.role, index): reply for index, reply in replies.items()}
            self.update(replies=known | {exchange: {**known.get(exchange, {}), **added}})

    def _learn_hub(self, action: Action, answer: Answer) -> None:
        hub = self._seen.hub
        if isinstance(answer, FederationView):
            projects = [project for project in answer.projects if not project.has_ended]
            project_sites = {project.name: tuple(site.name for site in project.sites) for project in projects}
            self.update(hub=replace(hub, sites=answer.sites, project_sites=project_sites))
        elif isinstance(answer, SharedReport):
            self.update(hub=replace(hub, report=answer))
        elif isinstance(answer, JobView):
            self.update(hub=replace(hub, job=answer, announced=action))
            if not answer.is_admitted:  # the sites stop their members while the hub does not let the job run
                self.update(members=None)

    def _learn_device(self, incarnation: str, answer: ClientInfo) -> None:
        """Take only the device from a client's second answer. Its number of examples must stay: weights rest on it."""
        if first := self._seen.infos.get(incarnation):
            fields = ("backend", "idle_gpus", "is_backend_unknown")
            info = first.model_copy(update={name: getattr(answer, name) for name in fields})
            self.update(infos={**self._seen.infos, incarnation: info}, rechecked=self._seen.rechecked | {incarnation})

    def _learn_progress(self, action: actions.ReadProgress, view: StepView | None) -> None:
        """Keep a pod's answer, and drop those of earlier readings."""
        current = {key: seen for key, seen in self._seen.progress.items() if seen.due >= action.due}
        self.update(progress=current | {action.pod.incarnation: ProgressSeen(due=action.due, view=view)})

    def _learn_replaced(self, clients: list[ClientReplacements]) -> None:
        requested = {entry.client: entry.generation for entry in clients}
        if requested:
            self.update(replaced={**self._seen.replaced, **requested})

    def _learn_members(self, listed: tuple[Member, ...]) -> None:
        members = {member.client: member for member in listed}
        if members != self._seen.members:
            self._member_incarnations = frozenset(incarnation_of(member) for member in listed)
            self.update(members=members, dismissed=self._seen.dismissed & self._member_incarnations)

    def _set_replica(self, incarnation: str, replica: ReplicaSeen | None) -> None:
        """Replace an aggregator's state, or forget it."""
        others = {key: other for key, other in self._seen.replicas.items() if key != incarnation}
        self.update(replicas=others if replica is None else {**others, incarnation: replica})

    def _learn_round(self, incarnation: str, view: RoundView) -> None:
        replica = self._seen.replicas.get(incarnation)
        if replica is None:
            return
        self._learn_replaced(view.replaced)
        if replica.state.boot_id != view.boot_id:
            self._set_replica(incarnation, None)  # restarted in place: read its state again
            return
        before = replica.held if view.is_held else replica.round
        is_newer = before is None or (view.round, view.attempt) >= (before.round, before.attempt)
        newest = view if is_newer else before
        if view.is_held:
            self._set_replica(incarnation, replace(replica, held=newest))
            return
        self._set_replica(incarnation, replace(replica, state=_committed(replica.state, view), round=newest))
        if is_newer:
            # Calls about earlier rounds are never repeated.
            self._keep_failures(lambda _, failure: failure.round is None or failure.round >= view.round)


def _first_seen(state: AggregatorState) -> ReplicaSeen:
    if state.current is not None and state.current.is_held:
        return ReplicaSeen(state=state, held=state.current)
    return ReplicaSeen(state=state, round=state.current)


def _round_of(action: Action) -> int | None:
    if isinstance(action, actions.AskParty):
        return action.sum.round
    if isinstance(action, actions.AskClients):
        return action.task.round
    return action.round if isinstance(action, (*_ROUND_CALLS, actions.StartTask)) else None


def _committed(state: AggregatorState, view: RoundView) -> AggregatorState:
    """Return an aggregator's state, which is read only once in its run, with a round that it has committed since."""
    record = view.record
    if record is None or (state.committed and state.committed.round >= record.round):
        return state
    newest = CheckpointInfo(round=record.round, digest=record.digest, parent=record.parent, bytes=record.model_bytes)
    return state.model_copy(update={"committed": newest})
