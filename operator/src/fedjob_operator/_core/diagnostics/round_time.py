"""Divide the time that the clients' pods have spent on one committed round among training and the causes of waiting.

A round's time runs from the previous commit to its own. The *gap* ends when the committed attempt opens. The attempt
then waits for updates until it *closes*, and the *tail* lasts from there to the commit. All these times are from the
aggregator's clock, so they do not depend on when the operator learns of them. Only the time of the training is the
clients' own figure.

A *lane* is the place of one pod. A worker's clients share its lane. With ``clientPods: PerRound``, so do the pods that
follow each other on the same resources.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from heapq import heapify, heappop, heappush
from typing import Final

from fedjob_operator._api.resolve import has_on_demand_pods, is_secure
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._core.state.clients import is_due, training_pods
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.observed import PodPhase, PodRole, PodView
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.aggregator_api import RoundRecord

POD_START_SECONDS: Final = 1.0
"""Shortest time from the report of one pod until another trains in its place."""


class Activity(StrEnum):
    """Uses of a pod's time: training, and the causes of waiting."""

    TRAINING = "Training"
    SLOWER_CLIENTS = "SlowerClients"
    NOT_SELECTED = "NotSelected"
    DISCARDED_UPDATES = "DiscardedUpdates"
    EVALUATION = "Evaluation"
    TRANSFERS = "Transfers"
    SECURE_AGGREGATION = "SecureAggregation"
    AGGREGATION = "Aggregation"
    FAILED_ATTEMPTS = "FailedAttempts"
    MISSING_PODS = "MissingPods"
    SILENT_CLIENTS = "SilentClients"


Times = Mapping[Activity, float]
"""Seconds by activity."""


@dataclass(slots=True, kw_only=True)
class _Lane:
    """One pod's part in the committed attempt. Times count from its opening."""

    trained: float = 0.0
    uploaded: float = 0.0
    """Duration of the longest upload."""
    absent: float = 0.0
    """Time without a ready pod, before the last report."""
    reported_at: float = 0.0
    loss: Activity | None = None
    """The use of the time after the last report, if the pod had a participant that does not count."""

    @property
    def began_at(self) -> float:
        return self.reported_at - self.uploaded - self.trained

    @property
    def transferred(self) -> float:
        """The time before its last report in which the pod was there, and did not train."""
        return max(self.reported_at - self.trained - self.absent, 0.0)


def round_times(context: Context, record: RoundRecord, previous_commit: datetime, suspended: float) -> Times:
    """Return the seconds of all pods in a round whose contributors have all reported their time.

    ``suspended`` is the time for which the job was suspended since the previous commit.
    """
    lanes = _lanes(context, record)
    num_held = _num_held(context, lanes)
    working: Sequence[_Lane] = list(lanes.values())
    if has_on_demand_pods(context.spec):
        working = _in_waves(working, num_held)
        num_held = len(working)
    closed_at = _closed_at(record)
    is_last = record.round >= context.spec.rounds
    releases_pods = is_last and has_on_demand_pods(context.spec)  # in other rounds, those of the next take their place
    gap = _gap(context, record, previous_commit, suspended)
    tail = _tail(context, record, closed_at)
    straggling = _straggling(record)
    slowest = max(working, key=lambda lane: lane.reported_at)
    last_report = slowest.reported_at

    times = defaultdict[Activity, float](float)
    for lane in working:
        _add(times, _until_report(lane, gap))
        if lane.loss:
            times[lane.loss] += closed_at - lane.reported_at
        elif not releases_pods:
            waited = last_report - lane.reported_at
            for_link = min(max(slowest.transferred - lane.transferred, 0.0), waited)
            times[Activity.TRANSFERS] += for_link
            times[Activity.SLOWER_CLIENTS] += waited - for_link
            times[straggling] += closed_at - last_report
    _add(times, tail, 0 if releases_pods else len(working))
    num_idle = num_held - len(working)
    times[Activity.NOT_SELECTED] += num_idle * closed_at
    _add(times, gap, num_idle)
    _add(times, tail, num_idle)
    if _were_silent(context, record):  # the silence has outlasted any other wait for a client
        for cause in (Activity.SLOWER_CLIENTS, Activity.MISSING_PODS, Activity.FAILED_ATTEMPTS):
            times[Activity.SILENT_CLIENTS] += times.pop(cause, 0.0)
    return times


def _were_silent(context: Context, record: RoundRecord) -> tuple[int, ...]:
    intent = _intent(context, record)
    return (intent.were_silent if intent else None) or ()


def _add(total: dict[Activity, float], times: Times, factor: float = 1.0) -> None:
    for activity, seconds in times.items():
        total[activity] += factor * seconds


