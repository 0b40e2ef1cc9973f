"""Watch a pass of a PyTorch script for parameters that it trains outside the model, and for a lost global model.

A pass loses the global model in two ways: the loop loads earlier weights before its first step, or the optimizer has
a copy of its own, such as master weights or Lookahead's slow ones. Both show at the first step, from samples of a few
weights as the last pass has got and left them. With one client nothing is lost, since the global model is its own.
"""

import weakref
from collections.abc import Callable, Iterator, Mapping, MutableMapping, Sequence
from contextlib import contextmanager
from typing import Any, Final

import numpy as np
import torch
from torch.optim.optimizer import register_optimizer_step_post_hook, register_optimizer_step_pre_hook

from fedjob_client.errors import ScriptFaultError
from fedjob_client.script._optimizers import attributes_of, optimizers_in, parameters_of
from fedjob_client.script._watch import faults
from fedjob_client.script._watch.census import Census
from fedjob_client.script._watch.samples import Lookup, distance, is_near, is_weight, sample
from fedjob_client.torch._internals import is_compiling
from fedjob_client.trainer import Array

WATCHED: Final = 4
"""The number of weights, the largest, that are followed from one pass to the next."""
OF_PYTORCH: Final = frozenset(
    {"momentum_buffer", "exp_avg", "exp_avg_sq", "max_exp_avg_sq", "exp_inf", "sum", "square_avg", "acc_delta"}
    | {"grad_avg", "ax", "prev", "step_size", "step", "d", "prev_flat_grad", "old_dirs", "old_stps", "params"}
)
"""Keys in the state of PyTorch's optimizers. None of them leads the weights back, even if its values are alike."""


class PassWatch:
    """Watches the passes of one process."""

    def __init__(self, module: Any, keep: Sequence[Any], census: Census) -> None:
        self._kept_optimizers = [part for item in keep for part in optimizers_in(item)]
        optimized = [parameter for optimizer in census.optimizers for parameter in parameters_of(optimizer)]
        lasting = {id(item): item for item in (*census.parameters, *optimized, *filter(torch.is_tensor, keep))}
        own = {id(item) for item in module.parameters()}
        outside = [item for key, item in lasting.items() if key not in own and is_weight(item)]
        self._outside = [weakref.ref(item) for item in outside]
        lookup = Lookup(dict(module.named_parameters()))
        self._copies = {id(item) for item in outside if lookup.name_of(item)}
        """The outside parameters that began with the model's values."""
        self._working_copies: dict[int, str] = {}
        """The model's names for outside parameters that the script trains, and then copies into the model."""
        self.has_stepped = False
        """True once an optimizer of PyTorch has stepped in a pass."""

    @contextmanager
    def watching(
        self, tensors: Mapping[str, Any], start: Callable[[str], Array], notes: MutableMapping[str, Any]
    ) -> Iterator[None]:
        """Watch one pass. ``start`` samples what ``tensors`` have just got, and ``notes`` last until the next.

        Raises:
            ScriptFaultError: The pass has trained something other than the job's model.
        """
        outside = [item for reference in self._outside if (item := reference()) is not None and item.requires_grad]
        outside_before = [sample(item) for item in outside]
        names = {id(value): name for name, value in tensors.items()} | self._working_copies
        first_steps = _FirstSteps(names, tensors, notes, self._kept_optimizers, set(map(id, outside)))
        with (
            register_optimizer_step_pre_hook(first_steps.before),
            register_optimizer_step_post_hook(first_steps.after),
        ):
            yield
        stepped = first_steps.stepped
        self.has_stepped |= bool(stepped)
        if first_steps.lost:
            raise ScriptFaultError(faults.MODEL_IGNORED, first_steps.lost)
        lookup = Lookup(tensors)
        for item, values in zip(outside, outside_before, strict=True):
            is_learned = id(item) in stepped or item.grad is not None  # unlike an average of the weights
            if not is_learned or np.array_equal(values, sample(item)):
                continue
            if name := lookup.name_of(item):
                names[id(item)] = self._working_copies[id(item)] = name
                continue
            # A copy gets gradients without being trained if the loss compares the model with it, as in MOON.
            is_compared = id(item) not in stepped and (id(item) in self._copies or _is_among(item, tensors, start))
            if not is_compared and id(item) not in first_steps.refreshed:
                raise ScriptFaultError(faults.TRAINED_OUTSIDE, f"one has the shape {list(item.shape)}")
        trained = [name for key, name in names.items() if key in stepped and is_weight(tensors[name])]
        notes.clear()
        for name in sorted(trained, key=lambda name: -tensors[name].numel())[:WATCHED]:
            notes[name] = start(name), sample(tensors[name])


