"""Join the process group, compute a part of the gradient, and receive the new weights. Every rank runs this.

`joined` connects the ranks through ``torch.distributed``. `Rank` wraps the trainer's module and loss in
DistributedDataParallel, which averages the gradients. Only rank 0 has an optimizer, so it broadcasts the weights after
each step.
"""

import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from datetime import timedelta
from typing import Any, Final

import torch
from torch import distributed
from torch.nn.parallel import DistributedDataParallel

from fedjob_client._remote.variables import loopback_variables
from fedjob_client.torch._batches import on_device
from fedjob_client.torch._loop import Means
from fedjob_client.torch._ranks.mean_loss import CHECKED_BATCHES, check_mean_loss

JOIN_TIMEOUT: Final = timedelta(minutes=2)
"""All ranks are ready before they join, so this only expires if one dies just then."""
STEP_TIMEOUT: Final = timedelta(days=1)
"""The wait for the slowest rank. It can be this long, since the round's deadline cancels a training that hangs."""
BUCKET_BYTES: Final = 32 << 20


@contextmanager
def joined(file: str, rank: int, ranks: int, device: Any) -> Iterator[None]:
    """Form the default process group through a file. Its connections stay on the loopback interface."""
    without_watchdog = {"TORCH_NCCL_ASYNC_ERROR_HANDLING": "0"}  # it would end the whole client
    with _environment(loopback_variables() | without_watchdog):
        hook = sys.excepthook
        store = distributed.FileStore(file, ranks)
        backend = "nccl" if device.type == "cuda" else "gloo"
        distributed.init_process_group(backend, store=store, rank=rank, world_size=ranks, timeout=JOIN_TIMEOUT)
        sys.excepthook = hook  # PyTorch wraps it each time
        try:
            groups = distributed.distributed_c10d
            set_timeout = getattr(groups, "set_timeout", None) or groups._set_pg_timeout  # noqa: SLF001 - its older name
            set_timeout(STEP_TIMEOUT)
            yield
        finally:
            distributed.destroy_process_group()


def abort() -> None:
    """End the operations that wait for a rank that is gone. Those of gloo notice it themselves, but not NCCL's."""
    if (world := distributed.group.WORLD) is not None and distributed.get_backend(world) == "nccl":
        world._get_backend(torch.device("cuda")).abort()  # noqa: SLF001 - the group has abort only from 2.7 on


@contextmanager
def _environment(values: dict[str, str]) -> Iterator[None]:
    before = {name: os.environ[name] for name in values if name in os.environ}
    os.environ.update(values)
    try:
        yield
    finally:
        for name in values:
            os.environ.pop(name, None)
        os.environ.update(before)


class _Objective(torch.nn.Module):  # type: ignore[misc,unused-ignore]
    """The trainer's module with its loss, so that ``forward`` may call any of the module's methods."""

    def __init__(self, trainer: Any) -> None:
        super().__init__()
        # A rank takes part in the averaging only if it has a gradient. This gives one to a rank without examples.
        self.anchor = torch.nn.Parameter(torch.zeros((), device=trainer.device))
        # If all parameters were used, PyTorch would warn users about find_unused_parameters, which we have set.
        self.unused = torch.nn.Parameter(torch.zeros((), device=trainer.device))
        self.model = trainer.model

    def forward(self, loss: Callable[[], Any]) -> Any:
        return self.anchor * 0 + loss()


class Rank:
    """One rank's view of a trainer. All ranks call the same methods in the same order; the first sends its tensors."""

    def __init__(self, trainer: Any, precision: Callable[[], AbstractContextManager[Any]]) -> None:
        self._trainer = trainer
        self._precision = precision
        self._wrapped = DistributedDataParallel(_Objective(trainer), find_unused_parameters=True)
        self._batches_to_check = CHECKED_BATCHES if distributed.get_rank() == 0 else 0
        self._buckets = _buckets([item for item in trainer.model.parameters() if item.requires_grad])

    def add_gradient(self, part: Any, weight: float, sums: Means | None, *, is_last: bool) -> None:
        """Add the gradient of ``weight`` times the loss of this rank's part of a batch, if it has one.

        ``is_last`` marks the last batch before an optimizer step, where the gradients of all ranks are averaged.
        The part's metrics are added to ``sums``.
        """
        trainer = self._trainer
        results = []

        def weighted_loss() -> Any:
            if part is None:
                return 0
            with self._precision():
                outputs, targets = trainer.forward(on_device(trainer.device, part))
                loss = trainer.loss(outputs, targets)
            results.append((outputs.detach(), targets, loss.detach()))
            return loss * weight

        with nullcontext() if is_last else self._wrapped.no_sync():
            self._wrapped(weighted_loss).backward()
        if sums is None:
            return
        for outputs, targets, loss in results:
            sums.add({"loss": loss, **trainer.metrics(outputs, targets)}, trainer.count(part))
            if self._batches_to_check:
                self._batches_to_check -= 1
                check_mean_loss(trainer, part, (outputs, targets), self._precision)

    def share_weights(self) -> None:
        """Give all ranks the parameters of the first one, which alone has an optimizer."""
        is_first = distributed.get_rank() == 0
        with torch.no_grad():
            for bucket in self._buckets:
                flat = torch.cat([item.reshape(-1) for item in bucket])
                distributed.broadcast(flat.view(torch.uint8), src=0)
                if not is_first:
                    for item, values in zip(bucket, flat.split([item.numel() for item in bucket]), strict=True):
                        item.copy_(values.view(item.shape))
        if not is_first:
            self._trainer.model.zero_grad()

    def close(self) -> None:
        """Leave the module as it was. The hooks would otherwise stay until the wrapper is collected."""
        self._wrapped._remove_autograd_hooks()  # noqa: SLF001 - has no public name
        del self._wrapped


def _buckets(parameters: Sequence[Any]) -> list[list[Any]]:
    """Group parameters of one type into a few large messages, which is faster than one message for each."""
    buckets: list[list[Any]] = []
    size = 0
    dtype = None
    for item in sorted(parameters, key=lambda item: str(item.dtype)):
        if item.dtype != dtype or size + item.nbytes > BUCKET_BYTES:
            buckets.append([])
            dtype = item.dtype
            size = 0
        buckets[-1].append(item)
        size += item.nbytes
    return buckets