def _lanes(context: Context, record: RoundRecord) -> dict[int, _Lane]:
    """Return the lanes of the participants and of silent pods by their index, except those that never started."""
    reported = [item.client for item in record.contributors]
    pod_of = training_pods(context.job, _intent(context, record), {*record.participants, *reported})
    lanes = defaultdict[int, _Lane](_Lane)
    for item in record.contributors:
        lane = lanes[pod_of[item.client]]
        lane.trained += item.train_seconds or 0.0
        lane.uploaded = max(lane.uploaded, item.transfer_seconds)
        lane.reported_at = max(lane.reported_at, item.received_seconds)
    for index, lane in lanes.items():
        pod = context.pods.clients.get(index)
        ready_at = (pod.since - record.started_at).total_seconds() if pod and pod.phase is PodPhase.READY else 0.0
        if 0 < ready_at < lane.reported_at:  # it was replaced during the attempt
            lane.absent = ready_at
    silent = _were_silent(context, record)
    usual = max((lane.trained for index, lane in lanes.items() if index not in silent), default=0.0)
    for index in lanes.keys() & silent:  # a client's clock runs on while it is frozen
        lanes[index].trained = min(lanes[index].trained, usual)
        lanes[index].absent = lanes[index].reported_at
    reasons = {failure.client: failure.reason for failure in record.failed}
    for client in sorted(pod_of.keys() - reported):
        index = pod_of[client]
        if index in lanes or has_on_demand_pods(context.spec) or _is_held(context.pods.clients.get(index)):
            lanes[index].loss = _loss(reasons.get(client))
    for index in context.pods.left_out.difference(lanes):  # a silent pod keeps its resources
        pod = context.pods.clients.get(index)
        if pod and pod.index == index and _is_held(pod):
            lanes[index].loss = Activity.SILENT_CLIENTS
    return lanes


def _intent(context: Context, record: RoundRecord) -> CurrentRound | None:
    current = context.status.current_round
    return current if current and current.number == record.round else None


def _loss(reason: str | None) -> Activity:
    """Return the use of a participant's time, given why it has failed; without a reason, the others were faster."""
    if reason in (None, Reason.DEADLINE_EXCEEDED):
        return Activity.DISCARDED_UPDATES
    if reason == Reason.TRANSFER_FAILED:
        return Activity.TRANSFERS
    is_missing = reason in (Reason.CLIENT_LOST, Reason.CLIENT_SILENT)
    return Activity.MISSING_PODS if is_missing else Activity.FAILED_ATTEMPTS


def _is_held(pod: PodView | None) -> bool:
    """Return whether a pod occupies its resources."""
    if pod is None:
        return False
    is_starting = pod.phase is PodPhase.STARTING and pod.waiting is None and pod.relay is None
    return pod.phase is PodPhase.READY or is_starting or pod.gpus_held > 0


def _num_held(context: Context, lanes: Iterable[int]) -> int:
    """Return the number of the clients' pods. On demand, that of the lanes' pods is not included: they are gone."""
    states = context.pods.inventory.items()
    if has_on_demand_pods(context.spec):
        ready = (state.pod for (role, _), state in states if role is PodRole.CLIENT and state.pod)
        return sum(pod.phase is PodPhase.READY or pod.gpus_held > 0 for pod in ready)
    held = {index for (role, index), state in states if role is PodRole.CLIENT and _is_held(state.pod)}
    return len(held.union(lanes))


def _in_waves(pods: Sequence[_Lane], num_held: int) -> Sequence[_Lane]:
    """Put each on-demand pod that had to wait for resources into the lane of the pod that has freed them.

    A record does not say when pods started. A pod has waited if its training began well after another's report.
    """
    reporting = sorted((pod for pod in pods if pod.reported_at), key=lambda pod: pod.began_at)
    first_freed = min((pod.reported_at for pod in reporting), default=0.0)
    num_first = max(sum(pod.began_at < first_freed + POD_START_SECONDS for pod in reporting), num_held)
    if num_first >= len(reporting):
        return pods
    lanes = reporting[:num_first]
    free = [(lane.reported_at, position) for position, lane in enumerate(lanes)]
    heapify(free)
    for pod in reporting[num_first:]:
        freed_at, position = heappop(free)
        lane = lanes[position]
        lane.absent += max(pod.began_at - freed_at, 0.0)
        lane.trained += pod.trained
        lane.reported_at = max(pod.reported_at, freed_at)
        heappush(free, (lane.reported_at, position))
    return lanes


