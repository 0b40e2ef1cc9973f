"""Memory that a client shares with the processes of its script, so that a model passes between them without a copy.

It is one anonymous file, which the script's processes inherit. Only the client divides it, into *slots*. It downloads a
model into one slot, and lends another as the `Room` for the result. A message names such an array by its place. A slot
is free again once no array in the client refers to it, and is then reused: fresh memory costs more than a copy.

Unlike ``/dev/shm``, the file has no limit of its own in a container. Only Linux has it; elsewhere, arrays are pickled.
"""

import gc
import math
import mmap
import os
import sys
import threading
import weakref
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

import numpy as np
import numpy.typing as npt

from fedjob_protocol._numerics.array_types import AnyArray
from fedjob_protocol._runtime.heap import LARGE_BYTES

Bytes: TypeAlias = npt.NDArray[np.uint8]
SMALLEST_BYTES: Final = 1 << 20
"""Less is copied faster than it is mapped."""
SLACK_BYTES: Final = 8 << 20
"""Added to each slot, so that it serves a model with or without its header. Untouched pages take no memory."""
USUAL_SLOTS: Final = 2
"""One for the model, and one for the update."""
ALIGNMENT: Final = 64


@dataclass(frozen=True, slots=True, kw_only=True)
class _Slot:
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
                os.ftruncate(self.descriptor, self._size + capacity)
                slot = self._map(self._size, capacity)
                self._size += capacity
            whole = np.frombuffer(slot.mapping, np.uint8)  # every view refers to this array
            self._leases[slot.offset] = whole
            weakref.finalize(whole, self._free.append, slot)
        return whole[:length]

    def slot_of(self, array: AnyArray) -> _Slot | None:
        """Return the slot that has a contiguous array."""
        if not array.flags.c_contiguous:
            return None
        slots = list(self._slots.values())
        address = _address(array)
        return next((slot for slot in slots if 0 <= address - slot.address < len(slot.mapping)), None)

    def memory_at(self, offset: int, capacity: int) -> Bytes:
        """Return the slot that the other side has named."""
        leased = self._leases.get(offset)
        if leased is not None:
            return leased
        slot = self._slots.get(offset) or self._map(offset, capacity)
        return np.frombuffer(slot.mapping, np.uint8)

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
        slot = _Slot(offset=offset, mapping=mapping, address=_address(np.frombuffer(mapping, np.uint8)))
        self._slots[offset] = slot
        return slot


_files: dict[int, _File] = {}
"""By the id of the process, since a forked one must not divide its parent's file."""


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


def shared_bytes(length: int) -> Bytes | None:
    """In a client: return memory that its script can reach; ``None`` if it has no script, or that is not worth it."""
    file = _files.get(os.getpid())
    if file is not None and length >= SMALLEST_BYTES:
        with suppress(OSError, OverflowError):  # such as a limit on the size of files
            return file.lease(length)
    return None


def room_for(data_bytes: int, arrays: int) -> Bytes | None:
    """In a client: return the memory for a `Room` that takes some arrays."""
    return shared_bytes(data_bytes + ALIGNMENT * arrays)


def is_shared(array: AnyArray) -> bool:
    """Return whether an array is in a slot."""
    file = _files.get(os.getpid())
    return file is not None and file.slot_of(array) is not None


def release(array: AnyArray) -> None:
    """Take the pages of an array in a slot out of this process's memory. Its values stay, in the file."""
    file = _files.get(os.getpid())
    slot = file.slot_of(array) if file else None
    if slot is not None and array.size:
        begin = _address(array) - slot.address
        first_page = begin - begin % mmap.PAGESIZE
        slot.mapping.madvise(mmap.MADV_DONTNEED, first_page, begin + array.nbytes - first_page)


def reduced(array: AnyArray) -> Any:
    """Tell pickle how to rebuild an array in the other process."""
    file = _files.get(os.getpid())
    slot = file.slot_of(array) if file else None
    if slot is None:
        return array.__reduce_ex__(5)
    place = (slot.offset, len(slot.mapping), _address(array) - slot.address)
    return _rebuilt, (place, array.dtype, array.shape, array.flags.writeable)


def _rebuilt(place: tuple[int, int, int], dtype: np.dtype[Any], shape: tuple[int, ...], writeable: bool) -> AnyArray:  # noqa: FBT001 - for pickle
    offset, capacity, begin = place
    array = _array_in(_files[os.getpid()].memory_at(offset, capacity)[begin:], shape, dtype)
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
        copy[...] = array
        return copy


def _array_in(memory: Bytes, shape: tuple[int, ...], dtype: np.dtype[Any]) -> AnyArray:
    return memory[: math.prod(shape) * dtype.itemsize].view(dtype).reshape(shape)


def _address(array: AnyArray) -> int:
    return array.ctypes.data


def _rounded_up(length: int, unit: int) -> int:
    return -(-length // unit) * unit
