"""Hash the attributes of a trainer, to tell whether a call has changed them.

A `Fingerprint` covers one attribute with every object that pickle would reach from it. A `Snapshot` has the
fingerprints of all attributes at one moment. The client takes one after the constructor and one after each step, and
stores the attributes that differ. A *leaf* is an object that is hashed whole, such as an array. A shared object counts
only by its identity.

Digests are compared within one process and never stored. The order of `Fingerprint.objects` is stored, however: a state
file refers to an object by its position there. So the order of the walk must not change.
"""

import copyreg
import marshal
import queue
import socket
import sqlite3
import sys
import threading
import weakref
from collections.abc import Callable, Iterable
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import dataclass, field
from io import BufferedWriter, BytesIO, TextIOWrapper
from types import FunctionType, ModuleType
from typing import Any, Final, TypeAlias
from zipfile import ZipFile

import numpy as np
import xxhash

from fedjob_client._datasets.examples import LazyExamples
from fedjob_client._instrumentation.watched_settings import reads_of
from fedjob_client._lifecycle.attributes import Attributes
from fedjob_client._lifecycle.parts import LARGE_BYTES, Part, parts_of
from fedjob_client.data.dataset import Dataset
from fedjob_client.trainer import ClientContext, TrainConfig
from fedjob_protocol.config import DataConfig, PartitionConfig

ATOMS: Final = frozenset({type(None), bool, int, float, complex, str, bytes})
"""The types that are hashed by value, and refer to nothing else."""
WITHOUT_STATE: Final = (ClientContext, ModuleType, type, weakref.ref, type(threading.Lock()), type(threading.RLock()))
HANDLES: Final = (socket.socket, sqlite3.Connection, Executor, threading.Thread, threading.local, queue.SimpleQueue)
"""Objects that cannot be pickled, and that a constructor opens again without a loss."""
CALLBACKS: Final = ("on_epoch", "check_cancelled")

IsShared: TypeAlias = Callable[[str, int, Any], bool]
"""Tells whether an object is shared, from an attribute's name, a position among its objects, and the object."""


@dataclass(slots=True, kw_only=True)
class Fingerprint:
    """One attribute, with everything that it refers to."""

    digest: object = None
    objects: list[Any] = field(default_factory=list)
    """The objects in the order of the walk. A position names the same one in every new trainer."""
    shared: list[int] = field(default_factory=list)
    """Positions of objects that belong to the process. They are not looked into."""
    unreadable: str | None = None
    """Type of an object whose state cannot be seen, such as a generator."""
    array_bytes: int = 0
    parts: list[Part] = field(default_factory=list)
    """One for each of the `objects`, if the attribute is large and the snapshot needs them."""
    texts: list[str | bytes] = field(default_factory=list)
    """With `parts`: the large strings and bytes in its dicts. Their order is stored too."""


