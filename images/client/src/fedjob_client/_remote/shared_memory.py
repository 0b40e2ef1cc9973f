"""Memory that a client shares with the processes of its script, so that a model passes between them without a copy.

It is one anonymous file, which the script's processes inherit. Only the client divides it, into *slots*. It downloads a
model into one slot, and lends another as the `Room` for the result. A message names such an array by its place. A slot
is free again once no array in the client refers to it, and is then reused: fresh memory costs more than a copy.

Unlike ``/dev/shm``, the file has no limit of its own in a container. Only Linux has it; elsewhere, arrays are pickled.

No process may hold a sharded model, so its slots are in a second file, on disk. Their arrays work like any other, but
each page that is touched counts as the process's memory until `release`. `fetched` and `store` touch none.
"""

import gc
import math
import mmap
import os
import sys
import threading
import weakref
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, TypeAlias

import numpy as np
import numpy.typing as npt
from typing_extensions import override

from fedjob_client._remote.disk_space import DiskError, allocate, scratch_folder, unnamed_file
from fedjob_protocol._numerics.array_types import AnyArray
from fedjob_protocol._runtime.heap import LARGE_BYTES

Bytes: TypeAlias = npt.NDArray[np.uint8]
_Place: TypeAlias = tuple[bool, int, int, int]
"""Whether an array is on disk, the offset and capacity of its slot, and its offset in that."""
SMALLEST_BYTES: Final = 1 << 20
"""Less is copied faster than it is mapped."""
SLACK_BYTES: Final = 8 << 20
"""Added to each slot, so that it serves a model with or without its header. Untouched pages take no memory."""
USUAL_SLOTS: Final = 2
"""One for the model, and one for the update."""
ALIGNMENT: Final = 64
FOLIO_BYTES: Final = 2 << 20
"""Touching a page may map its neighbours within so many bytes."""


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class _Slot:
    file: "_File"
    offset: int
    mapping: mmap.mmap
    address: int


class _File:
    """The file as one process has mapped it."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self._slots: dict[int, _Slot] = {}
        self._free: deque[_Slot] = deque()
        """Finalizers add to it, in any thread and at any time."""
        self._leases: weakref.WeakValueDictionary[int, Bytes] = weakref.WeakValueDictionary()
        self._size = 0
        self._lock = threading.Lock()

    def lease(self, length: int) -> Bytes:
        """In the client: return the memory of a free or a new slot. Raises `OSError`."""
        with self._lock:
            if not self._free and len(self._slots) >= USUAL_SLOTS and length >= LARGE_BYTES:
                gc.collect()  # a cycle, as through a failed request's traceback, may hold an old slot
            slot = self._reused(length)
            if slot is None:
                capacity = _rounded_up(length + SLACK_BYTES, mmap.ALLOCATIONGRANULARITY)
                self._grow(capacity)
                slot = self._map(self._size, capacity)
                self._size += capacity
            whole = np.frombuffer(slot.mapping, np.uint8)  # every view refers to this array
            self._leases[slot.offset] = whole
            weakref.finalize(whole, self._free.append, slot)
        return whole[:length]

    def slot_of(self, array: AnyArray | memoryview) -> _Slot | None:
        """Return the slot that has a contiguous array."""
        slots = list(self._slots.values())
        if not slots or not array.nbytes or not (values := np.asarray(array)).flags.c_contiguous:
            return None
        address = _address(values)
        return next((slot for slot in slots if 0 <= address - slot.address < len(slot.mapping)), None)

    def memory_at(self, offset: int, capacity: int) -> Bytes:
        """Return the slot that the other side has named."""
        leased = self._leases.get(offset)
        if leased is not None:
            return leased
        slot = self._slots.get(offset) or self._map(offset, capacity)
        return np.frombuffer(slot.mapping, np.uint8)

    def _grow(self, capacity: int) -> None:
        os.ftruncate(self.descriptor, self._size + capacity)

    def _reused(self, length: int) -> _Slot | None:
        """Return a free slot of about this size. Those of another size, and surplus ones, give their pages back."""
        while self._free:
            slot = self._free.popleft()
            is_surplus = bool(self._free) and len(self._slots) > USUAL_SLOTS
            if length <= len(slot.mapping) <= length + 2 * SLACK_BYTES and not is_surplus:
                return slot
            del self._slots[slot.offset]
            if sys.platform == "linux":
                slot.mapping.madvise(mmap.MADV_REMOVE)
        return None

    def _map(self, offset: int, capacity: int) -> _Slot:
        mapping = mmap.mmap(self.descriptor, capacity, offset=offset)
        slot = _Slot(file=self, offset=offset, mapping=mapping, address=_address(np.frombuffer(mapping, np.uint8)))
        self._slots[offset] = slot
        return slot


class _DiskFile(_File):
    """The file on disk. Only a client knows its ``folder``."""

    def __init__(self, descriptor: int, folder: Path | None) -> None:
        super().__init__(descriptor)
        self._folder = folder
        self.is_used = False

    @override
    def _grow(self, capacity: int) -> None:
        assert self._folder is not None
        allocate(self.descriptor, self._folder, self._size, capacity)

    @override
    def _reused(self, length: int) -> _Slot | None:
        """Return the smallest free slot that is large enough. None is given up, or the file would grow each round."""
        fitting = [slot for slot in self._free.copy() if length <= len(slot.mapping)]
        if not fitting:
            return None
        best = min(fitting, key=lambda slot: len(slot.mapping))
        while (slot := self._free.popleft()) is not best:  # `remove` would fail if a finalizer added one meanwhile
            self._free.append(slot)
        return best


_files: dict[int, _File] = {}
"""By the id of the process, since a forked one must not divide its parent's file."""
_disks: dict[int, _DiskFile] = {}


