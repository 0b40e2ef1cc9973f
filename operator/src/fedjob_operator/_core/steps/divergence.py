"""Detect a divergence, and recover from it.

A loss that is not finite, or is over ten times the lowest one in three evaluated rounds in a row, is a divergence. The
next round then has the best model as its base, and the learning rate is halved from there on. After a second divergence
the job fails.

The decision updates ``status.divergence`` with `watched` after each evaluated round of a job that has an objective, and
asks `diverges` before it begins the next.
"""

from collections.abc import Mapping
from typing import Final

from fedjob_operator._api.resolve import traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import (
    CommittedModel,
    Divergence,
    FederatedJobStatus,
    Recovery,
)
from fedjob_operator._api.types import ObjectiveMode
from fedjob_protocol._messages.client_api import (
    non_finite_metrics,
)

DIVERGENCE_FACTOR: Final = 10.0
"""A loss over this many times the lowest one is too high."""
DIVERGENCE_ROUNDS: Final = 3
"""Number of models in a row with too high a loss that make a divergence."""
LEAST_LOSS: Final = 1e-6
"""Floor for the comparison: ten times a negligible loss is not a divergence."""
DEFAULT_LOSS: Final = "loss"


def _loss_name(spec: FederatedJobSpec) -> str | None:
    """Return the metric that is watched for divergence: the objective's if less is better, else ``loss``."""
    if spec.objective is None or not traits(spec).trains:
        return None
    return spec.objective.metric if spec.objective.mode is ObjectiveMode.MIN else DEFAULT_LOSS


def watched(
    spec: FederatedJobSpec, before: Divergence | None, metrics: Mapping[str, float], problem: str | None
) -> Divergence | None:
    """Return the state of divergence after a further evaluated model.

    ``metrics`` has only finite values. The evaluation's message, ``problem``, names the metrics that were not finite.
    """
    name = _loss_name(spec)
    known = before or Divergence()
    if name is None:
        return before
    if name in metrics:
        return _after_finite_loss(known, metrics[name])
    if name in non_finite_metrics(problem):  # one such loss is enough
        return known.model_copy(update={"rounds": DIVERGENCE_ROUNDS})
    return before


def _after_finite_loss(before: Divergence, loss: float) -> Divergence:
    if before.lowest_loss is None:
        return before.model_copy(update={"rounds": 0, "lowest_loss": loss})
    is_too_high = loss > DIVERGENCE_FACTOR * max(before.lowest_loss, LEAST_LOSS)
    rounds = before.rounds + 1 if is_too_high else 0
    return before.model_copy(update={"rounds": rounds, "lowest_loss": min(before.lowest_loss, loss)})


def last_non_finite_loss(status: FederatedJobStatus) -> str | None:
    """Return the name of a loss that was not finite in the last committed round."""
    return status.recent_rounds[-1].not_finite if status.recent_rounds else None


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
    base = status.best or fallback
    if known.recovery is not None or base is None:
        return None
    recovery = Recovery(round=number, base=CommittedModel(round=base.round, digest=base.digest))
    return status.model_copy(update={"divergence": known.model_copy(update={"rounds": 0, "recovery": recovery})})


def describe_divergence(spec: FederatedJobSpec, status: FederatedJobStatus) -> str:
    """Return a message about the divergence."""
    name = _loss_name(spec) or DEFAULT_LOSS
    lowest = status.divergence.lowest_loss if status.divergence else None
    last = {metric.name: metric.value for metric in status.metrics}.get(name)
    best = f"; the best model is that of round {status.best.round}" if status.best else ""
    if last is None or lowest is None:
        return f"{name} is not finite{best}"
    limit = f"{DIVERGENCE_FACTOR:g} times the lowest ({lowest:.6g})"
    return f"{name} was over {limit} for {DIVERGENCE_ROUNDS} rounds, {last:.6g} now{best}"