class _FirstSteps:
    """Hooks that look at the watched weights around their first step in a pass."""

    def __init__(
        self,
        names: Mapping[int, str],
        tensors: Mapping[str, Any],
        notes: Mapping[str, tuple[Array, Array]],
        kept_optimizers: Sequence[Any],
        outside: set[int],
    ) -> None:
        self._names = names
        self._earlier = {name: values for name, values in notes.items() if name in tensors}
        self._loaded = {name: sample(tensors[name]) for name in self._earlier}
        self._kept_optimizers = kept_optimizers
        self._tensors = tensors
        self._outside = outside
        self._suspects: list[tuple[str, tuple[Any, ...], Array]] = []
        """For the current step: a weight's name, and the path and the values of what looks like a copy."""
        self._seen: weakref.WeakSet[Any] = weakref.WeakSet()
        self.stepped: set[int] = set()
        self.refreshed: set[int] = set()
        """The outside parameters that have begun this pass with the model's values, as the inner ones of Reptile do."""
        self.lost: str | None = None
        """A sign that the pass has lost the global model."""

    def before(self, optimizer: Any, *_: Any) -> None:
        if is_compiling() or optimizer in self._seen:
            return
        self._seen.add(optimizer)
        lookup = Lookup(self._tensors)
        for parameter in parameters_of(optimizer):
            if not parameter.requires_grad:
                continue
            self.stepped.add(id(parameter))
            if id(parameter) in self._outside and lookup.name_of(parameter):
                self.refreshed.add(id(parameter))
            name = self._names.get(id(parameter), "")
            if name in self._earlier:
                self._inspect(optimizer, name, parameter)

    def after(self, optimizer: Any, *_: Any) -> None:
        if is_compiling() or not self._suspects:
            return
        held = self._held(optimizer)
        for name, path, before in self._suspects:
            if path not in held:
                continue
            # A step that begins by refreshing its copy leaves that nearer to the global model.
            now = sample(held[path])
            if distance(now, before) < distance(now, self._loaded[name]):
                self.lost = f"the optimizer {type(optimizer).__name__} steps with a copy of {name} from the last round"
        self._suspects = []

    def _inspect(self, optimizer: Any, name: str, parameter: Any) -> None:
        earlier = self._earlier.pop(name)
        last_start, last_end = earlier
        loaded = self._loaded[name]
        is_own_result = distance(loaded, last_end) <= 0.01 * distance(last_start, last_end)
        now = sample(parameter)
        candidates = [last_start] if is_own_result else earlier
        if min(distance(now, values) for values in candidates) < 0.25 * distance(now, loaded):
            self.lost = f"{name} has the values of an earlier round at the first step"
        if is_own_result:
            return
        held = self._held(optimizer)
        alike = {path: sample(value) for path, value in held.items() if value.shape == parameter.shape}
        copies = [path for path, values in alike.items() if any(is_near(values, each) for each in earlier)]
        if copies:
            path = min(copies, key=lambda path: distance(alike[path], last_end))
            self._suspects.append((name, path, alike[path]))

    def _held(self, optimizer: Any) -> dict[tuple[Any, ...], Any]:
        """Return the tensors in the optimizers, by their paths, except the parameters that they train."""
        holders = {id(item): attributes_of(item) for item in (optimizer, *self._kept_optimizers)}
        tensors = {}
        seen = set(self._names)
        pending: list[tuple[tuple[Any, ...], Any]] = [((), holders)]
        while pending:
            path, item = pending.pop()
            if id(item) in seen:
                continue
            seen.add(id(item))
            if isinstance(item, dict):
                keys = {key if isinstance(key, str | int) else id(key): value for key, value in item.items()}
                pending += [((*path, key), value) for key, value in keys.items() if key not in OF_PYTORCH]
            elif isinstance(item, list | tuple):
                pending += [((*path, place), value) for place, value in enumerate(item)]
            elif torch.is_tensor(item) and is_weight(item):
                tensors[path] = item
        return tensors


def _is_among(value: Any, tensors: Mapping[str, Any], start: Callable[[str], Array]) -> bool:
    values = sample(value)
    alike = (name for name, own in tensors.items() if own.shape == value.shape and is_weight(own))
    return any(np.array_equal(start(name), values) for name in alike)
