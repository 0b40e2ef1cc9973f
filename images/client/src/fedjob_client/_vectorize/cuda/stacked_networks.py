"""Train the perceptrons of many clients at once on a GPU with PyTorch, for ``training.vectorize``.

The arithmetic is inherited from the CPU's class; this subclass only moves the arrays. Examples are copied to the GPU
one chunk at a time, and the metrics are read once for each chunk.
"""

from collections.abc import Callable
from typing import Any

import torch
from typing_extensions import override

from fedjob_client._vectorize.dense.stacked_batches import Chunk
from fedjob_client._vectorize.dense.stacked_descent import StackedDescent
from fedjob_client.torch import reproducible
from fedjob_client.trainer import Array


class StackedNetworks(StackedDescent):
    """Keeps parameters and optimizers on `device`."""

    library = torch
    # cuBLAS chooses its kernels, and so its rounding, by the number of matrices. The stack is therefore padded to a
    # fixed number of clients, so that one client's result does not depend on how many others there are.
    has_fixed_width = True
    device = "cuda"

    @override
    def run(self, chunk: Chunk, check_cancelled: Callable[[], None]) -> tuple[Array, Array]:
        with reproducible():
            return super().run(chunk, check_cancelled)

    @override
    def _to_device(self, array: Array) -> Any:
        return torch.from_numpy(array).to(self.device)

    @override
    def _to_numpy(self, array: Any) -> Array:
        on_cpu: Array = array.cpu().numpy()
        return on_cpu
