"""Continue on the volume of an earlier job.

The status is built again by adopting each round of the log: its record is applied as if it had just been committed. So
best model, patience and divergence are those of an undisturbed job. Clients get pods only after that. A recovery is the
one round that began from the best model, because the training had diverged.

The decision calls `replay` in each pass until the log is read. The job shows its programs the unique id of the first
job on the volume, so neither the volume nor the personal layers of members need a rewrite.
"""

from fedjob_operator._api.resolve import federation_of
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_models import KeptVolume
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.volumes import VolumeRecord
from fedjob_operator._core.scheduling.selection import draw
from fedjob_operator._core.state.actions import ReadRounds
from fedjob_operator._core.state.conditions import aggregator_status, failed, finish, is_finished, progressing
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.sites import with_sites
from fedjob_operator._core.steps.adoption import adopted
from fedjob_operator._core.steps.choice import after_edit
from fedjob_operator._core.steps.convergence import completed, concluded
from fedjob_operator._core.steps.divergence import diverges, recovered
from fedjob_operator._core.steps.stopping import completion
from fedjob_operator._core.steps.survey import recorded_survey
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.aggregator_api import AggregatorState, RoundRecord


def with_record(status: FederatedJobStatus, record: VolumeRecord) -> FederatedJobStatus:
    """Return the status with the facts about a volume that are not in its round log."""
    clients = status.clients.model_copy(update={"late_indices": record.late_indices})
    layout = record.layout or status.layout
    federation = None
    if record.spec:
        federation = federation_of(record.spec)
    elif status.federation:
        federation = status.federation.name
    if federation and record.sites:
        status = with_sites(status, federation, record.sites)
    update = {"volume": record.volume, "layout": layout, "columns": record.columns, "clients": clients}
    return status.model_copy(update={**update, "code": record.code, "accepted_by": record.accepted_by})


def replay(context: Context, volume: KeptVolume) -> Step:
    """Adopt the next page of the round log, from the most advanced of all aggregators."""
    status = context.status
    seen = context.seen
    pods = [pod for pod in context.pods.aggregators.values() if pod.incarnation in seen.replicas and pod.url]
    if len(pods) < context.spec.aggregator.replicas:
        return Step(status=status)
    pod = max(pods, key=lambda replica: (_progress(seen.replicas[replica.incarnation].state), -replica.index))
    last_round, _term, _closed = _progress(seen.replicas[pod.incarnation].state)
    if last_round < 0:
        message = f"claim {volume.claims[0]} has no round; restore its content, and create the job again"
        return failed(context, status, Reason.CHECKPOINT_LOST, message)
    if last_round > context.spec.rounds:
        message = f"the volume has {last_round} rounds, but spec.rounds is {context.spec.rounds}; raise it"
        return _waiting(context, message)
    action = ReadRounds(pod=pod, since=status.rounds.committed + 1)
    if (page := seen.round_log.get(action.key)) is None:
        failure = seen.failures.get(action.key)
        step = _waiting(context, f"cannot read the round log: {failure.message}") if failure else Step(status=status)
        return step.acting(action)
    # A standby's log may be ahead of its model.
    records = [record for record in page.rounds if record.round <= last_round]
    for record in records:
        status = _replayed(context, status, volume, record)
    if page.more and records and status.rounds.committed < last_round:
        return Step(status=status)
    status = status.model_copy(update={"volume": volume.model_copy(update={"round": last_round})})
    if ended := _ended(context, status, records[-1] if records else None):
        aggregator = aggregator_status(context.job, pod)
        update = {"start_time": context.now, "startup": None, "aggregator": aggregator}
        return Step(status=ended.model_copy(update=update))
    next_round = status.rounds.committed + 1
    # The log lacks a round that was committed, but not evaluated. It becomes the current round again.
    awaits_evaluation = next_round <= last_round
    status = _with_recovery(status, volume, next_round, has_begun=awaits_evaluation)
    if awaits_evaluation:
        current = CurrentRound(number=next_round, selected=draw(context, round_number=next_round, resample=0))
        status = status.model_copy(update={"current_round": current})
    message = f"continuing after round {last_round}"
    return Step(status=progressing(context, status, Reason.STARTING, message, holds=False))


def _progress(state: AggregatorState) -> tuple[int, int, int]:
    """Return the key that orders aggregators: the newest round, its election term, and the last complete record."""
    if state.replica and state.replica.newest:
        return state.replica.newest.round, state.replica.newest.term, state.replica.closed
    newest_round = state.committed.round if state.committed else -1
    return newest_round, 0, 0


def _waiting(context: Context, message: str) -> Step:
    return Step(status=progressing(context, context.status, Reason.CANNOT_CONTINUE, message, holds=False))


def _replayed(
    context: Context, status: FederatedJobStatus, volume: KeptVolume, record: RoundRecord
) -> FederatedJobStatus:
    if record.survey:
        status = status.model_copy(update={"survey": recorded_survey(record.survey)})
    if record.base:  # it began from another model than the one before it, so it was a recovery
        status = recovered(status, number=record.round, newest=True) or status
    status = _with_recovery(status, volume, record.round, has_begun=True)
    return adopted(context.with_status(status), record)


def _with_recovery(
    status: FederatedJobStatus, volume: KeptVolume, number: int, *, has_begun: bool
) -> FederatedJobStatus:
    """Return the status with a recovery in this round, if the earlier job had one there.

    The claim's annotation records it. But a backup of that may be older than the volume's content, so a round that
    began after a divergence counts too.
    """
    is_recorded = volume.recovery is not None and volume.recovery.round == number
    is_implied = has_begun and diverges(status) and status.best_by_objective is not None
    if is_recorded or is_implied:
        return recovered(status, number=number, newest=True) or status
    return status


def _ended(context: Context, status: FederatedJobStatus, last: RoundRecord | None) -> FederatedJobStatus | None:
    """Return the final status if there is nothing to train."""
    if last:
        conclusion = concluded(context, status, last)  # an algorithm may end its job itself, as at convergence
        if is_finished(conclusion):
            return conclusion
    if done := completion(context.job.next_spec, after_edit(context.job, status, context.job.next_spec)):
        return completed(context, status, *done)
    if context.spec.aggregator.storage.read_only:
        message = f"this job only reads a volume, whose training ended after round {status.rounds.committed}"
        return finish(status, failed=True, reason=Reason.STOPPED, message=message, now=context.now)
    return None
