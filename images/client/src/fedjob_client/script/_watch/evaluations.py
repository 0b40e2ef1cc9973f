"""Watch which layers the evaluation of a PyTorch script calls, to notice that it measures other weights.

These are the layers of a module outside the model that has changed since the script's start, such as an average of the
weights; those of a copy that the script has left as it began; or the model's own with other values swapped in. A frozen
helper, such as a teacher or a perceptual loss, is none of them.
"""

import warnings
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

import numpy as np
import torch
from torch.nn.modules.module import register_module_forward_pre_hook
from torch.utils.weak import WeakIdKeyDictionary

from fedjob_client._shards import is_dtensor
from fedjob_client.errors import ScriptFaultError
from fedjob_client.script._watch import faults
from fedjob_client.script._watch.census import Census
from fedjob_client.script._watch.samples import REFERENCE, Lookup, is_weight, sample
from fedjob_client.torch._internals import is_compiling

COMPARED_LAYERS: Final = 3
"""The first may be an embedding, most of whose rows no training has changed."""


class EvaluationWatch:
    """Watches the evaluations of one process."""

    def __init__(self, module: Any, tensors: Mapping[str, Any], census: Census) -> None:
        self._module = module
        self._hook = self._before_call
        self._handle: Any = register_module_forward_pre_hook(self._hook)
        self._handle.remove()
        own = {id(item) for item in module.parameters()}
        self._first = WeakIdKeyDictionary()
        """The first sample of each parameter outside the model."""
        self._copies = WeakIdKeyDictionary()
        """Those that began as a copy of one of the model's tensors."""
        lookup = Lookup(tensors)
        for item in census.parameters:
            if id(item) in own or not is_weight(item):
                continue
            values = self._first[item] = sample(item)
            is_telling = values.size == 1 or values.min() < values.max()  # any layer may begin with zeros or ones
            if is_telling and lookup.name_of(item):
                self._copies[item] = True

    @contextmanager
    def watching(self, tensors: Mapping[str, Any]) -> Iterator[None]:
        """Watch one evaluation. ``tensors`` have the global model. Raises `ScriptFaultError`."""
        self._lookup = Lookup(tensors)
        self._layers = {id(layer) for layer in self._module.modules()}
        self._seen: set[int] = set()
        self._loaded = self._sentinels(tensors)
        self._compared: set[int] = set()
        self._uses_model = False
        self._stale: set[str] = set()
        self._found: list[str] = []
        self._adapts = False
        """True once the evaluation has called the model with gradients, as it does to fine-tune it."""
        with self._hooked():
            yield
        if self._stale and not self._uses_model:
            self._found.append(f"a {min(self._stale)} that the script has copied before its loop")
        if self._found:
            raise ScriptFaultError(faults.OTHER_WEIGHTS, f"it calls {self._found[0]}")

    @contextmanager
    def _hooked(self) -> Iterator[None]:
        """Add the hook under the same id each time, since with another one ``torch.compile`` would compile again."""
        warnings.filterwarnings("ignore", r"Using `torch.compile\(module\)` when there are global hooks")
        with self._handle:
            self._handle.hooks_dict_ref()[self._handle.id] = self._hook
            yield

    def _sentinels(self, tensors: Mapping[str, Any]) -> dict[int, tuple[str, Any, Any]]:
        """Return name, parameter and sample of one trained parameter for each layer that has any."""
        trained = {id(value) for value in tensors.values() if value.requires_grad and is_weight(value)}
        sentinels = {}
        for layer in self._module.modules():
            for name, value in layer.named_parameters(recurse=False):
                if id(value) in trained and id(layer) not in sentinels:
                    sentinels[id(layer)] = name, value, torch.from_numpy(sample(value))
        return sentinels

    def _before_call(self, module: Any, *_: Any) -> None:
        if is_compiling():
            return
        is_opaque = "_orig_mod" in vars(module)["_modules"] or isinstance(module, torch.jit.ScriptModule)
        for layer in module.modules() if is_opaque else [module]:
            if id(layer) in self._layers:
                self._check_own(layer)
            elif id(layer) not in self._seen:
                self._seen.add(id(layer))
                self._check_other(layer)

    def _check_own(self, layer: Any) -> None:
        """Compare the first trained layers that are called with the global model, at each of their calls."""
        self._uses_model = True
        if self._adapts:
            return
        self._adapts = torch.is_grad_enabled() and id(layer) in self._loaded
        if len(self._compared) < COMPARED_LAYERS and id(layer) in self._loaded:
            self._compared.add(id(layer))
        if id(layer) not in self._compared:
            return
        name, parameter, loaded = self._loaded[id(layer)]
        # During a call, FSDP gives a layer the whole of what the shards hold.
        value: Any = parameter if is_dtensor(parameter) else getattr(layer, name, None)
        if not is_weight(value) or getattr(value, REFERENCE, False):
            return
        now = sample(value)
        expected = loaded.to(value.dtype).double().numpy()
        # A constraint, such as a largest norm, changes only some values.
        if now.shape == expected.shape and np.mean(now != expected) > 0.9:
            self._found.append(f"the model with other values in a {type(layer).__name__}")

    def _check_other(self, layer: Any) -> None:
        for value in filter(is_weight, layer.parameters(recurse=False)):
            if getattr(value, REFERENCE, False):
                continue
            if value not in self._first:  # it was created within the loop, or for this evaluation
                self._first[value] = sample(value)
                self._uses_model |= bool(self._lookup.name_of(value))
                continue
            first = torch.from_numpy(self._first[value]).to(value.dtype)  # a helper may have been cast since
            has_changed = not np.array_equal(first.double().numpy(), sample(value))
            if not has_changed and value not in self._copies:
                continue
            if self._lookup.name_of(value):
                self._uses_model |= has_changed
            elif has_changed:
                self._found.append(f"a {type(layer).__name__} outside the model whose weights the loop changes")
            else:
                self._stale.add(type(layer).__name__)