def _until_report(lane: _Lane, gap: Times) -> Times:
    """Return a lane's times from the previous commit to its last report."""
    gap_seconds = sum(gap.values())
    # A client sends its update again in a repeated attempt. That training lies in the gap, and was not in vain.
    earlier = min(max(lane.trained - lane.reported_at, 0.0), gap_seconds)
    untrained = max(lane.reported_at - lane.trained, 0.0)
    times = defaultdict[Activity, float](float)
    times[Activity.TRAINING] = min(lane.trained, lane.reported_at) + earlier
    times[Activity.MISSING_PODS] = untrained - lane.transferred
    times[Activity.TRANSFERS] = lane.transferred
    _add(times, gap, 1 - earlier / gap_seconds if gap_seconds else 0.0)
    return times


def _closed_at(record: RoundRecord) -> float:
    """Return when the attempt stopped waiting for updates. A record has no time for a failure."""
    last_report = max(item.received_seconds for item in record.contributors)
    if record.close_reason == "ClientsPerRound":
        return last_report
    return max(last_report, record.duration_seconds - record.commit_seconds - _masked_uploads(record))


def _masked_uploads(record: RoundRecord) -> float:
    """Return the seconds from the roster of a secure sum to its last masked input; 0 without masks."""
    return max(item.transfer_seconds for item in record.contributors) if record.seal else 0.0


def _straggling(record: RoundRecord) -> Activity:
    """Return the cause of the wait from the last report until the attempt closed."""
    if record.close_reason == "Deadline":
        return Activity.SLOWER_CLIENTS
    return _loss(record.failed[0].reason) if record.failed else Activity.AGGREGATION


def _tail(context: Context, record: RoundRecord, closed_at: float) -> Times:
    """Return one pod's times from the closing to the commit, which waits for the previous round's evaluation."""
    seconds = max(record.duration_seconds - closed_at, 0.0)
    computing = min(record.commit_seconds, seconds)
    cause = Activity.SECURE_AGGREGATION if is_secure(context.spec) else _between_rounds(context, record)
    times = defaultdict[Activity, float](float, {Activity.AGGREGATION: computing})
    times[Activity.TRANSFERS] = min(_masked_uploads(record), seconds - computing)
    times[cause] += seconds - computing - times[Activity.TRANSFERS]
    return times


def _between_rounds(context: Context, record: RoundRecord) -> Activity:
    return Activity.EVALUATION if is_due(context.spec, record.round - 1) else Activity.AGGREGATION


def _gap(context: Context, record: RoundRecord, previous_commit: datetime, suspended: float) -> Times:
    """Return one pod's times from the previous commit to the opening, except while the job had no pods."""
    status = context.status
    began_anew = context.seen.began_at is not None and context.seen.began_at > previous_commit
    if began_anew and not context.platform.has_containers:  # the start of a resumed run does not count either
        return {}
    continued_at = status.giving_way.continued_at if status.giving_way else None
    began_at = max(filter(None, (previous_commit, status.start_time, status.released_at, continued_at)))
    sites_back_at = status.federation.continued_at if status.federation else None
    if record.attempt > 1 and sites_back_at and began_at < sites_back_at <= record.started_at:
        return {Activity.MISSING_PODS: (record.started_at - began_at).total_seconds()}  # no attempt has failed
    seconds = max((record.started_at - began_at).total_seconds(), 0.0)
    if began_at == previous_commit:
        missing = min(_awaited_pods(context, record, previous_commit), seconds)
        cause = Activity.FAILED_ATTEMPTS if record.attempt > 1 else _between_rounds(context, record)
        downloading = min(record.download_seconds or 0.0, seconds - missing)  # as for the evaluation
        return {Activity.MISSING_PODS: missing, Activity.TRANSFERS: downloading, cause: seconds - missing - downloading}
    is_resumed = suspended > 0 and began_at == status.released_at and began_at <= record.started_at
    abandoned = (began_at - previous_commit).total_seconds() - suspended if is_resumed else 0.0
    return {Activity.MISSING_PODS: seconds, Activity.FAILED_ATTEMPTS: max(abandoned, 0.0)}


def _awaited_pods(context: Context, record: RoundRecord, previous_commit: datetime) -> float:
    """Return how long after the previous commit the participants' pods kept the attempt from opening."""
    waits = [0.0]
    for client in record.participants:
        pod = context.pods.clients.get(client)
        if pod and pod.phase is PodPhase.READY and pod.since <= record.started_at:
            waits.append((pod.since - previous_commit).total_seconds())
    # On-demand pods are gone by now. But the intent has got its deadline when they were ready.
    intent = _intent(context, record)
    if intent and intent.deadline and intent.started_at:
        waits.append((intent.deadline - intent.started_at).total_seconds() - context.spec.round_policy.deadline_seconds)
    return max(waits)
