"""Refuse a loss that is not a mean over examples, since the ranks would then minimise another one.

On several GPUs, each rank computes the loss of a part of the batch, and the results are averaged by size. That equals
the loss of the batch only for a plain mean, and not for a sum or a contrastive loss. So for the first batches of each
training, the loss of a part is compared with those of its two halves.
"""

import math
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any, Final

import torch

from fedjob_client.errors import TrainerError
from fedjob_client.torch._batches import on_device
from fedjob_client.torch._construction import attributes_restored
from fedjob_client.torch._ranks.parts import parts_of, rows_of

CHECKED_BATCHES: Final = 8
"""The batches that are checked in each training. One would not do: class weights do not show in a batch whose halves
have the same classes."""
ROUNDING_STEPS: Final = 4
"""The allowed relative difference, in multiples of the resolution of the outputs' type."""


def check_mean_loss(
    trainer: Any, part: Any, result: tuple[Any, Any], precision: Callable[[], AbstractContextManager[Any]]
) -> None:
    """Raise `TrainerError` if the loss of a part is not the mean of its halves'. ``result`` is that of ``forward``."""
    counts = [trainer.count(half) for half in parts_of(part, ranks=2, count=trainer.count, min_rows=1)]
    if len(counts) < 2 or not all(counts):
        return
    devices = [trainer.device] if trainer.device.type == "cuda" else []
    try:
        if rows_of(result) != rows_of(part):
            return
        halves = on_device(trainer.device, parts_of(result, ranks=2, count=rows_of, min_rows=1))
        with torch.no_grad(), precision(), torch.random.fork_rng(devices), attributes_restored(trainer):
            whole = float(trainer.loss(*result))
            again = float(trainer.loss(*result))
            losses = [float(trainer.loss(*half)) for half in halves]
    except Exception:  # noqa: BLE001 - a loss may need what forward has kept of the whole part
        return
    mean = sum(loss * count for loss, count in zip(losses, counts, strict=True)) / sum(counts)
    outputs, _ = result
    resolution = torch.finfo(outputs.dtype).eps if outputs.is_floating_point() else 0.0
    tolerance = max(1e-3, ROUNDING_STEPS * resolution) * max(map(abs, losses)) + 1e-6
    is_comparable = whole == again and math.isfinite(whole + mean)  # a random loss tells nothing
    if is_comparable and abs(whole - mean) > tolerance:
        # The message omits the losses, since they describe a few examples, and would leave the site.
        raise TrainerError(
            "splits_batches: the loss of a batch is not the mean of its parts' losses; return a mean over the examples "
            "that count counts, as in cross_entropy(..., weight=..., reduction='none').mean(), or set gpus: 1"
        )
