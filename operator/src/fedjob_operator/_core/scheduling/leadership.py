"""Elect the leader among several aggregators: one per term, and never one that lacks a committed round.

The operator claims a term in the status, queries the aggregators, which binds those that answer to the term, writes
the most advanced one into the status, and appoints it. So the intent precedes the effect, two leaders cannot both
commit, and the answers of a majority include every round that a majority holds.

The term is a number that rises with each election. The other aggregators are standbys, which copy the leader's commits.
The decision calls `lead` in each pass, before it drives the round.

An aggregator that is bound to a term refuses the leaders of earlier ones. A boot id identifies one run of an
aggregator; ``status.aggregator.bootId`` is that of the elected one, and unset during an election.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Final

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus, training_end
from fedjob_operator._api.status_pods import AggregatorStatus, StandbyStatus
from fedjob_operator._core.state.actions import Action, Appoint, WatchRound
from fedjob_operator._core.state.clients import pod_name
from fedjob_operator._core.state.conditions import failed, progressing, unanswered_call
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.inventory import UNREACHABLE_AFTER
from fedjob_operator._core.state.observed import CallFailure, PodPhase, PodRole, PodView
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.aggregator_api import (
    Acknowledgement,
    AggregatorState,
    Leadership,
    ModelReference,
    ReplicaView,
    RoundView,
    StandbyView,
)

SILENT_SECONDS: Final = 10.0
"""Time without a heartbeat after which a standby counts as silent, and the leader is announced to it again."""
MAX_SILENCE: Final = 1e6
"""Upper bound of a reported time without a heartbeat, in seconds."""
_REFUSES_TO_LEAD: Final = frozenset({ErrorCode.WRONG_BASE, ErrorCode.WRONG_BOOT, ErrorCode.ROUND_CONFLICT})
"""Answers of an elected aggregator whose state has changed since the election."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Replica:
    """An aggregator that is ready and reported its state."""

    pod: PodView
    state: AggregatorState
    view: ReplicaView
    """The part of the state that only several aggregators have."""

    @property
    def name(self) -> str:
        return replica_name(self.pod.index)

    @property
    def rank(self) -> tuple[int, int, int]:
        """Order by newest round, then by the term of that round; among equals the lowest index wins."""
        newest = self.view.newest
        if newest is None:
            return -1, 0, -self.pod.index
        return newest.round, newest.term, -self.pod.index


def replica_name(index: int) -> str:
    """Return the name of an aggregator among its replicas, whatever pod it runs in."""
    return f"{PodRole.AGGREGATOR}-{index}"


def needed_replicas(spec: FederatedJobSpec) -> int:
    """Return the number of aggregators that must answer in an election, which is also how many hold each commit."""
    return 1 if spec.aggregator.replication.ack is Acknowledgement.NONE else spec.aggregator.replicas // 2 + 1


def lead(context: Context) -> Step | None:
    """Return the next step towards a leader; ``None`` once one leads."""
    status = context.status
    replicas = _replicas(context)
    uid = context.job.training_uid
    for replica in replicas:
        if replica.state.job_uid not in (None, uid):
            owner = f"belongs to job {replica.state.job_uid}, not to {uid}"
            return failed(
                context, status, Reason.FOREIGN_VOLUME, f"the folder of {replica.name} {owner}; use an empty one"
            )
    highest = max((replica.state.term for replica in replicas), default=0)
    if highest > status.term or status.term < 1:
        # Another operator claimed a later term, or the status is older than a volume.
        return Step(status=status.model_copy(update={"term": max(highest, 0) + 1}))
    known = status.aggregator
    is_leader_lost = known is not None and known.boot_id is not None and _is_lost(context, known, replicas)
    if known is None or is_leader_lost:
        no_leader = (known or AggregatorStatus()).model_copy(update={"leader": None, "uid": None, "boot_id": None})
        return Step(status=status.model_copy(update={"term": status.term + 1, "aggregator": no_leader}))
    if known.boot_id is None:
        return _elect(context, known, replicas)
    is_leading = context.state is not None  # the elected aggregator has confirmed its appointment
    return None if is_leading else Step(status=status, actions=appointments(context))


def appointments(context: Context) -> tuple[Action, ...]:
    """Return the calls that announce the leader to aggregators that do not follow it, or send it no heartbeat."""
    known = context.status.aggregator
    if known is None:
        return ()
    leadership = _leadership(context, known)
    silent = {item.name for item in _seen_standbys(context) if item.silent_seconds >= SILENT_SECONDS}
    calls = []
    for replica in _replicas(context):
        is_following = replica.view.term == leadership.term and replica.view.leader == leadership.leader
        if replica.name in silent or not is_following:
            calls.append(Appoint(pod=replica.pod, leadership=leadership))
    return tuple(calls)