def create() -> int | None:
    """In a client: return the descriptor for its script, if the system can share memory."""
    if sys.platform == "linux" and os.getpid() not in _files:
        with suppress(OSError, AttributeError):  # a sandbox may forbid it, and Python may be built without it
            attach(os.memfd_create("fedjob-models"))
    file = _files.get(os.getpid())
    return file.descriptor if file else None


def attach(descriptor: int) -> None:
    """Use a file in this process."""
    os.set_inheritable(descriptor, False)
    _files[os.getpid()] = _File(descriptor)


def create_on_disk(state_folder: Path | None) -> int | None:
    """In a client: return the descriptor of the file for a sharded model. It stays empty unless that is used."""
    if sys.platform == "linux" and os.getpid() not in _disks:
        with suppress(OSError):  # `use_disk` reports it if it matters
            folder = scratch_folder(state_folder)
            attach_on_disk(unnamed_file(folder), folder)
    disk = _disks.get(os.getpid())
    return disk.descriptor if disk else None


def attach_on_disk(descriptor: int, folder: Path | None = None) -> None:
    """Use a file on disk in this process."""
    os.set_inheritable(descriptor, False)
    _disks[os.getpid()] = _DiskFile(descriptor, folder)


def use_disk(*, is_sharded: bool) -> None:
    """In a client, after `create_on_disk`: say whether further slots are on disk. Raises `DiskError`."""
    if disk := _disks.get(os.getpid()):
        disk.is_used = is_sharded
    elif is_sharded and sys.platform == "linux":
        raise DiskError("it cannot be created")


def uses_disk() -> bool:
    """In a client: return whether its model is kept on disk."""
    disk = _disks.get(os.getpid())
    return disk is not None and disk.is_used


def disk_bytes(length: int) -> Bytes | None:
    """In a client: return a slot on disk; ``None`` unless its model is kept there. Raises `DiskError`."""
    if not uses_disk() or length < SMALLEST_BYTES:
        return None
    try:
        return _disks[os.getpid()].lease(length)
    except OSError as error:
        raise DiskError(error.strerror) from error


def shared_bytes(length: int) -> Bytes | None:
    """In a client: return memory that its script can reach; ``None`` if it has no script, or that is not worth it."""
    if uses_disk():
        return disk_bytes(length)
    file = _files.get(os.getpid())
    if file is not None and length >= SMALLEST_BYTES:
        with suppress(OSError, OverflowError):  # such as a limit on the size of files
            return file.lease(length)
    return None


def room_for(data_bytes: int, arrays: int) -> Bytes | None:
    """In a client: return the memory for a `Room` that takes some arrays."""
    return shared_bytes(data_bytes + ALIGNMENT * arrays)


def private_room(data_bytes: int, arrays: int) -> "Room":
    """In a client: return a room for arrays that no script needs. It is on disk if the model is."""
    return Room(disk_bytes(data_bytes + ALIGNMENT * arrays))


def is_shared(array: AnyArray) -> bool:
    """Return whether an array is in a slot."""
    return _slot_of(array) is not None


def is_on_disk(array: AnyArray | memoryview) -> bool:
    """Return whether a contiguous array or a block is in a slot on disk."""
    return _disk_slot_of(array) is not None


