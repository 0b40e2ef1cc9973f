"""Describe all that a trainer's ``forward``, ``loss`` and ``metrics`` can read besides their arguments.

The walk follows the names in the user's code through attributes, classes, globals and closures. It finds more than is
read, which costs only a further recording. The code of installed libraries counts as equal for all clients, and the
attributes of their objects as read.

``training.vectorize`` needs this to decide whether a step that was recorded for one client also holds for another. The
description is a `Reach`: a tuple of comparable *tokens*, and the tensors that were met. For example, a loss that reads
``self.margin`` gets one recording for each value of the margin.
"""

import enum
import logging
import os
import pickle
import sys
import sysconfig
import types
import weakref
from abc import ABC
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache, cached_property, lru_cache, partial
from pathlib import PurePath
from typing import Any, Final, Generic

import numpy as np
import torch
import xxhash
from typing_extensions import override

from fedjob_client._vectorize.torch.program import storage_id
from fedjob_client._vectorize.torch.refusals import check_layer, refusal
from fedjob_client.torch._trainer import MODULE_BOOKKEEPING, TorchTrainer
from fedjob_client.trainer import ClientContext, Stateful
from fedjob_protocol._packages import is_our_module

_FIRST_NAMES: Final = frozenset({"forward", "loss", "metrics", "model", "task", "backward", "setup_context"})
"""The names that the loop and autograd look up."""
_UNCALLED: Final = frozenset({"__init__", "__new__", "__post_init__", "__setstate__", "__repr__", "__init_subclass__"})
"""Special methods that a step does not call on an object that exists already."""
_LIBRARY_FOLDERS: Final = tuple({sysconfig.get_path(name) for name in ("stdlib", "platstdlib", "purelib", "platlib")})
_ATOMS: Final = frozenset({str, bytes, types.NoneType, types.EllipsisType, range, torch.dtype, torch.device})
_REFLECTION: Final = frozenset({"getattr", "vars", "__dict__", "attrgetter", "asdict", "globals"})
"""The names through which code can read attributes without naming them."""
_ENVIRONMENT: Final = frozenset({"environ", "getenv"})
_OF_THE_CLIENT: Final = frozenset({"num_examples", "make_loader", "load_data", "data_path"})
"""Our own members whose results differ between clients."""
_PASSIVE: Final = frozenset({object, ABC, Generic, Stateful, ClientContext, TorchTrainer})
"""Classes whose code reads no other attributes in a step."""
_OF_THE_HOST: Final = frozenset({"shared_data", *(name for name in TorchTrainer.BOOKKEEPING if name.startswith("_"))})
"""Attributes that belong to fedjob. They are left out even if the user's code may read any attribute."""


class _Name(str):
    """The name of an attribute among the tokens."""

    __slots__ = ()


_name: Final = lru_cache(4096)(_Name)


class _Same:
    """An object that equals only itself."""

    def __init__(self, value: Any) -> None:
        self.value = value

    @override
    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Same) and other.value is self.value

    @override
    def __hash__(self) -> int:
        return id(self.value)


@dataclass(frozen=True, slots=True)
class Reach:
    """The state that a trainer's code can read, at one moment."""

    tokens: tuple[Any, ...]
    """Equal if the code does the same, apart from the values in `tensors`."""
    tensors: list[Any]
    positions: list[int]
    """For each tensor, the index in `tokens` at which its description begins."""

    def name_of(self, number: int) -> str:
        """Return the attribute that holds a tensor."""
        return self.name_at(self.positions[number])

    def change_to(self, later: "Reach") -> str | None:
        """Return an attribute that has changed since, if any has."""
        if self.tokens != later.tokens:
            pairs = enumerate(zip(self.tokens, later.tokens, strict=False))
            common_length = min(len(self.tokens), len(later.tokens))
            first_difference = next((at for at, (old, new) in pairs if old != new), common_length)
            return later.name_at(first_difference)
        pairs = enumerate(zip(self.tensors, later.tensors, strict=True))
        return next((self.name_of(number) for number, (old, new) in pairs if old is not new), None)

    def name_at(self, position: int) -> str:
        """Return the attribute that a token belongs to: the nearest name at or before its position."""
        return next((str(item) for item in self.tokens[position::-1] if type(item) is _Name), "an attribute")


