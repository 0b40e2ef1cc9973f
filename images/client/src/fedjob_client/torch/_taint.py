"""Taint tracking for PyTorch: find out whether the values of some buffers influence a training.

`TorchTrainer` needs this for buffers that a training changes but the job does not keep, which is harmless only if
nothing reads them. Within a `Taint`, the result of each operation inherits the marks of its arguments. A buffer counts
as *read* once its mark reaches a backward pass, or becomes a Python value.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final
from weakref import WeakKeyDictionary

import torch
from torch.overrides import TorchFunctionMode
from typing_extensions import override

from fedjob_client.torch._internals import TorchDispatchMode

TO_PYTHON: Final = frozenset(
    {"item", "tolist", "numpy", "equal", "allclose", "is_nonzero", "_local_scalar_dense", "data_ptr"}
    | {f"__{name}__" for name in ("bool", "int", "float", "complex", "index", "contains", "array", "dlpack")}
)
"""Operations after which a value cannot be followed. Formatting is not among them, so logging a buffer is allowed."""
BACKWARD: Final = frozenset({"backward", "grad"})
OVERWRITING: Final = frozenset({"copy_", "fill_", "zero_", "normal_", "uniform_"})
"""Operations that replace the values of their first argument without reading them."""
ASSIGNING: Final = frozenset({"__setitem__", "__iand__", "__ior__", "__ixor__", "__ilshift__", "__irshift__"})
"""Operations that work in place, although their names lack PyTorch's single underscore at the end."""


class Taint(TorchFunctionMode):  # type: ignore[misc, unused-ignore]
    """Marks each storage with the buffers that its values come from. It changes no result."""

    def __init__(self, buffers: Mapping[str, Any]) -> None:
        super().__init__()
        self._marks: WeakKeyDictionary[Any, set[str]] = WeakKeyDictionary()
        self.read: set[str] = set()
        """Buffers whose values have reached a loss, or Python."""
        self.is_following = False
        """True within an operation that is tracked as a whole, so that `InnerOperations` can ignore its parts."""
        for key, value in buffers.items():
            self._mark(value, {key})

    def sources(self, value: Any) -> set[str]:
        """Return the buffers that some tensors depend on."""
        storages = map(_storage, _tensors(value))
        return {key for storage in storages if storage is not None for key in self._marks.get(storage, ())}

    @override
    def __torch_function__(
        self, func: Callable[..., Any], types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        operation = getattr(func, "overloadpacket", func)  # "add" for the overload "add.Tensor"
        return self.follow(getattr(operation, "__name__", ""), func, args, kwargs or {})

    def follow(self, name: str, func: Callable[..., Any], args: Sequence[Any], named: Mapping[str, Any]) -> Any:
        """Run an operation, and mark its results."""
        is_replaced = _overwrites(name, args)
        ignores_first_values = is_replaced or name.startswith("new_") or name.endswith("_like") or name == "__set__"
        read_args = args[1:] if ignores_first_values else args
        sources = self.sources((read_args, named))
        before = self.is_following
        self.is_following = name not in BACKWARD
        try:
            result = func(*args, **named)
        finally:
            self.is_following = before
        if is_replaced:
            self._marks.pop(_storage(args[0]), None)
        if name in TO_PYTHON or name in BACKWARD:
            self.read |= sources
        elif sources:
            is_in_place = name in ASSIGNING or (name.endswith("_") and not name.endswith("__"))
            self._mark((result, args[:1] if is_in_place else ()), sources)
        return result

    def _mark(self, value: Any, sources: set[str]) -> None:
        for storage in map(_storage, _tensors(value)):
            if storage is None:  # it cannot be followed further, so assume that it is read
                self.read |= sources
            else:
                self._marks.setdefault(storage, set()).update(sources)


class InnerOperations(TorchDispatchMode):  # type: ignore[misc, unused-ignore]
    """Shows a `Taint` the operations of backward passes and TorchScript. It is slow, and may change the last bits."""

    def __init__(self, taint: Taint) -> None:
        super().__init__()
        self._taint = taint

    @override
    def __torch_dispatch__(
        self, func: Any, types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        if self._taint.is_following:
            return func(*args, **kwargs or {})
        return self._taint.follow(func.overloadpacket.__name__, func, args, kwargs or {})


def _overwrites(name: str, args: Sequence[Any]) -> bool:
    """Return whether an operation replaces all values in the storage of its first argument."""
    assigns_all = name == "__setitem__" and _selects_all(index=args[1])
    if not args or not (assigns_all or name in OVERWRITING):
        return False
    target = args[0]
    storage = _storage(target)
    return storage is not None and bool(storage.nbytes() == target.numel() * target.element_size())


def _selects_all(index: Any) -> bool:
    """Return whether an index is ``[...]`` or ``[:]``."""
    return index is ... or (isinstance(index, slice) and index == slice(None))


def _tensors(value: Any) -> Iterator[Any]:
    if isinstance(value, torch.Tensor):
        yield value
    elif isinstance(value, slice):
        yield from _tensors((value.start, value.stop, value.step))
    elif isinstance(value, dict | tuple | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _tensors(item)


def _storage(value: Any) -> Any:
    with suppress(RuntimeError):  # sparse tensors have none
        return value.untyped_storage()
    return None
