"""The loop of rank 0: it reads and splits the batches, and alone steps the optimizer.

So each example is read once whatever the loader, and FedProx, Scaffold, schedulers and the state that a client keeps
work as on one device.

Rank 0 is the client's own process. `TorchTrainer.fit` enters `on_ranks` if the trainer has ``splits_batches`` and
several GPUs. In each step, all ranks compute the gradient of their part of the batch, the gradients are summed, and
rank 0 broadcasts the new weights.
"""

import hashlib
import os
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import torch
from typing_extensions import override

from fedjob_client._remote.interface import unwatched
from fedjob_client.errors import TrainerError
from fedjob_client.randomness import privacy_source
from fedjob_client.torch import _single_rows
from fedjob_client.torch._internals import Feature, require
from fedjob_client.torch._loop import Loop, Means
from fedjob_client.torch._ranks import group, replica
from fedjob_client.torch._ranks.messages import Begin, End, EndEpoch, Part
from fedjob_client.torch._ranks.parts import parts_of
from fedjob_client.torch._ranks.processes import processes, started, watched
from fedjob_client.torch._stepper import Stepper, in_precision
from fedjob_client.trainer import TrainConfig


@contextmanager
def on_ranks(trainer: Any, stepper: Stepper, devices: Sequence[Any], config: TrainConfig) -> Iterator[Loop]:
    """Yield a loop that trains on some devices, of which the first is the trainer's.

    Raises:
        ClientError: The trainer cannot train on several devices, or a rank has failed.
    """
    require(Feature.RANKS)
    _check(trainer, stepper)
    ranks = len(devices)
    others = started(ranks)
    pickled_trainer = replica.packed(trainer)
    # The order matters: after a failure, `watched` stops the other ranks before the stack leaves the process group,
    # which could otherwise wait for them.
    with _meeting_place() as file, ExitStack() as stack, watched(others, config.check_cancelled, group.abort):
        others.send([_beginning(pickled_trainer, rank, devices, file, config) for rank in range(1, ranks)])
        others.answers(unwatched)  # waits until all are ready
        stack.enter_context(group.joined(file, rank=0, ranks=ranks, device=trainer.device))
        first_rank = group.Rank(trainer, partial(in_precision, trainer.device, config.mixed_precision))
        stack.callback(first_rank.close)
        yield _SplitLoop(trainer, stepper, first_rank, ranks)
        others.send([End()] * (ranks - 1))
        stack.close()
        others.answers(unwatched)  # waits until all have left the group


@contextmanager
def _meeting_place() -> Iterator[str]:
    """Yield a private file through which the ranks find each other.

    It is not in a temporary folder, since PyTorch's ``FileStore`` waits for minutes if its folder has been deleted.
    """
    descriptor, file = tempfile.mkstemp(prefix="fedjob-ranks-")
    os.close(descriptor)
    try:
        yield file
    finally:
        Path(file).unlink(missing_ok=True)


def _beginning(trainer: bytes, rank: int, devices: Sequence[Any], file: str, config: TrainConfig) -> Begin:
    # With the client's seed, all ranks would drop out the same units.
    seed = int.from_bytes(hashlib.sha256(f"{config.seed}/{rank}".encode()).digest()[:7])
    return Begin(
        trainer=trainer,
        rank=rank,
        ranks=len(devices),
        device=devices[rank],
        file=file,
        seed=seed,
        precision=config.mixed_precision,
        privacy_source=privacy_source(),
        default_type=torch.get_default_dtype(),
        import_path=sys.path,
        environment=dict(os.environ),
    )


def _check(trainer: Any, stepper: Stepper) -> None:
    """Refuse a trainer whose gradients the ranks could not combine correctly."""
    parameters = set(trainer.model.parameters())
    problem = None
    groups = getattr(stepper.optimizer, "param_groups", ())
    if any(item not in parameters for param_group in groups for item in param_group["params"]):
        problem = "the optimizer has parameters outside self.model; move them into it"
    elif any(item._backward_hooks or item._post_accumulate_grad_hooks for item in parameters):  # noqa: SLF001 - no public name
        problem = "a parameter has a hook, which other ranks would lack; change gradients in the optimizer's step"
    elif any(getattr(layer, "sparse", False) is True for layer in trainer.model.modules()):
        problem = "an embedding has sparse gradients; create it without sparse=True"
    if problem:
        raise TrainerError(f"splits_batches: {problem}, or set gpus: 1")


class _SplitLoop(Loop):
    """The default loop, with each batch divided among the ranks."""

    def __init__(self, trainer: Any, stepper: Stepper, first_rank: group.Rank, ranks: int) -> None:
        super().__init__(trainer, stepper)
        self._first_rank = first_rank
        self._ranks = ranks
        self._min_rows = 2 if _single_rows.batch_norms(trainer.model) else 1
        self._is_averaged = False
        stepper.around_step = self._around_step

    @override
    def _train(self, batch: Any, sums: Means | None) -> bool:
        count = self._trainer.count
        stepper = self._stepper
        parts = [part for part in parts_of(batch, self._ranks, count, min_rows=self._min_rows) if count(part)]
        if len(parts) < 2:
            return super()._train(batch, sums)
        stepper.batch()  # clears the gradients if a new step begins
        examples = count(batch)
        weight_per_example = stepper.weigh(examples) / examples
        weighted_parts = [(part, weight_per_example * count(part)) for part in parts]
        self._add_gradients(weighted_parts, sums, is_last=stepper.is_due)
        if stepper.is_due:
            stepper.step()
        return True

    def _add_gradients(self, weighted: Sequence[tuple[Any, float]], sums: Means | None, *, is_last: bool) -> None:
        idle_ranks = self._ranks - len(weighted)
        (first_part, first_weight), *rest = list(weighted) + [(None, 0.0)] * idle_ranks
        has_metrics = sums is not None
        processes().send(
            [Part(part=part, weight=weight, is_last=is_last, has_metrics=has_metrics) for part, weight in rest]
        )
        self._first_rank.add_gradient(first_part, first_weight, sums, is_last=is_last)
        self._is_averaged = is_last

    @contextmanager
    def _around_step(self) -> Iterator[float]:
        if not self._is_averaged:  # the step's last batch was not split, or the epoch has ended early
            self._add_gradients([], sums=None, is_last=True)
        self._is_averaged = False
        yield self._ranks  # the factor that turns the mean of the ranks' gradients into their sum
        self._first_rank.share_weights()

    @override
    def _end_epoch(self, sums: Means) -> None:
        super()._end_epoch(sums)
        processes().send([EndEpoch()] * (self._ranks - 1))
        for means, count in processes().answers(unwatched):
            sums.add(means, count)