@dataclass(slots=True)
class Code:
    """The user's code that walks have found, for one class of trainer."""

    packages: frozenset[str]
    """The packages that define the trainer's classes. They count as the user's even if they are installed."""
    names: set[str] = field(default_factory=lambda: set(_FIRST_NAMES))
    """All names that occur in that code. An attribute with such a name may be read."""
    _names_of: dict[types.CodeType, tuple[str, ...]] = field(default_factory=dict)
    _is_user_by_module: dict[str, bool] = field(default_factory=dict)
    _classes: dict[type, list[type]] = field(default_factory=dict)

    @classmethod
    def of(cls, kind: type) -> "Code":
        """Begin with a class of trainer."""
        user_classes = (base for base in kind.__mro__ if base not in TorchTrainer.__mro__)
        return cls(frozenset(base.__module__.partition(".")[0] for base in user_classes) - set(sys.stdlib_module_names))

    def reach(self, trainer: Any) -> Reach:
        """Describe a trainer; raise `SettingsError` if that is impossible."""
        while True:
            known = len(self.names)
            walk = _Walk(self)
            try:
                walk.value(trainer)
            except RecursionError as error:
                raise refusal("forward, loss or metrics can read objects that are nested too deeply") from error
            # If the walk has met new names, it may have skipped attributes of those names before, and is repeated.
            if len(self.names) == known:
                break
        if not self.names.isdisjoint(_OF_THE_CLIENT):
            walk.tokens.append(trainer.context.index)
        if not self.names.isdisjoint(_ENVIRONMENT):
            walk.tokens += [_Name("os.environ"), tuple(sorted(os.environ.items()))]
        return Reach(tuple(walk.tokens), walk.tensors, walk.positions)

    def is_user_module(self, module: str | None) -> bool:
        """Return whether a module is the user's."""
        name = module or ""
        if name not in self._is_user_by_module:
            is_trainers = name.partition(".")[0] in self.packages
            self._is_user_by_module[name] = name != TorchTrainer.__module__ and (is_trainers or not _is_library(name))
        return self._is_user_by_module[name]

    def user_classes_of(self, kind: type) -> list[type]:
        """Return a class and its bases, as far as they are the user's."""
        if kind not in self._classes:
            self._classes[kind] = [base for base in kind.__mro__ if self.is_user_module(base.__module__)]
        return self._classes[kind]

    def learn(self, code: types.CodeType) -> tuple[str, ...]:
        """Note the names in a function, and return them."""
        if code not in self._names_of:
            self._names_of[code] = tuple(dict.fromkeys(_names_in(code)))
            self.names.update(self._names_of[code])
        return self._names_of[code]


