"""Detect a divergence, and recover from it.

A loss is *too high* if it is over ten times the lowest one, and above the first. Three such losses in a row are a
divergence. With a best model, the next round has that as its base, and the learning rate is halved from there on.
Without one, or the second time, the job fails.

The decision updates ``status.divergence`` with `watched` after each round, asks `diverges` before it begins the next,
and `final_divergence` before it completes the job.
"""

import math
from statistics import median_low
from typing import Final

from fedjob_operator._api.resolve import min_reports, num_clients, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_models import CommittedModel, Divergence, Recovery
from fedjob_operator._api.types import ObjectiveMode
from fedjob_operator._core.state.clients import is_due
from fedjob_operator._core.steps.choice import begins_anew, changes_clients, held_out_loss, is_skipped
from fedjob_protocol._codes.metric_names import training_loss
from fedjob_protocol._messages.client_api import non_finite_metrics
from fedjob_protocol.aggregator_api import RoundRecord

DIVERGENCE_FACTOR: Final = 10.0
SAMPLED_FACTOR: Final = 1000.0
"""The factor for the training loss of changing clients, whose data may have other scales."""
USELESS_FACTOR: Final = 2.0
"""The factor for a regression whose errors are twice those of a constant."""
DIVERGENCE_ROUNDS: Final = 3
LEAST_LOSS: Final = 1e-3
"""Floor for the comparison: ten times a negligible loss is noise."""
_TRAINING_LOSS: Final = "the clients' training loss"


def comparable(
    spec: FederatedJobSpec, status: FederatedJobStatus, record: RoundRecord
) -> tuple[Divergence | None, RoundRecord]:
    """Return the state of divergence and a round's record, without the losses that cannot be compared."""
    known = status.divergence
    has_other_losses = changes_clients(record) and known is not None and known.metric == _TRAINING_LOSS
    if record.metrics and is_skipped(spec, status, record):
        record = record.model_copy(update={"metrics": None})
    elif record.metrics and record.best and begins_anew(spec, status, record):
        has_other_losses = True
    return Divergence(recovery=known.recovery) if known and has_other_losses else known, record


def watched(spec: FederatedJobSpec, before: Divergence | None, record: RoundRecord) -> Divergence | None:
    """Return the state of divergence after a further round."""
    known = before or Divergence()
    if record.overflow:
        return known.model_copy(update={"rounds": DIVERGENCE_ROUNDS})
    if record.round == 0 or not traits(spec).trains or (found := _loss(spec, record)) is None:
        return before
    name, loss, factor = found
    if not math.isfinite(loss):  # a recovery costs little, but a failure needs more evidence
        rounds = DIVERGENCE_ROUNDS if spec.objective else known.rounds + 1
        return known.model_copy(update={"rounds": rounds, "last_loss": None})
    if known.lowest_loss is None or known.metric not in (None, name):
        return Divergence(metric=name, first_loss=loss, lowest_loss=loss, last_loss=loss, recovery=known.recovery)
    rounds = 0
    if loss > max(factor * max(abs(known.lowest_loss), LEAST_LOSS), known.first_loss or 0):
        may_heal = spec.objective is None and loss < (known.last_loss or math.inf)
        rounds = 1 if may_heal else known.rounds + 1
    update = {"metric": name, "rounds": rounds, "lowest_loss": min(known.lowest_loss, loss), "last_loss": loss}
    return known.model_copy(update=update)


def _loss(spec: FederatedJobSpec, record: RoundRecord) -> tuple[str, float, float] | None:
    """Return the name and value of the loss to watch, and its factor: the evaluation's, or else the training's."""
    metrics = dict.fromkeys(non_finite_metrics(record.evaluation_problem), math.nan) | (record.metrics or {})
    name = held_out_loss(metrics)
    if spec.objective and spec.objective.mode is ObjectiveMode.MIN and spec.objective.metric in metrics:
        name = spec.objective.metric
    period = spec.evaluation.period_rounds
    has_series = is_due(spec, period) and period < spec.rounds  # a single evaluation shows no rise
    if name and has_series:
        return name, metrics[name], USELESS_FACTOR if metrics.get("r2", 0) < -1 else DIVERGENCE_FACTOR
    losses = [training_loss(update.metrics) for update in record.contributors if update.examples]
    told = [loss for loss in losses if loss is not None]
    if not told or (has_series and not record.metrics):
        return None
    factor = SAMPLED_FACTOR if min_reports(spec) < num_clients(spec) else DIVERGENCE_FACTOR
    return _TRAINING_LOSS, median_low(told), factor  # no single client can fail the job


def final_divergence(spec: FederatedJobSpec, status: FederatedJobStatus) -> str | None:
    """Return why a job without further rounds has no sound result, if it has none."""
    if status.recent_rounds and (loss := status.recent_rounds[-1].not_finite):
        return f"{loss} is not finite in the last round"
    best = status.best_by_objective
    # If no model has beaten the first, the training may have diverged from its beginning.
    has_result = best is not None and best.round > spec.evaluation.period_rounds
    is_too_high = status.divergence is not None and status.divergence.rounds > 0
    if not is_too_high or has_result:
        return None
    message = describe_divergence(spec, status)
    if status.rounds.committed >= spec.rounds and may_recover(status):
        message += "; if the loss only fluctuates, raise spec.rounds and continue the job"
    return message


def may_recover(status: FederatedJobStatus) -> bool:
    """Return whether a job whose last loss is too high would go on if it had further rounds."""
    return not diverges(status) or recovered(status, number=status.rounds.committed + 1) is not None


def diverges(status: FederatedJobStatus) -> bool:
    """Return whether the training diverged and has not recovered yet."""
    return status.divergence is not None and status.divergence.rounds >= DIVERGENCE_ROUNDS


def recovered(status: FederatedJobStatus, *, number: int, newest: bool = False) -> FederatedJobStatus | None:
    """Return the status in which a round begins from the best model; ``None`` without one, or for a second recovery.

    Args:
        status: The job's status.
        number: The number of the round that begins.
        newest: Take the newest model if there is no best one. It is still sound if only the updates have diverged.
    """
    known = status.divergence or Divergence()
    fallback = status.model if newest else None
    base = status.best_by_objective or fallback
    if known.recovery is not None or base is None:
        return None
    recovery = Recovery(round=number, base=CommittedModel(round=base.round, digest=base.digest))
    return status.model_copy(update={"divergence": known.model_copy(update={"rounds": 0, "recovery": recovery})})


def describe_divergence(spec: FederatedJobSpec, status: FederatedJobStatus) -> str:
    """Return a message about the divergence."""
    known = status.divergence or Divergence()
    not_finite = status.recent_rounds[-1].not_finite if status.recent_rounds else None
    found = f"{not_finite or known.metric or 'loss'} is not finite"
    if known.last_loss is not None and known.lowest_loss is not None and not not_finite:
        found = f"{known.metric} rose from {known.lowest_loss:.4g} to {known.last_loss:.4g}"
    remedy = "lower the learning rate"
    if status.best:
        remedy += f"; the best model is that of round {status.best.round}"
    elif spec.objective is None:
        remedy += ", or set spec.objective to keep the best model"
    return f"the training diverged: {found}; {remedy}"
