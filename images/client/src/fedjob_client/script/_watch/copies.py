"""Watch round 1 of a job with ``initFrom`` for the use of weights that the script has copied before its loop.

Such a copy, as a teacher or an anchor, lacks the initial model. It does no harm if the script leaves it alone, like a
loaded checkpoint, or fills it before reading it. So the watch follows PyTorch's operations.
"""

import weakref
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Final

import numpy as np
import torch
from torch.utils._python_dispatch import TorchDispatchMode

from fedjob_client._shards import shard_of
from fedjob_client.errors import ScriptFaultError
from fedjob_client.script._watch import faults
from fedjob_client.script._watch.census import Census
from fedjob_client.script._watch.samples import Lookup, is_weight, memory_of, sample
from fedjob_client.torch._internals import tree_leaves

OVERWRITING: Final = ("copy_.", "_foreach_copy_.", "fill_.", "zero_.")
"""The beginnings of the operations that write their first argument without reading it."""


class CopyWatch:
    """The copies of the job's ``tensors``, except those in the script's ``independent``."""

    def __init__(self, tensors: Mapping[str, Any], census: Census, independent: Iterable[Any]) -> None:
        declared = tree_leaves(
            [item.state_dict() if isinstance(item, torch.nn.Module) else item for item in independent]
        )
        exempt = {memory_of(value) for value in (*tensors.values(), *declared) if is_weight(value)}
        lookup = Lookup(tensors)
        self._copies = []
        for item in filter(is_weight, census.tensors):
            name = lookup.name_of(item)
            if name and memory_of(item) not in exempt and np.ptp(sample(item)):  # anything may be zeros or ones
                self._copies.append((weakref.ref(item), name, sample(tensors[name])))

    def watching(self, tensors: Mapping[str, Any]) -> AbstractContextManager[Any]:
        """Watch a pass. ``tensors`` have the initial model. The block raises `ScriptFaultError`."""
        stale = {}
        for reference, name, own in self._copies:
            item = reference()
            if item is not None and not np.array_equal(own, sample(tensors[name])):
                stale[memory_of(item)] = name, shard_of(item).untyped_storage()  # holding it prevents reuse
        return _Reads(stale) if stale else nullcontext()


class _Reads(TorchDispatchMode):  # type: ignore[misc]
    supports_higher_order_operators = True

    def __init__(self, stale: dict[int, tuple[str, Any]]) -> None:
        super().__init__()
        self._stale = stale

    @classmethod
    def ignore_compile_internals(cls) -> bool:
        """Let ``torch.compile`` work as in the other rounds."""
        return True

    def __torch_dispatch__(self, operation: Callable[..., Any], _: Any, arguments: Any = (), named: Any = None) -> Any:
        if self._stale and not getattr(operation, "is_view", False):
            if operation.__name__.startswith(OVERWRITING):
                for value in filter(is_weight, tree_leaves(arguments[0])):
                    self._stale.pop(memory_of(value), None)
            for value in filter(is_weight, tree_leaves(arguments)):
                if found := self._stale.get(memory_of(value)):
                    raise ScriptFaultError(faults.STALE_COPY, f"it is a copy of {found[0]}")
        return operation(*arguments, **named or {})
