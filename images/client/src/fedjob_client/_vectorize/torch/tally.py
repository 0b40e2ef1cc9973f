"""Average the metrics of replayed PyTorch steps by client and epoch, for ``training.vectorize``.

A replay gives each metric as a tensor, with one value for each lane. Reading a tensor makes a GPU wait, so the tensors
of many steps are collected, and then read together.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, Final

from fedjob_client._vectorize.torch.program import Ref
from fedjob_client._vectorize.torch.steps import Batch
from fedjob_client.torch._loop import Means
from fedjob_client.trainer import Metrics

UNREAD_STEPS: Final = 64
"""The tensors are read after this many steps."""


class Tally:
    """Adds up each client's metrics, in the order of that client's steps."""

    def __init__(self) -> None:
        self._means: defaultdict[tuple[int, int], Means] = defaultdict(Means)
        self._unread: list[tuple[Mapping[int, Batch], Sequence[Any]]] = []

    def add(self, batches: Mapping[int, Batch], tensors: Sequence[Any]) -> None:
        """Take the metrics of a replay: single numbers, or one for each lane."""
        self._unread.append((batches, tensors))
        if len(self._unread) == UNREAD_STEPS:
            self._read()

    def epochs(self, lane: int, count: int) -> list[Metrics]:
        """Return a client's mean metrics for each of its first ``count`` epochs."""
        self._read()
        return [self._means[lane, epoch].means() for epoch in range(count)]

    def _read(self) -> None:
        for batches, tensors in self._unread:
            columns = [tensor.tolist() for tensor in tensors]
            for lane, batch in batches.items():
                lane_values = (column[lane] if type(column) is list else column for column in columns)
                metrics = batch.program.metrics.items()
                # A `Ref` stands for the next tensor of the replay. Any other value was a plain number when recorded.
                values = {name: next(lane_values) if type(value) is Ref else value for name, value in metrics}
                self._means[lane, batch.epoch].add(values, batch.rows)
        self._unread.clear()
