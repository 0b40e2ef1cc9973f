"""The models and trainings of ``client-memory``, without fedjob. As a program, it prints its peak memory in bytes."""

import os
import sys
from typing import Any, Final

import numpy as np

from bench.harness.machine import status_bytes

WIDTH: Final = 2000
LAYER_BYTES: Final = 4 * WIDTH * WIDTH
ROWS: Final = 4
STEPS: Final = 2


def numpy_model(layers: int) -> dict[str, Any]:
    """Return square matrices."""
    random = np.random.default_rng(0)
    return {f"layer{at}": (random.random((WIDTH, WIDTH), np.float32) - 0.5) / WIDTH for at in range(layers)}


def numpy_training(params: dict[str, Any], rate: float) -> None:
    """Fit each matrix to the identity, in place: the training needs little more than the model."""
    x = np.random.default_rng(1).standard_normal((ROWS, WIDTH), np.float32)
    for matrix in params.values():
        np.subtract(matrix, x.T @ (rate * (x @ matrix - x)), out=matrix)


def torch_model(layers: int) -> Any:
    """Return a stack of linear layers."""
    import torch  # noqa: PLC0415 - not for NumPy

    return torch.nn.Sequential(*(torch.nn.Linear(WIDTH, WIDTH) for _ in range(layers)))


def torch_batches() -> list[Any]:
    """Return the batches of an epoch."""
    import torch  # noqa: PLC0415

    return [(torch.randn(ROWS, WIDTH), torch.arange(ROWS)) for _ in range(STEPS)]


def torch_training(model: Any, name: str) -> None:
    """Train for an epoch."""
    import torch  # noqa: PLC0415

    optimizer = getattr(torch.optim, name)(model.parameters(), lr=0.001)
    for x, y in torch_batches():
        optimizer.zero_grad()
        torch.nn.functional.cross_entropy(model(x), y).backward()
        optimizer.step()


if __name__ == "__main__":
    if sys.argv[1] == "torch":
        torch_training(torch_model(int(sys.argv[2])), sys.argv[3])
    else:
        numpy_training(numpy_model(int(sys.argv[2])), 0.001)
    print(status_bytes(os.getpid(), "VmHWM"))