class Snapshot:
    """Fingerprints of all attributes of a trainer.

    Args:
        attributes: The attributes.
        is_shared: Tells the objects that other clients' trainers refer to as well.
        earlier: The snapshot of the same trainer that this one will be compared with.
        with_parts: Hash each object of a large attribute, too. A later snapshot does so for those that differ.
    """

    def __init__(
        self,
        attributes: Attributes,
        is_shared: IsShared,
        earlier: "Snapshot | None" = None,
        *,
        with_parts: bool = False,
    ) -> None:
        self.attributes = attributes
        self.leaves: dict[int, object] = {}
        """Digests of arrays, and of other objects that are not taken apart, by identity."""
        self._names = {id(item): name for name, item in attributes.named.items()}
        self._is_shared = is_shared
        self._earlier = earlier
        self._with_parts = with_parts
        self.plain = {name: value for name, value in attributes.values.items() if type(value) in ATOMS}
        """The attributes that are single numbers, strings or ``None``, and need no fingerprint."""
        self.prints: dict[str, Fingerprint] = {}
        """The fingerprints of all other attributes."""
        for name, value in attributes.values.items():
            if name not in self.plain:
                self.prints[name] = self._walk(name, value)

    def differences(self, other: "Snapshot") -> list[str]:
        """Return the attributes that another snapshot lacks, or has with another value."""
        return [name for name in self.attributes.values if self.digest(name) != other.digest(name)]

    def digest(self, name: str) -> object:
        """Return the digest of an attribute; ``None`` if there is none of that name."""
        if name in self.plain:
            value = self.plain[name]
            if isinstance(value, float):
                return float, repr(value)  # so that NaN equals itself
            return type(value), value
        return self.prints[name].digest if name in self.prints else None

    def digests(self) -> dict[str, object]:
        """Return the digests of all attributes, by name."""
        return {name: self.digest(name) for name in self.attributes.values}

    def objects(self) -> list[Any]:
        """Return the objects that the attributes refer to."""
        return [item for fingerprint in self.prints.values() for item in fingerprint.objects]

    def shared_objects(self) -> list[Any]:
        """Return those of the `objects` that belong to the process."""
        return [each.objects[position] for each in self.prints.values() for position in each.shared]

    def _walk(self, name: str, value: Any) -> Fingerprint:
        """Hash one attribute, depth first and without recursion."""
        fingerprint = Fingerprint()
        stack = [value]
        entries: list[object] = []  # a description of each item, in plain values
        depths: list[int] = []
        links: dict[int, int] = {}  # from the entries of objects to their positions
        positions: dict[int, int] = {}  # of the objects that were met, by identity
        while stack:
            item = stack.pop()
            depths.append(len(stack))
            if type(item) in ATOMS:
                entries.append(item)
            elif type(item) is tuple:  # its identity means nothing
                entries.append(_inline_or_push(item, stack))
            elif (label := self._name_of(item)) is not None:
                entries.append(("name", label))
            elif id(item) in positions:
                links[len(entries)] = positions[id(item)]
                entries.append(("again", positions[id(item)]))
            else:
                positions[id(item)] = len(fingerprint.objects)
                content = self._visit(name, item, fingerprint, stack)
                links[len(entries)] = positions[id(item)]
                entries.append((type(item).__qualname__, content))
                fingerprint.objects.append(item)
        serialized = marshal.dumps(entries, 2)  # later versions of the format depend on identities
        fingerprint.digest = xxhash.xxh3_128_digest(serialized)
        if self._needs_parts(name, fingerprint, len(serialized)):
            fingerprint.parts = parts_of(fingerprint.objects, entries, depths, links)
            fingerprint.texts = _large_texts(fingerprint.parts)
        return fingerprint

    def _needs_parts(self, name: str, fingerprint: Fingerprint, plain_bytes: int) -> bool:
        if self._earlier is None:
            return self._with_parts and plain_bytes + fingerprint.array_bytes >= LARGE_BYTES
        before = self._earlier.prints.get(name)
        return before is not None and bool(before.parts) and before.digest != fingerprint.digest

    def _name_of(self, item: Any) -> str | None:
        """Return the name of an object whose content is not hashed: the trainer, a layer, a class or the like."""
        return self._names.get(id(item)) or _global_name(item)

    def _visit(self, name: str, item: Any, fingerprint: Fingerprint, stack: list[Any]) -> object:
        """Return the digest of a leaf, or put an object's contents on the stack."""
        position = len(fingerprint.objects)
        if self._is_shared(name, position, item):
            fingerprint.shared.append(position)
            self.leaves[id(item)] = id(item)
        elif id(item) not in self.leaves:
            try:
                digest = self._leaf(item)
                if digest is None:
                    return _inline_or_push(_contents(item), stack)
            except Exception:  # noqa: BLE001 - objects refuse pickling with errors of many types
                fingerprint.unreadable = type(item).__name__
                return None
            self.leaves[id(item)] = digest
            fingerprint.array_bytes += bytes_of(item)
        return self.leaves[id(item)]

    def _leaf(self, item: Any) -> object:
        """Return the digest of an object that is hashed whole; ``None`` if it has to be taken apart."""
        if is_array(item):
            return array_digest(item), _gradient_digest(item)
        if (memory := _memory_of(item)) is not None:
            return str(item.dtype), array_digest(memory)
        if isinstance(item, LazyExamples):
            return array_digest(item)
        if isinstance(item, Dataset):
            return self._dataset_digest(item)
        if isinstance(item, FunctionType):
            # A function is a leaf if it has captured only plain values and named objects, such as `self`.
            captured = _contents(item)
            if all(type(value) in ATOMS or id(value) in self._names for value in captured):
                return tuple(self._names.get(id(value), value) for value in captured)
        if isinstance(item, WITHOUT_STATE):
            return getattr(item, "__qualname__", "")
        if isinstance(item, HANDLES) or _is_output(item):
            return ""
        return None

    def _dataset_digest(self, dataset: Dataset) -> object:
        """Hash the training examples. A data set reads them at their first use, which does not count as a change."""
        was_unread = self._earlier is not None and self._earlier.leaves.get(id(dataset)) == "unread"
        train = vars(dataset).get("train")
        if was_unread or train is None:
            return "unread"
        return array_digest(train.x), array_digest(train.y)


def is_array(item: Any) -> bool:
    """Return whether an object is an array or a dense tensor of numbers."""
    if type(item) in (np.ndarray, np.memmap):
        return not item.dtype.hasobject
    torch = sys.modules.get("torch")
    if torch is None or type(item) not in (torch.Tensor, torch.nn.Parameter):
        return False
    return item.layout == torch.strided and not (item.is_quantized or item.is_meta or item.is_nested)


def _is_output(item: Any) -> bool:
    """Return whether an object is a file that is only written, such as a log. One that is read has a position."""
    return isinstance(item, BufferedWriter | TextIOWrapper) and (item.closed or not item.readable())


def bytes_of(item: Any) -> int:
    """Return the size of an array, a tensor or its storage; 0 for other objects."""
    array = item if is_array(item) else _memory_of(item)
    return 0 if array is None else int(array.nbytes)


