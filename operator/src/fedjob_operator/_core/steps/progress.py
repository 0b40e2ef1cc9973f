"""Show the device, step, loss and transfer of the participants while a round lasts.

Once an attempt has been open for `PROGRESS_SECONDS`, the decision asks the pods of the first pending participants for
the state of their task. It writes all answers into ``status.currentRound.progress`` at once, and asks again that long
after the write. So a short round causes neither calls nor writes. No decision depends on these figures.
"""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final

from fedjob_operator._api.resolve import client_privacy, traits
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import MAX_PROGRESS_CLIENTS, ClientProgress, CurrentRound, RoundProgress
from fedjob_operator._api.types import IntentState, Phase
from fedjob_operator._core.diagnostics.transfers import shown_transfer
from fedjob_operator._core.state.actions import ReadProgress
from fedjob_operator._core.state.conditions import with_round
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import PodView, after
from fedjob_operator._core.steps.hosts import by_pod
from fedjob_protocol._codes.metric_names import training_loss
from fedjob_protocol._messages.client_api import TaskState
from fedjob_protocol._steps.api import StepView
from fedjob_protocol.aggregator_api import TransferView, Way
from fedjob_protocol.wire import MAX_SAFE_INTEGER

PROGRESS_SECONDS: Final = 30.0
"""Shortest time between two status writes for progress, and before the first one of an attempt."""
_STATE_DURING: Final = {Way.DOWN: TaskState.FETCHING, Way.UP: TaskState.UPLOADING}


def follow_progress(
    context: Context, step: Step, pending: Sequence[int], transfers: Sequence[TransferView] = ()
) -> Step:
    """Return the step of an open round with the calls or the status that renew its progress, if that is due."""
    current = step.status.current_round
    if current is None or step.status.phase is not Phase.RUNNING:
        return step
    is_training = current.number > 0 and traits(context.spec).trains
    if not is_training and not transfers:
        return step
    step = replace(step, status=_only_of(step.status, current, pending))
    due = _due(context, current)
    if due is None or context.now < due:
        return step.waking(due)
    by_sender = {transfer.client: transfer for transfer in transfers}
    stalled = {transfer.client for transfer in transfers if transfer.way is Way.UP and transfer.stalled_since}
    stalled_first = sorted(by_pod(context, pending, current), key=lambda pair: pair[0].index not in stalled)
    pods = stalled_first[:MAX_PROGRESS_CLIENTS]
    answers = context.seen.progress
    unasked = [pod for pod, _ in pods if pod.incarnation not in answers or answers[pod.incarnation].due != due]
    if unasked:
        return step.acting(*(ReadProgress(pod=pod, round=current.number, due=due) for pod in unasked))
    rows = (_row(context, pod, share, answers[pod.incarnation].view, by_sender.get(pod.index)) for pod, share in pods)
    progress = RoundProgress(observed_at=context.now, clients=tuple(filter(None, rows)))
    return replace(step, status=with_round(step.status, current, progress=progress))


def without_stale_progress(status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status without its progress, unless the clients are still training."""
    current = status.current_round
    if current is None or current.progress is None:
        return status
    is_training = current.state is IntentState.OPEN and status.phase is Phase.RUNNING
    return status if is_training else with_round(status, current, progress=None)


def _due(context: Context, current: CurrentRound) -> datetime | None:
    if current.progress:
        return after(current.progress.observed_at, PROGRESS_SECONDS)
    if current.deadline is None:
        return None
    # The attempt's own start may be long before its opening, while its pods were starting.
    return after(current.deadline, PROGRESS_SECONDS - context.spec.round_policy.deadline_seconds)


def _only_of(status: FederatedJobStatus, current: CurrentRound, pending: Sequence[int]) -> FederatedJobStatus:
    """Drop the clients that have reported or failed. The status changes then anyway."""
    if current.progress is None:
        return status
    waiting = set(pending)
    rows = tuple(row for row in current.progress.clients if row.client in waiting)
    if len(rows) == len(current.progress.clients):
        return status
    return with_round(status, current, progress=current.progress.model_copy(update={"clients": rows}))


def _row(
    context: Context, pod: PodView, share: Sequence[int], view: StepView | None, transfer: TransferView | None
) -> ClientProgress | None:
    """Return the row of a pod; ``share`` are its pending clients, and ``transfer`` is its last large one."""
    if view is None and transfer and transfer.way is Way.UP:  # a full link may have kept its answer back
        return ClientProgress(client=share[0], state=TaskState.UPLOADING.value, transfer=shown_transfer(transfer))
    if view is None or view.state in (TaskState.REPORTED, TaskState.FAILED):
        return None
    client = view.client if view.client is not None and view.client in share else share[0]
    row = ClientProgress(client=client, state=view.state.value, device=_device(context, pod))
    # Privacy hides no transfer: its size follows from the model, and the round log has that and its duration.
    if transfer and view.state is _STATE_DURING[transfer.way]:
        row = row.model_copy(update={"transfer": shown_transfer(transfer)})
    is_attributable = view.client == client or (view.client is None and len(share) == 1)
    # The clients of a private job withhold their figures. The status must not depend on that.
    if not is_attributable or client_privacy(context.spec):
        return row
    step = _count(view.step)
    epoch = _count(view.epoch)
    figures = {
        "step": step,
        "steps": _total(view.steps, step),
        "epoch": epoch,
        "epochs": _total(view.epochs, epoch),
        "loss": training_loss(view.metrics) if view.step is None and view.loss is None else view.loss,
    }
    return row.model_copy(update=figures)


def _device(context: Context, pod: PodView) -> str | None:
    """Return the device that a pod has announced. A site does not tell whether its "cpu" is only the default."""
    info = context.seen.infos.get(pod.incarnation)
    if info is None or info.is_backend_unknown:
        return None
    is_member = pod.relay is not None
    return None if is_member and info.backend == "cpu" else info.backend


def _count(value: int | None) -> int | None:
    return value if value is not None and 0 < value <= MAX_SAFE_INTEGER else None


def _total(planned: int | None, done: int | None) -> int | None:
    """Return a planned number, unless the trainer does not count towards it."""
    return _count(planned) if done and planned and done <= planned else None
