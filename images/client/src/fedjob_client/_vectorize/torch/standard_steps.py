"""Recognise a training step that runs none of the user's code, as with an ``nn.Sequential`` and the default loss.

``training.vectorize`` compares a replayed step with a real one for each new client, because the user's code may take
numbers out of that client's batch unseen. PyTorch's standard layers and the defaults of `TorchTrainer` never do, so
such a *standard* step needs only the other comparisons. No code is read to decide this: a real step is watched.
"""

import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from types import FrameType
from typing import Any, Final

import torch

from fedjob_client._vectorize.torch.refusals import has_global_hooks, has_gradient_hooks
from fedjob_client.torch._trainer import TorchTrainer

_LAYERS: Final = ("linear", "conv", "activation", "pooling", "flatten", "dropout", "batchnorm", "normalization")
_STANDARD_MODULES: Final = frozenset(
    {f"torch.nn.modules.{name}" for name in ("module", "container", "utils", *_LAYERS)}
    | {"torch.nn.functional", "torch.nn._reduction", "torch.functional", "torch.overrides"}
    | {"torch", "torch._tensor", "torch._VF", "torch._jit_internal", "torch.backends", "torch.backends.cudnn"}
    | {"torch.autograd", "torch.autograd.graph"}
    | {"fedjob_client.torch._trainer", "fedjob_client.torch._classification"}
    | {"fedjob_client._vectorize.torch.recording", __name__}
    | {"abc", "contextlib", "logging", "typing"}
)
"""The modules whose Python code a standard step may run. A missing one costs only time."""
_STEP_METHODS: Final = ("forward", "loss", "metrics")


@dataclass(slots=True)
class Trace:
    """The Python code that has run in a step."""

    modules: set[str] = field(default_factory=set)
    names: set[str] = field(default_factory=lambda: {"__call__"})
    """The globals and attributes that this code mentions."""

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Note the functions that the block calls. The trace stays empty under a profiler, which has the only hook."""
        if sys.getprofile() is not None:
            yield
            return
        sys.setprofile(self._note)
        try:
            yield
        finally:
            sys.setprofile(None)

    def _note(self, frame: FrameType, event: str, _argument: object) -> None:
        if event == "call":
            self.modules.add(frame.f_globals.get("__name__", ""))
            self.names.update(frame.f_code.co_names)


class StandardStep:
    """Knows whether one recorded step is standard. Layers and their settings are equal wherever a recording is used."""

    def __init__(self) -> None:
        self._functions: list[tuple[Any, str, Any]] = []
        """The owner, name and value of each function that the step may call; empty unless it is standard."""

    def learn(self, trainer: Any, trace: Trace) -> None:
        """Judge the step by a real run that has agreed with its replay."""
        is_standard = trace.modules and trace.modules <= _STANDARD_MODULES and _has_default_methods(trainer)
        if self._functions or not is_standard:
            return
        owners: set[Any] = {torch, torch.Tensor, type(trainer), *map(type, trainer.model.modules())}
        owners.update(sys.modules[name] for name in trace.modules)
        for owner in owners:
            for name in trace.names.intersection(dir(owner)):
                if callable(function := getattr(owner, name)):
                    self._functions.append((owner, name, function))

    def holds_for(self, tensors: Sequence[Any]) -> bool:
        """Return whether the step is standard with a client's parameters and batch.

        That client's constructor or loader may have added a hook, switched a mode, or replaced a function of PyTorch.
        """
        if not self._functions:
            return False
        if has_global_hooks() or has_gradient_hooks(tensors) or _has_special_mode(tensors):
            return False
        return all(getattr(owner, name, None) == function for owner, name, function in self._functions)


def _has_default_methods(trainer: Any) -> bool:
    methods = ((getattr(trainer, name), getattr(TorchTrainer, name)) for name in _STEP_METHODS)
    return all(getattr(method, "__func__", None) is default for method, default in methods)


def _has_special_mode(tensors: Sequence[Any]) -> bool:
    """Return whether a mode of this thread, or a subclass of tensors, may change what an operation does."""
    if any(type(tensor) not in (torch.Tensor, torch.nn.Parameter) for tensor in tensors):
        return True
    if torch.overrides.has_torch_function(tensors) or torch._C._len_torch_dispatch_stack():  # noqa: SLF001 - has no public name
        return True
    return not torch.is_grad_enabled() or torch.is_autocast_enabled(tensors[0].device.type)