class _Walk:
    """One pass over the objects that a trainer refers to. `value` describes any, with the method for its type."""

    def __init__(self, code: Code) -> None:
        self._code = code
        self._reads_any_attribute = not code.names.isdisjoint(_REFLECTION)
        self._seen: dict[int, tuple[int, Any]] = {}
        self._storages: dict[int, int] = {}
        self.tokens: list[Any] = []
        self.tensors: list[Any] = []
        self.positions: list[int] = []

    def value(self, value: Any) -> None:
        kind: Any = type(value)
        if kind in _ATOMS:
            self.tokens.append(value)
        elif kind is bool or kind is int:
            self.tokens.append((kind, value))  # 1 equals True
        elif kind is float:
            self.tokens.append((kind, repr(value)))  # 0.0 equals -0.0, and NaN not even itself
        elif kind is tuple:
            self._items(value)
        elif id(value) in self._seen:
            visit_number, _ = self._seen[id(value)]
            self.tokens.append(visit_number)
        else:
            self._seen[id(value)] = len(self._seen), value  # kept, so that no other object gets its id
            _visitor(kind)(self, value)

    def _items(self, items: Any) -> None:
        self.tokens.append((type(items), len(items)))
        for item in items:
            self.value(item)

    def _collection(self, items: Any) -> None:
        self._items(items)
        self._subclass(items)

    def _mapping(self, mapping: Any) -> None:
        self.tokens.append((type(mapping), len(mapping)))
        for key, item in mapping.items():
            if type(key) is str:
                self.tokens.append(_Name(key))
            else:
                self.value(key)
            self.value(item)
        if type(mapping) is not dict:
            self._subclass(mapping)

    def _subclass(self, value: Any) -> None:
        self._class(type(value))
        self._named(getattr(value, "__dict__", {}).items())

    def _named(self, attributes: Iterable[tuple[str, Any]]) -> None:
        tokens = self.tokens
        for name, item in attributes:
            tokens.append(_name(name))
            self.value(item)

    def _tensor(self, tensor: Any) -> None:
        self.positions.append(len(self.tokens))
        self.tensors.append(tensor)
        is_dense = tensor.layout == torch.strided and not tensor.is_nested
        self.tokens += [type(tensor), tensor.dtype, tensor.device, tensor.requires_grad]
        if is_dense:
            storage = self._storages.setdefault(storage_id(tensor), len(self._storages))
            self.tokens += [tensor.shape, tensor.stride(), storage, tensor.storage_offset()]

    def _array(self, array: Any) -> None:
        self.tokens += [type(array), array.dtype, array.shape]
        if array.dtype.hasobject:
            self._items(array.ravel().tolist())
        else:
            self.tokens.append(xxhash.xxh3_128_digest(np.ascontiguousarray(array).reshape(-1).view(np.uint8).data))

    def _layer(self, layer: Any) -> None:
        check_layer(layer)
        self._class(type(layer))
        attributes = vars(layer)
        if not MODULE_BOOKKEEPING.issuperset(attributes):
            self._named([(name, item) for name, item in attributes.items() if name not in MODULE_BOOKKEEPING])
        self.tokens.append(layer.training)
        for registry in ("_parameters", "_buffers", "_modules"):
            if members := attributes[registry]:
                self._named(members.items())
        self.tokens.append(None)  # its end

    def _function(self, function: Any) -> None:
        self.tokens.append(_Same(function.__code__))
        if self._code.is_user_module(function.__globals__.get("__name__")):
            names = self._code.learn(function.__code__)
            namespace = function.__globals__
            self._named([(name, namespace[name]) for name in names if name in namespace])
            # A function may import a module itself.
            self._named(
                [(name, sys.modules[name]) for name in names if name in sys.modules and self._code.is_user_module(name)]
            )
            self._named(vars(function).items())
            self.value(function.__defaults__)
            self.value(function.__kwdefaults__)
        else:  # of a library's function, follow only what it wraps or encloses, which may be the user's
            self.value(getattr(function, "__wrapped__", None))
            is_nested_function = "<locals>" in function.__qualname__
            if not is_nested_function:
                return
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            with suppress(ValueError):  # not yet assigned
                if name != "__class__":
                    self._named([(name, cell.cell_contents)])

    def _wrapper(self, value: Any) -> None:
        """Follow a method, a property or the like to what it calls."""
        self.tokens += [type(value), getattr(value, "__name__", None)]
        for name in ("__func__", "__self__", "fget", "fset", "func", "args", "keywords"):
            self.value(getattr(value, name, None))

    def _referent(self, reference: Any) -> None:
        self.value(reference())

    def _module(self, module: Any) -> None:
        self.tokens.append(module)
        if self._code.is_user_module(module.__name__):
            self._named(self._readable(vars(module).items()))

    def _class(self, kind: type, *, is_called: bool = False) -> None:
        self.tokens.append(kind)
        for base in self._code.user_classes_of(kind):
            for name, item in list(vars(base).items()):
                if name.startswith("__"):  # Python calls special methods without the code naming them
                    may_run = is_called or name not in _UNCALLED
                    is_readable = may_run and type(item) is types.FunctionType
                else:
                    is_reflected_data = self._reads_any_attribute and not hasattr(item, "__get__")
                    is_readable = is_reflected_data or name in self._code.names
                if is_readable:
                    self._named([(name, item)])

    def _type(self, kind: type) -> None:
        self._class(kind, is_called=True)

    def _object(self, value: Any) -> None:
        kind: Any = type(value)
        self._class(kind)
        attributes = list(getattr(value, "__dict__", {}).items())
        attributes += [(name, getattr(value, name, None)) for name in _slots(kind)]
        has_only_known_code = _PASSIVE.union(self._code.user_classes_of(kind)).issuperset(kind.__mro__)
        if has_only_known_code:
            self._named(self._readable(attributes))
        elif attributes and not _is_random_generator(value):
            self._named(attributes)
        else:
            self._opaque(value)

    def _readable(self, attributes: Iterable[tuple[str, Any]]) -> list[tuple[str, Any]]:
        if self._reads_any_attribute:
            return [(name, item) for name, item in attributes if not (name in _OF_THE_HOST or name.startswith("__"))]
        return [(name, item) for name, item in attributes if name in self._code.names]

    def _opaque(self, value: Any) -> None:
        try:
            self.tokens.append(xxhash.xxh3_128_digest(pickle.dumps(value)))
        except Exception:  # noqa: BLE001 - each type has its own error
            self._same(value)

    def _same(self, value: Any) -> None:
        self.tokens.append(_Same(value))

    def _equal(self, value: Any) -> None:
        self.tokens.append((type(value), value))

    def _generator(self, generator: Any) -> None:
        self.tokens.append(generator.get_state().numpy().tobytes())

    def _coroutine(self, generator: Any) -> None:
        raise refusal(f"forward, loss or metrics can advance the generator {generator.__name__}")


