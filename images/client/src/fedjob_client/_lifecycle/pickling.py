"""Turn a trainer's state into bytes for its state file, and back.

`dumps` and `loads` serve a trainer that declares a ``state_dict``. `pickled` and `unpickled` serve the others, of which
the changed attributes are stored. These may refer to objects that a new trainer has again, as an optimizer refers to
the module's parameters. Such an object is stored as a `Reference`, so that the restored optimizer steps the new
trainer's parameters and not copies of the old ones.

A `Snapshot` has a hash of each attribute, with the objects that it refers to in a fixed order (``prints``). Its
``leaves`` are the objects that are hashed whole, such as arrays. ``named`` are the trainer, its layers and its tensors.

Stored pickles name this module and its functions `_config`, `_secret_config`, `_secret_generator`, `_set_gradient` and
`_tensor`. Do not move or rename them.
"""

import importlib
import io
import pickle
import random
import secrets
import sys
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from itertools import pairwise
from types import MappingProxyType
from typing import Any, Final, NamedTuple, TypeAlias

import numpy as np
from typing_extensions import override

from fedjob_client._lifecycle.devices import Move
from fedjob_client._lifecycle.fingerprints import Snapshot, bytes_of, is_array, without_callbacks
from fedjob_client._lifecycle.parts import LARGE_BYTES, unchanged_parts
from fedjob_client._lifecycle.stored_names import current_module, upgrade_objects
from fedjob_client.errors import StateError, one_line
from fedjob_client.randomness import _scrambled, privacy_source
from fedjob_client.trainer import TrainConfig
from fedjob_protocol._codes.reasons import Reason

Reference: TypeAlias = str | tuple[str, int, str]
"""The name of an object; or an attribute, a position among its objects or texts, and the type there."""
_ARRAY_UTILS: Final[Any] = getattr(np.lib, "array_utils", np)  # a script may have NumPy 1
NAME_THE_STATE: Final = (
    "if no round depends on what an earlier one leaves there, list the attribute in the class, as in "
    '`transient = ["writer"]`; otherwise inherit from Stateful, and return plain values from state_dict'
)


class NotStorableError(StateError):
    """A part of a trainer's state cannot be stored. The ``problem`` names it and says why."""

    reason = Reason.STATE_NOT_STORABLE

    def __init__(self, problem: str, remedy: str = NAME_THE_STATE) -> None:
        public = f"the trainer's state cannot be stored, and the client's log says why; {remedy}"
        super().__init__(f"the trainer's state cannot be stored: {problem}; {remedy}", public)


def dumps(state: dict[str, Any], extract: Callable[[Any], object] = lambda _: None) -> bytes:
    """Pickle the result of ``state_dict``; raise `NotStorableError`. ``extract`` may replace objects by references."""
    stream = io.BytesIO()
    try:
        _StatePickler(stream, extract).dump(state)
    except MemoryError:
        raise
    except Exception as error:
        remedy = "return only numbers, arrays, tensors and other plain data"
        raise NotStorableError(f"the result of state_dict cannot be pickled ({one_line(error)})", remedy) from error
    return stream.getvalue()


def loads(data: bytes, move: Move | None = None, insert: Callable[[Any], Any] | None = None) -> Any:
    """Undo `dumps`, for data that this client has written. Tensors of a GPU arrive where ``move`` says."""
    unpickler = _MovingUnpickler(io.BytesIO(data), move, insert)
    state = unpickler.load()
    upgrade_objects(_created_by(unpickler))  # an earlier release may have stored them
    return state


def pickled(
    fresh: Snapshot,
    now: Snapshot,
    changed: list[str],
    unstable: Collection[str],
    is_shared: Callable[[Any], bool],
) -> tuple[bytes, list[Any]]:
    """Return some attributes as one stream, so that they keep their common objects, and the arrays that it contains.

    Args:
        fresh: The trainer after its constructor.
        now: The trainer after a call.
        changed: The attributes to store.
        unstable: Attributes that the constructor creates differently each time.
        is_shared: Tells the arrays that belong to the process.

    Raises:
        NotStorableError: A new trainer would not get the same attributes back.
    """
    stream = io.BytesIO()
    references = _references(fresh, now, changed, unstable)
    pickler = _StatePickler(stream, lambda item: references.get(id(item)))
    arrays: list[tuple[str, Any]] = []
    for name in changed:
        try:
            pickler.dump(now.attributes.values[name])
        except MemoryError:
            raise
        except Exception as error:
            raise NotStorableError(f"{name} cannot be pickled ({one_line(error)})") from error
        shared_arrays = [array for array in pickler.arrays.values() if is_shared(array)]
        if any(array.nbytes >= LARGE_BYTES for array in shared_arrays):
            raise NotStorableError(
                f"{name} has data of all clients, which each would store", "set it in the constructor"
            )
        if any(getattr(array, "requires_grad", False) for array in shared_arrays):
            raise NotStorableError(f"{name} refers to parameters of a global module", "create that in the trainer")
        arrays += [(name, item) for item in pickler.arrays.values()]
        pickler.arrays.clear()
    _check_separate(arrays, now.attributes.named)
    return stream.getvalue(), [item for _, item in arrays]