def _replicas(context: Context) -> list[_Replica]:
    replicas = []
    for _, pod in sorted(context.pods.aggregators.items()):
        seen = context.seen.replicas.get(pod.incarnation)
        is_ready = pod.phase is PodPhase.READY and pod.url
        if is_ready and seen and seen.state.replica:
            replicas.append(_Replica(pod=pod, state=seen.state, view=seen.state.replica))
    return replicas


def _is_lost(context: Context, known: AggregatorStatus, replicas: Sequence[_Replica]) -> bool:
    """Return whether the elected aggregator can no longer lead."""
    pod = context.pods.aggregator
    if pod is None or pod.phase is not PodPhase.READY:
        return True
    state = next((replica.state for replica in replicas if replica.pod.incarnation == pod.incarnation), None)
    has_restarted = state is not None and state.boot_id != known.boot_id
    if has_restarted:
        return True
    refusal = _refusal(context, known)
    if refusal is not None and refusal.code in _REFUSES_TO_LEAD:
        return True
    return unanswered_call(context, pod) is not None


def _refusal(context: Context, known: AggregatorStatus) -> CallFailure | None:
    """Return the failure of the last call that appointed the elected aggregator, if any."""
    pod = context.pods.aggregator
    if pod is None:
        return None
    appointment = Appoint(pod=pod, leadership=_leadership(context, known))
    return context.seen.failures.get(appointment.key)


def _elect(context: Context, known: AggregatorStatus, replicas: Sequence[_Replica]) -> Step:
    status = context.status
    job = context.job
    bound = [replica for replica in replicas if _is_bound(replica, status)]
    eligible = [replica for replica in bound if _has_committed(replica, status)]
    needed = needed_replicas(job.spec)
    if training_end(status) and all(replica.view.closed < status.rounds.committed for replica in eligible):
        needed = job.spec.aggregator.replicas  # the report needs the last evaluation, which no client can repeat
    if len(bound) >= needed and eligible:
        elected = _most_advanced(eligible)
        update = {
            "leader": pod_name(job.metadata.name, PodRole.AGGREGATOR, elected.pod.index, elected.pod.ordinal),
            "uid": elected.pod.incarnation,
            "boot_id": elected.state.boot_id,
        }
        return Step(status=status.model_copy(update={"aggregator": known.model_copy(update=update)}))
    if len(bound) == job.spec.aggregator.replicas:
        holdings = []
        for replica in bound:
            newest = f"round {replica.view.newest.round}" if replica.view.newest else "nothing"
            holdings.append(f"{replica.name} holds {newest}")
        message = (
            f"no aggregator holds round {status.rounds.committed} of the status: {', '.join(holdings)}; "
            "restore a folder that belongs to this job, or start a new one"
        )
        return failed(context, status, Reason.CHECKPOINT_LOST, message)
    # An appointment that names no leader only binds an aggregator to the term.
    leadership = _leadership(context, known)
    missing = (replica.pod for replica in replicas if replica not in bound)
    return Step(status=status, actions=tuple(Appoint(pod=pod, leadership=leadership) for pod in missing))


def _most_advanced(eligible: Sequence[_Replica]) -> _Replica:
    """Return the replica to elect.

    It must have the newest model, since a majority may have acknowledged that. Among those with this model, one is
    preferred that also has the round's closed record, which includes the evaluation.
    """
    highest = max(eligible, key=lambda replica: replica.rank)
    newest = highest.view.newest
    if newest is None:
        return highest
    models = ((replica, replica.view.newest) for replica in eligible)
    alike = (replica for replica, own in models if own and (own.round, own.digest) == (newest.round, newest.digest))
    return max(alike, key=lambda replica: (replica.view.closed >= newest.round, replica.rank))


def _is_bound(replica: _Replica, status: FederatedJobStatus) -> bool:
    """Return whether an aggregator has reported what it holds in the election of this term."""
    return replica.state.term == replica.view.term == status.term


def _has_committed(replica: _Replica, status: FederatedJobStatus) -> bool:
    """Return whether the newest round of a replica is the committed one, or the current one on top of it."""
    newest = replica.view.newest
    current = status.current_round
    committed = status.model.digest if status.model else None
    if newest is None:
        return status.rounds.committed == -1 and committed is None
    if newest.round == status.rounds.committed:
        return newest.digest == committed
    is_current = current is not None and newest.round == current.number
    is_next = newest.round == status.rounds.committed + 1
    return is_current and is_next and newest.parent == committed