def _memory_of(item: Any) -> Any:
    """Return the bytes of a storage as a tensor; ``None`` for other objects.

    A subclass of tensors, such as MONAI's, is taken apart into its storage. Pickling that would copy it, and add its
    address. The public way to the bytes warns that the class is deprecated.
    """
    if type(item).__name__ != "TypedStorage":
        return None
    storage = vars(item).get("_untyped_storage")
    if storage is None or storage.device.type == "meta":
        return None
    torch = sys.modules["torch"]
    return torch.empty(0, dtype=torch.uint8, device=storage.device).set_(storage)


def _large_texts(parts: Iterable[Part]) -> list[str | bytes]:
    large = (part.item for part in parts if part.size >= LARGE_BYTES and not part.is_in_set)
    values = (value for item in large if type(item) is dict for value in item.values())
    return [value for value in values if type(value) in (str, bytes) and len(value) >= LARGE_BYTES]


def without_callbacks(config: TrainConfig) -> dict[str, Any]:
    """Return the settings of a training that a trainer has kept. Its callbacks ended with the training."""
    return {name: value for name, value in vars(config).items() if name not in CALLBACKS}


def array_digest(item: Any) -> tuple[object, ...]:
    """Return the type, shape and a hash of the values of an array or a tensor."""
    if isinstance(item, LazyExamples):  # a trainer cannot change them
        return "lazy", array_digest(item.rows)
    if isinstance(item, np.memmap) and item.mode in ("r", "r+"):  # its file keeps it, and may exceed the memory
        return str(item.filename), item.shape, item.strides
    if isinstance(item, np.ndarray):
        content = np.ravel(item, order="K").view(np.uint8).data if item.itemsize else b""
        return item.dtype.str, item.shape, item.flags.c_contiguous, xxhash.xxh3_128_digest(content)
    flat = item.detach().cpu().resolve_conj().resolve_neg().contiguous().view(-1)
    # A tensor of one value counts as contiguous whatever its stride, but a view as bytes needs a stride of 1.
    content = flat.as_strided((len(flat),), (1,)).view(sys.modules["torch"].uint8).numpy()
    return str(item.dtype), tuple(item.shape), item.device.type, item.requires_grad, xxhash.xxh3_128_digest(content)


def _gradient_digest(array: Any) -> tuple[object, ...] | None:
    if getattr(array, "is_leaf", False) and is_array(array.grad):
        return array_digest(array.grad)
    return None


def _global_name(item: Any) -> str | None:
    """Return the name of a class or function that pickle can import."""
    if isinstance(item, type | FunctionType) and "<" not in item.__qualname__:  # as in <lambda> and <locals>
        return f"{item.__module__}:{item.__qualname__}"
    return None


def _inline_or_push(items: tuple[Any, ...], stack: list[Any]) -> object:
    """Describe the items of a container: by themselves if all are `ATOMS`; else by their number, and walk them next."""
    if ATOMS.issuperset(map(type, items)):
        return items
    stack.extend(items)
    return ("items", len(items))


def _contents(item: Any) -> tuple[Any, ...]:
    """Return the objects that pickle would store of one; for a function, those that it has captured."""
    kind = type(item)
    if kind in (list, set, frozenset):
        return tuple(item)
    if kind is dict:
        if "tracing" in item and "class" in item and type(item.get("id")) is int:
            item = item | {"id": 0}  # MONAI notes the address of each transform that it has applied to an image
        return (*item, *item.values())
    if kind is bytearray:
        return (bytes(item),)
    if isinstance(item, FunctionType):
        defaults = item.__defaults__ or ()
        keyword_defaults = item.__kwdefaults__ or {}
        return (id(item.__code__), *defaults, *keyword_defaults.values(), *_captured(item))
    if isinstance(item, TrainConfig):
        return (without_callbacks(item),)
    return _pickled_contents(item)


def _pickled_contents(item: Any) -> tuple[Any, ...]:
    """Take an object apart by the protocol of ``__reduce__``."""
    reducer = copyreg.dispatch_table.get(type(item))
    # These settings record which of their fields the trainer reads. Our own reading must not count.
    reads = reads_of(item) if isinstance(item, DataConfig | PartitionConfig) else set()
    earlier_reads = set(reads)
    reduced = reducer(item) if reducer else item.__reduce_ex__(4)
    reads.intersection_update(earlier_reads)
    if isinstance(reduced, str):  # the name of a global
        return (reduced,)
    if files := _keras_files(reduced):
        return files
    arguments_and_state = reduced[1:3]
    list_and_dict_items = [tuple(iterator or ()) for iterator in reduced[3:5]]
    return (*arguments_and_state, *list_and_dict_items)


def _keras_files(reduced: tuple[Any, ...]) -> tuple[bytes, ...]:
    """Return the files of the archive that Keras pickles an object as, without the time at which it was written."""
    rebuild, arguments = reduced[:2]
    package = str(getattr(rebuild, "__module__", "")).partition(".")[0]
    match package, arguments:
        case "keras", (BytesIO() as buffer,):
            with ZipFile(buffer) as archive:
                return tuple(archive.read(name) for name in archive.namelist() if name != "metadata.json")
        case _:
            return ()


def _captured(function: FunctionType) -> Iterable[Any]:
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # not assigned yet
            yield cell.cell_contents