def unpickled(
    data: bytes,
    names: Iterable[str],
    fresh: Snapshot,
    renamed: Mapping[str, str] = MappingProxyType({}),
    move: Move | None = None,
) -> dict[str, Any]:
    """Undo `pickled` for a new trainer. Raises any exception if the data do not fit it.

    ``renamed`` has the current names of attributes to which the data refer by those of an earlier release.
    """
    unpickler = _MovingUnpickler(io.BytesIO(data), move, partial(_resolved, fresh, renamed))
    values = {name: unpickler.load() for name in names}
    upgrade_objects(_created_by(unpickler))
    return values


def _created_by(unpickler: pickle.Unpickler) -> Iterable[Any]:
    return unpickler.memo.copy().values()


def _references(fresh: Snapshot, now: Snapshot, changed: list[str], unstable: Collection[str]) -> dict[int, Reference]:
    """Return a reference for each object that a new trainer has again, by the object's identity.

    These are all objects of unchanged attributes, and the unchanged leaves and large parts of the others, such as a
    loader's data.
    """
    references: dict[int, Reference] = {}
    for name, before in fresh.prints.items():
        if name in now.prints and name not in changed:
            reusable = list(enumerate(now.prints[name].objects))
        elif name in unstable:
            continue
        else:
            reusable = [
                (position, item) for position, item in enumerate(before.objects) if _is_same_leaf(item, fresh, now)
            ]
            reusable += _unchanged_objects(name, fresh, now)
            reusable += enumerate(before.texts)
        for position, item in reusable:
            references.setdefault(id(item), (name, position, type(item).__qualname__))
    for name, item in now.attributes.named.items():
        if name in fresh.attributes.named:
            references[id(item)] = name
    return references


def _unchanged_objects(name: str, fresh: Snapshot, now: Snapshot) -> list[tuple[int, Any]]:
    """Return the unchanged objects of a changed attribute with their positions, if storing them would cost much.

    A stored copy is safer, since it does not rely on the constructor giving the same result again.
    """
    parts = now.prints[name].parts if name in now.prints else []
    if not parts:
        return []
    lasting = set(map(id, fresh.objects())).intersection(map(id, now.objects()))
    positions = unchanged_parts(fresh.prints[name].parts, parts, lasting)
    copied = [parts[position] for position in positions if not _is_same_leaf(parts[position].item, fresh, now)]
    if sum(part.size + bytes_of(part.item) for part in copied) < LARGE_BYTES:
        return []
    return [(earlier, parts[position].item) for position, earlier in positions.items()]


def _is_same_leaf(item: Any, fresh: Snapshot, now: Snapshot) -> bool:
    """Return whether an object that is hashed whole, such as an array, is unchanged."""
    return id(item) in fresh.leaves and fresh.leaves[id(item)] == now.leaves.get(id(item))


class _MemorySpan(NamedTuple):
    """The addresses that an array occupies."""

    begin: int
    end: int
    is_stored: bool
    attribute: str


def _check_separate(arrays: list[tuple[str, Any]], named: dict[str, Any]) -> None:
    """Refuse arrays that are views of each other or of the module's tensors, since copies would not change together."""
    stored = {id(array): (name, array) for name, array in arrays}
    if not stored:
        return
    of_module = {id(item): (name, item) for name, item in named.items() if is_array(item)}
    spans = []
    for name, array in (of_module | stored).values():
        if array.nbytes:
            begin, end = _span(array)
            spans.append(_MemorySpan(begin, end, is_stored=id(array) in stored, attribute=name))
    for lower, upper in pairwise(sorted(spans)):
        if upper.begin < lower.end and (lower.is_stored or upper.is_stored):
            view, other = (lower, upper) if lower.is_stored else (upper, lower)
            problem = f"{view.attribute} has an array that shares memory with one of {other.attribute}"
            raise NotStorableError(problem, "keep a copy")


def _span(item: Any) -> tuple[int, int]:
    """Return the first address of an array or a tensor, and the one after its last byte."""
    if isinstance(item, np.ndarray):
        begin, end = _ARRAY_UTILS.byte_bounds(item)
        return begin, end
    last_offset = sum((size - 1) * stride for size, stride in zip(item.shape, item.stride(), strict=True))
    return item.data_ptr(), item.data_ptr() + (last_offset + 1) * item.element_size()


def _config(values: dict[str, Any]) -> TrainConfig:
    return TrainConfig.model_construct(**values)


def _set_gradient(parameter: Any, gradient: Any) -> None:
    parameter.grad = gradient