_WRAPPERS: Final = (types.MethodType, types.BuiltinMethodType, staticmethod, classmethod, property, cached_property)
_COMPARED_BY_IDENTITY: Final = (
    types.MemberDescriptorType,
    types.GetSetDescriptorType,
    logging.Logger,
    enum.Enum,
    type(os.environ),
)


@cache
def _visitor(kind: type) -> Callable[[_Walk, Any], None]:
    visitors: list[tuple[Any, Callable[[_Walk, Any], None]]] = [
        (torch.Tensor, _Walk._tensor),  # noqa: SLF001
        (torch.nn.Module, _Walk._layer),  # noqa: SLF001
        (_COMPARED_BY_IDENTITY, _Walk._same),  # noqa: SLF001
        ((dict, types.MappingProxyType), _Walk._mapping),  # noqa: SLF001
        ((list, tuple, set, frozenset), _Walk._collection),  # noqa: SLF001
        ((np.ndarray, np.generic), _Walk._array),  # noqa: SLF001
        ((str, int, float, complex, PurePath), _Walk._equal),  # noqa: SLF001
        (types.FunctionType, _Walk._function),  # noqa: SLF001
        ((*_WRAPPERS, partial), _Walk._wrapper),  # noqa: SLF001
        (weakref.ref, _Walk._referent),  # noqa: SLF001
        (types.ModuleType, _Walk._module),  # noqa: SLF001
        (type, _Walk._type),  # noqa: SLF001
        (torch.Generator, _Walk._generator),  # noqa: SLF001
        (types.GeneratorType, _Walk._coroutine),  # noqa: SLF001
    ]
    return next((visit for kinds, visit in visitors if issubclass(kind, kinds)), _Walk._object)  # noqa: SLF001


@cache
def _slots(kind: type) -> list[str]:
    members = (item for base in kind.__mro__ for item in vars(base).items())
    return [name for name, item in members if type(item) is types.MemberDescriptorType and not name.startswith("__")]


def _is_random_generator(value: Any) -> bool:
    """Return whether a value is a generator of NumPy or Python, whose state is not in its attributes."""
    return isinstance(value, np.random.Generator) or hasattr(value, "getstate")


def _is_library(name: str) -> bool:
    top = name.partition(".")[0]
    if top in sys.stdlib_module_names or top in ("torch", "numpy") or is_our_module(name):
        return True
    file = getattr(sys.modules.get(top), "__file__", None)
    return isinstance(file, str) and (file.startswith(_LIBRARY_FOLDERS) or "site-packages" in file)


def _names_in(code: types.CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _names_in(constant)
        elif isinstance(constant, str) and constant.isidentifier():  # for hasattr
            yield constant
