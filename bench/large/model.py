"""The model of all systems, its training without gradients, and the check of the result.

In each round, a client adds a multiple of its *direction* to each tensor. Its values are normal, and half of their
variance is common to all clients. So rounding has as much to do as with real updates, and training is one addition.
"""

import math
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

import torch

from bench.large.workload import COLUMNS, Workload

STEP: Final = 1 / 16
FACTORS: Final = 3


class Model(torch.nn.Module):
    """Matrices of equal size, created directly in their type."""

    def __init__(self, tensors: int, rows: int, dtype: str) -> None:
        super().__init__()
        for number in range(tensors):
            values = torch.empty(rows, COLUMNS, dtype=getattr(torch, dtype)).copy_(_initial_row(number))
            self.register_parameter(f"layer{number:05}", torch.nn.Parameter(values))
        parameters = list(self.parameters())
        self.groups = [parameters[number::FACTORS] for number in range(min(FACTORS, tensors))]
        """The parameters with the same factor, which one call trains."""


class Deviation(NamedTuple):
    """How the change of a model differs from the sum of the mean updates."""

    error: float
    """The norm of the difference, as a share of that of the sum, in the worst tensor."""
    bias: float
    """The share by which the change is too short or too long along the sum. Random rounding adds nothing to it."""


def direction_of(client: int, work: Workload) -> Any:
    """Return a client's direction, with the shape and the type of a tensor."""
    common = _normal(0, work.rows)
    own = _normal(client + 1, work.rows)
    return common.add_(own).mul_(math.sqrt(0.5)).to(getattr(torch, work.dtype))


def train(model: Model, direction: Any) -> None:
    """Move each tensor along the direction."""
    with torch.no_grad():
        for number, group in enumerate(model.groups):
            torch._foreach_add_(group, [direction] * len(group), alpha=_factor(number))


def deviation(tensors: Iterable[Any], work: Workload) -> Deviation:
    """Check the final model, whose tensors come one at a time. Raises `ValueError` if their number is wrong."""
    mean = sum(direction_of(client, work).float() for client in range(work.clients)) / work.clients
    squares = float(torch.square(mean).sum())
    errors = []
    lengths = []
    for number, tensor in zip(range(work.tensors), tensors, strict=True):
        change = (tensor.float() - _initial_row(number)) / (work.rounds * _factor(number))
        errors.append(math.sqrt(float((change - mean).square().sum()) / squares))
        lengths.append(float((change * mean).sum()) / squares)
    return Deviation(error=max(errors), bias=abs(math.fsum(lengths) / work.tensors - 1))


def _initial_row(number: int) -> Any:
    """Return the values with which each row of a tensor begins. They vary, so that misplaced bytes show."""
    return ((torch.arange(COLUMNS) + number) % 61 - 30) / 64


def _factor(number: int) -> float:
    return STEP * (1 + number % FACTORS)


def _normal(seed: int, rows: int) -> Any:
    return torch.randn(rows, COLUMNS, generator=torch.Generator().manual_seed(seed))