def _is_plain(tensor: Any) -> bool:
    """Return whether a tensor can be stored as a NumPy array, which saves PyTorch's slow call of ``torch.save``."""
    if tensor.requires_grad or tensor.is_neg() or vars(tensor):  # an array would lose these flags and attributes
        return False
    return bool(tensor.is_cpu and tensor.is_contiguous() and tensor.dtype is sys.modules["torch"].float32)


def _tensor(content: Any, strides: tuple[int, ...]) -> Any:
    torch = importlib.import_module("torch")
    tensor = torch.empty_strided(content.shape, strides, dtype=torch.float32, device="cpu")
    return tensor.copy_(torch.from_numpy(content))


def _secret_config(values: dict[str, Any]) -> TrainConfig:
    return _config(values | {"seed": secrets.randbits(63)})


def _secret_generator(device: Any) -> Any:
    return _scrambled(importlib.import_module("torch").Generator(device))


def _without_secret(item: Any) -> Any:
    """Return how to pickle a random generator or a seed so that it starts anew; ``None`` for other objects.

    If a trainer adds noise for privacy, a stored state would let a reader of the file compute that noise.
    """
    if isinstance(item, TrainConfig):
        return _secret_config, (without_callbacks(item) | {"seed": 0},)
    if isinstance(item, random.Random | np.random.RandomState | np.random.BitGenerator | np.random.SeedSequence):
        return type(item), ()
    if isinstance(item, np.random.Generator):
        return type(item), (item.bit_generator,)
    torch = sys.modules.get("torch")
    if torch and isinstance(item, torch.Generator):
        return _secret_generator, (item.device,)
    return None


class _StatePickler(pickle.Pickler):
    """Writes references in place of some objects, and collects the `arrays` that it stores."""

    def __init__(self, stream: io.BytesIO, refer: Callable[[Any], object]) -> None:
        super().__init__(stream, pickle.HIGHEST_PROTOCOL)
        self._refer = refer
        self._adds_noise = privacy_source() is not None
        self.arrays: dict[int, Any] = {}
        self._contents: dict[int, Any] = {}
        """The inner arrays as which parameters and tensors are pickled. In `arrays`, they would look like views."""

    @override
    def persistent_id(self, obj: Any) -> object:
        return self._refer(obj)

    @override
    def reducer_override(self, obj: Any) -> Any:
        if self._adds_noise and (reduced := _without_secret(obj)):
            return reduced
        if isinstance(obj, TrainConfig):
            return _config, (without_callbacks(obj),)
        if not is_array(obj):
            return NotImplemented
        if id(obj) not in self._contents:
            self.arrays[id(obj)] = obj
        if isinstance(obj, np.ndarray):
            return NotImplemented
        return self._reduce_tensor(obj)

    def _reduce_tensor(self, tensor: Any) -> Any:
        if isinstance(tensor, sys.modules["torch"].nn.Parameter):
            rebuild, arguments = tensor.__reduce_ex__(pickle.HIGHEST_PROTOCOL)
            content = arguments[0]
            self._contents[id(content)] = content
            # PyTorch would drop the gradient. The tuple is pickle's: the state, no list or dict items, and its setter.
            return rebuild, arguments, tensor.grad, None, None, _set_gradient
        if _is_plain(tensor):
            content = tensor.numpy()
            self._contents[id(content)] = content
            return _tensor, (content, tensor.stride())
        is_slice = tensor.untyped_storage().nbytes() > tensor.numel() * tensor.element_size()
        if is_slice and not tensor.requires_grad:  # PyTorch would store all that it is a slice of
            return tensor.clone().__reduce_ex__(pickle.HIGHEST_PROTOCOL)
        return NotImplemented


class _MovingUnpickler(pickle.Unpickler):
    """Creates tensors and generators on the devices of this process."""

    def __init__(self, stream: io.BytesIO, move: Move | None, insert: Callable[[Any], Any] | None = None) -> None:
        super().__init__(stream)
        self._move = move or Move()
        self._insert = insert

    @override
    def persistent_load(self, pid: Any) -> Any:
        return self._insert(pid) if self._insert else super().persistent_load(pid)

    @override
    def find_class(self, module: str, name: str, /) -> Any:
        return self._move.stand_in(module, name, super().find_class(current_module(module), name))


def _resolved(fresh: Snapshot, renamed: Mapping[str, str], reference: Reference) -> Any:
    """Return the object of a new trainer that a reference names."""
    if isinstance(reference, str):
        return fresh.attributes.named[reference]
    stored_name, position, kind = reference
    name = renamed.get(stored_name, stored_name)
    objects: list[Any] = []
    if fingerprint := fresh.prints.get(name):
        objects = fingerprint.texts if kind in ("str", "bytes") else fingerprint.objects
    if position >= len(objects) or type(objects[position]).__qualname__ != kind:
        raise pickle.UnpicklingError(f"the constructor no longer puts the same {kind} into {name}")
    return objects[position]