def _leadership(context: Context, known: AggregatorStatus) -> Leadership:
    """Return the body of an appointment: the term, and the leader once it is elected."""
    job = context.job
    pod = context.pods.aggregator
    model = context.status.model
    leadership = Leadership(
        job_uid=job.training_uid,
        term=max(job.status.term, 1),
        replicas=tuple(replica_name(index) for index in range(job.spec.aggregator.replicas)),
        acknowledgement=job.spec.aggregator.replication.ack,
        committed=ModelReference(round=model.round, digest=model.digest) if model else None,
    )
    if known.boot_id is None or pod is None or pod.url is None:
        return leadership
    leader = {"leader": replica_name(pod.index), "leader_boot_id": known.boot_id, "leader_url": pod.url}
    return leadership.model_copy(update=leader)


def await_standbys(context: Context, view: RoundView) -> Step:
    """Watch a round that is durable on the leader until enough aggregators hold it."""
    status = context.status
    waiting = view.replication
    if waiting is not None and waiting.seconds >= UNREACHABLE_AFTER.total_seconds():
        message = (
            f"round {view.round} is on {waiting.holders} of {waiting.needed} needed aggregators; "
            "training continues when more of them hold it"
        )
        status = progressing(context, status, Reason.REPLICATION_PENDING, message, holds=False)
    return Step(status=status, actions=(WatchRound(pod=context.leader, round=view.round, attempt=view.attempt),))


def leadership_condition(context: Context) -> tuple[bool, Reason, str]:
    """Return status, reason and message of the AggregatorReady condition of a job with standbys."""
    known = context.status.aggregator
    status = context.status
    if context.state is not None:
        return True, Reason.AGGREGATOR_READY, ""
    is_new = status.start_time is None
    ready = _num_ready(context)
    total = context.spec.aggregator.replicas
    needed = needed_replicas(context.spec)
    problems = (cause for (role, _), cause in context.pods.not_ready.items() if role is PodRole.AGGREGATOR)
    cause = next((problem for problem in problems if problem.reason), None)
    why = f"; {cause.message}" if cause else ""
    if ready < needed:
        reason = Reason.AGGREGATOR_STARTING if is_new else Reason.WAITING_FOR_STANDBYS
        if cause and cause.reason and is_new and cause.is_actionable:
            reason = cause.reason
        return False, reason, f"{ready} of {total} aggregators are ready, {needed} are needed to elect a leader{why}"
    refusal = _refusal(context, known) if known and known.boot_id else None
    if known and refusal and refusal.code == ErrorCode.STORAGE_FULL:
        return False, Reason.CHECKPOINT_FAILED, f"{known.leader} cannot become the leader: {refusal.message}; retrying"
    if is_new:
        return False, Reason.AGGREGATOR_STARTING, "the aggregators are starting"
    bound = [replica for replica in _replicas(context) if _is_bound(replica, status)]
    is_behind = len(bound) > 0 and not any(_has_committed(replica, status) for replica in bound)
    is_electing = known is not None and known.boot_id is None
    if is_electing and ready < total and is_behind:
        held = f"none of the {ready} aggregators that answer holds round {status.rounds.committed}"
        return False, Reason.WAITING_FOR_STANDBYS, f"{held}; waiting for the others{why}"
    return False, Reason.LEADER_LOST, "the leading aggregator is gone; a standby is taking over"


def _num_ready(context: Context) -> int:
    return sum(pod.phase is PodPhase.READY for pod in context.pods.aggregators.values())


def _seen_standbys(context: Context) -> Sequence[StandbyView]:
    state = context.state
    _, view = context.last_answers()
    if state is None:
        return []
    if view is not None and view.standbys:
        return view.standbys
    return state.replica.standbys if state.replica else []


def with_standbys(context: Context, known: AggregatorStatus) -> AggregatorStatus:
    """Return the status of the aggregators with the leader's current view of its standbys."""
    before = {item.name: item for item in known.standbys}
    standbys = tuple(_standby(context, item, before.get(item.name)) for item in _seen_standbys(context))
    return known.model_copy(update={"replicas": _num_ready(context), "standbys": standbys or known.standbys})


def _standby(context: Context, view: StandbyView, before: StandbyStatus | None) -> StandbyStatus:
    since = None
    if view.silent_seconds >= SILENT_SECONDS:
        since = context.now - timedelta(seconds=min(view.silent_seconds, MAX_SILENCE))
        if before and before.silent_since:  # keep it, or the status would change in every pass
            since = before.silent_since
    return StandbyStatus(name=view.name, committed=view.committed, silent_since=since)
