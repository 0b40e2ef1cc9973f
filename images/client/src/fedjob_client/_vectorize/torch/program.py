"""The data types of a recorded PyTorch training step, which ``training.vectorize`` replays for many clients.

A `Program` leads from a model and a batch to gradients and metrics. For example, ``x @ w.T`` is one `Call` of ``mm``,
whose second `Ref` points to the block of ``w`` with swapped strides; the transposition needs no operation.
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

import torch
from torch.utils import deterministic

_FLAGS: Final[Any] = deterministic


@dataclass(frozen=True, slots=True)
class Ref:
    """A tensor as a window on a block. So views need no operations, and a write reaches all of them."""

    slot: int
    shape: tuple[int, ...]
    strides: tuple[int, ...]
    offset: int
    dtype: Any
    device: Any

    @classmethod
    def of(cls, slot: int, tensor: Any, offset: int = 0) -> "Ref":
        """Describe a tensor that begins at ``offset`` in its block."""
        return cls(slot, tuple(tensor.shape), tensor.stride(), offset, tensor.dtype, tensor.device)

    @property
    def span(self) -> int:
        """The length of the memory that the tensor covers, in elements, including any that its strides skip."""
        return span_of(self.shape, self.strides)

    @property
    def is_contiguous(self) -> bool:
        """True in C order."""
        axes = enumerate(zip(self.shape, self.strides, strict=True))
        return all(size < 2 or stride == math.prod(self.shape[axis + 1 :]) for axis, (size, stride) in axes)

    def empty(self) -> Any:
        """Create a tensor of this layout."""
        return torch.empty_strided(self.shape, self.strides, dtype=self.dtype, device=self.device)


class Call(NamedTuple):
    """One operation. `Ref`s stand for the tensors among its arguments, and tuples for lists."""

    op: Any
    args: tuple[Any, ...]
    named: Mapping[str, Any]
    """The keyword arguments."""
    results: tuple[Ref | None, ...] = ()
    """The blocks that it creates, by their position in its result."""
    written: tuple[int, ...] = ()
    """The blocks that it changes."""

    @property
    def refs(self) -> list[Ref]:
        """The tensors among the arguments."""
        return [item for item in leaves((self.args, tuple(self.named.values()))) if isinstance(item, Ref)]

    def run(self, tensor_of: Callable[[Ref], Any]) -> Any:
        """Call the operation with a tensor for each `Ref`."""
        return self.op(*resolved(self.args, tensor_of), **{k: resolved(v, tensor_of) for k, v in self.named.items()})


class Draw(NamedTuple):
    """Random numbers that depend only on shapes, such as a dropout mask.

    Each client draws them before the replay, with its own seed and in the order of the real training loop.
    """

    call: Call
    ref: Ref

    def run(self) -> Any:
        """Draw from the global generator. Only the shapes of the arguments matter, so they are filled with ones."""
        results = self.call.run(lambda ref: ref.empty().fill_(1))
        return next(leaves(results))


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Program:
    """The step for one shape of batch. Its first blocks are the model's tensors, as `BlockLayout` orders them."""

    key: bytes
    """Equal for programs that compute the same from their inputs."""
    calls: Sequence[Call]
    inputs: Sequence[Ref]
    """The batch's tensors, the client's constants and the draws."""
    literals: Mapping[int, Any]
    """By slot, the tensors that the code creates from Python values, as in ``torch.tensor([1, 2])``."""
    draws: Sequence[Draw]
    gradients: Mapping[int, Ref]
    """The gradient of each parameter, by the parameter's block and in its layout."""
    metrics: Mapping[str, Ref | float]
    elements: int
    """The size of all its blocks."""
    is_skipped: bool = False
    """True if BatchNorm refuses the batch, which has one row. Only the draws count then."""
    replays: dict[Any, Any] = field(default_factory=dict)
    """A cache of the forms in which this program has been prepared to run."""


def span_of(shape: Sequence[int], strides: Sequence[int]) -> int:
    """Return the length of the memory that a tensor covers: 7 elements for the shape (2, 3) with strides (4, 1)."""
    if not all(shape):
        return 0
    last_offset = sum((size - 1) * stride for size, stride in zip(shape, strides, strict=True))
    return last_offset + 1


def block_of(tensor: Any) -> Any:
    """Return a tensor's memory as a contiguous tensor."""
    if tensor.is_contiguous():
        return tensor
    return tensor.as_strided((span_of(tensor.shape, tensor.stride()),), (1,))


def storage_id(tensor: Any) -> int:
    """Return a number that identifies a tensor's memory. The address would not do, since empty tensors have none."""
    return int(tensor.untyped_storage()._cdata)  # noqa: SLF001 - has no public name


@contextmanager
def new_memory(*, is_filled: bool) -> Iterator[None]:
    """Choose whether the deterministic mode fills each new tensor with NaN, which takes time."""
    before = _FLAGS.fill_uninitialized_memory
    _FLAGS.fill_uninitialized_memory = is_filled
    try:
        yield
    finally:
        _FLAGS.fill_uninitialized_memory = before


def leaves(value: Any) -> Iterator[Any]:
    """Yield the items of nested tuples and lists."""
    if isinstance(value, tuple | list):
        for item in value:
            yield from leaves(item)
    else:
        yield value


def resolved(value: Any, tensor_of: Callable[[Ref], Any]) -> Any:
    """Replace the `Ref`s in an argument."""
    if type(value) is tuple:
        return tuple([resolved(item, tensor_of) for item in value])
    return tensor_of(value) if type(value) is Ref else value
