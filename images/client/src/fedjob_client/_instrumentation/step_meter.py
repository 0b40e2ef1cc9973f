"""Count the steps of a running training and sample its loss, for the job's status.

Our own loops and the hook on PyTorch's optimizers find the meter with `meter_of`. It is the owner of
``config.on_epoch``, so a training that reports no epochs, such as the local baseline, shows no steps either.
"""

import math
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from fedjob_client.trainer import TrainConfig
from fedjob_protocol._codes.metric_names import training_loss

LOSS_SECONDS: Final = 5.0
"""Interval between readings of a running loss. Each makes the loop wait for its GPU."""


@dataclass(slots=True, kw_only=True)
class StepMeter:
    """The figures of one training. It holds only plain numbers, which another thread may read."""

    step: int = 0
    planned_steps: int | None = None
    loss: float | None = None
    _read_at: float = field(default_factory=time.monotonic, init=False)

    def count_step(self) -> None:
        """Count a step of the optimizer."""
        self.step += 1
        self.publish()

    def sample_loss(self, total: Any, weight: float) -> None:
        """Take the mean ``total / weight`` as the loss, if a reading is due. ``total`` may be a tensor on a GPU."""
        if weight > 0 and time.monotonic() - self._read_at >= LOSS_SECONDS:
            self._show_loss(float(total) / weight)

    def on_epoch(self, epoch: int, metrics: Mapping[str, Any]) -> None:  # noqa: ARG002 - for subclasses
        """Implement `TrainConfig.on_epoch`."""
        self.take_metrics(metrics)

    def take_metrics(self, metrics: Mapping[str, Any]) -> None:
        """Take the loss from some metrics, if they have it as a plain number."""
        if (loss := training_loss(metrics)) is not None:
            self._show_loss(loss)

    def publish(self) -> None:
        """Pass the figures on, if they are read in another process."""

    def _show_loss(self, loss: float) -> None:
        self.loss = loss if math.isfinite(loss) else None
        self._read_at = time.monotonic()
        self.publish()


def meter_of(config: TrainConfig) -> StepMeter:
    """Return the meter of a training; one that is never read if the training has none."""
    owner = getattr(config.on_epoch, "__self__", None)
    return owner if isinstance(owner, StepMeter) else StepMeter()