def fetched(array: AnyArray) -> AnyArray:
    """Return a copy in memory of an array on disk, and any other array itself. Raises `DiskError`."""
    slot = _disk_slot_of(array)
    if slot is None:
        return array
    copy = np.empty(array.shape, array.dtype)
    _move(os.preadv, slot, array, copy)
    return copy


def strided(values: AnyArray, stride: int) -> AnyArray:
    """Return `fetched` for every nth element of a flat array, without reading the others."""
    slot = _disk_slot_of(values)
    if slot is None:
        return values[::stride]
    begin = slot.offset + _address(values) - slot.address
    offsets = range(begin, begin + values.nbytes, stride * values.itemsize)
    elements = [os.pread(slot.file.descriptor, values.itemsize, offset) for offset in offsets]
    return np.frombuffer(b"".join(elements), values.dtype)


def store(target: AnyArray, values: AnyArray) -> None:
    """Copy values into an array of their shape, which may be on disk. Raises `DiskError`."""
    slot = _disk_slot_of(target)
    if slot is None:
        target[...] = values
    else:
        _move(os.pwritev, slot, target, np.ascontiguousarray(values, target.dtype).reshape(target.shape))


def release(array: AnyArray) -> None:
    """Take the pages of an array on disk out of this process's memory. Its values stay, in the file."""
    if slot := _disk_slot_of(array):
        begin = _address(array) - slot.address
        first = max(begin - begin % mmap.PAGESIZE - FOLIO_BYTES, 0)
        slot.mapping.madvise(mmap.MADV_DONTNEED, first, begin + array.nbytes + FOLIO_BYTES - first)


def _move(call: Callable[[int, list[Any], int], int], slot: _Slot, on_disk: AnyArray, in_memory: AnyArray) -> None:
    offset = slot.offset + _address(on_disk) - slot.address
    rest = in_memory.reshape(-1).view(np.uint8)
    try:
        while rest.size:  # one call moves at most 2 GiB
            count = call(slot.file.descriptor, [rest], offset)
            if not count:
                raise DiskError("it has been cut short")
            offset += count
            rest = rest[count:]
    except OSError as error:
        raise DiskError(error.strerror) from error


def _disk_slot_of(array: AnyArray | memoryview) -> _Slot | None:
    disk = _disks.get(os.getpid())
    return disk.slot_of(array) if disk else None


def _slot_of(array: AnyArray) -> _Slot | None:
    file = _files.get(os.getpid())
    return (file.slot_of(array) if file else None) or _disk_slot_of(array)


def reduced(array: AnyArray) -> Any:
    """Tell pickle how to rebuild an array in the other process."""
    slot = _slot_of(array)
    if slot is None:
        return array.__reduce_ex__(5)
    place = (isinstance(slot.file, _DiskFile), slot.offset, len(slot.mapping), _address(array) - slot.address)
    return _rebuilt, (place, array.dtype, array.shape, array.flags.writeable)


def _rebuilt(place: _Place, dtype: np.dtype[Any], shape: tuple[int, ...], writeable: bool) -> AnyArray:  # noqa: FBT001 - for pickle
    is_disk, offset, capacity, begin = place
    file = (_disks if is_disk else _files)[os.getpid()]
    array = _array_in(file.memory_at(offset, capacity)[begin:], shape, dtype)
    array.flags.writeable = writeable
    return array


class Room:
    """In a script's process: creates the arrays of a result in the memory that the client has lent, while it lasts."""

    def __init__(self, memory: Bytes | None) -> None:
        self._rest = memory

    def empty(self, shape: tuple[int, ...], dtype: np.dtype[Any]) -> AnyArray:
        """Return a new array with any values."""
        length = _rounded_up(math.prod(shape) * dtype.itemsize, ALIGNMENT)
        if self._rest is None or length > len(self._rest):
            return np.empty(shape, dtype)
        array = _array_in(self._rest, shape, dtype)
        self._rest = self._rest[length:]
        return array

    def copy(self, array: AnyArray) -> AnyArray:
        """Return a copy of an array."""
        copy = self.empty(array.shape, array.dtype)
        store(copy, fetched(array))
        return copy


def _array_in(memory: Bytes, shape: tuple[int, ...], dtype: np.dtype[Any]) -> AnyArray:
    return memory[: math.prod(shape) * dtype.itemsize].view(dtype).reshape(shape)


def _address(array: AnyArray) -> int:
    return array.ctypes.data


def _rounded_up(length: int, unit: int) -> int:
    return -(-length // unit) * unit
