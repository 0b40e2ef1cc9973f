"""Mask the input to a round while it is uploaded.

Only the frames of the range that is asked for are made (`fedjob_protocol._privacy.masked_arrays`). They always have the
same bytes, since `LargeData` verifies all that it reads: no mask covers two inputs. The digest of the body is only its
name, which follows from the roster with its fresh keys.
"""

import errno
from bisect import bisect_right
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Final

import numpy as np

from fedjob_client._secure.inputs import Input
from fedjob_client._secure.large_data import InputLostError
from fedjob_client._tasks.transfer.body import LazyBody
from fedjob_protocol._numerics.bit_planes import container, packed
from fedjob_protocol._numerics.fixed_point import SUM_TYPE
from fedjob_protocol._numerics.tensors import xxh3_of
from fedjob_protocol._privacy.masked_arrays import Frame, MaskedForm, Part, apply_masks
from fedjob_protocol._privacy.masks import WIDE_BYTES, Masks, masked_wide
from fedjob_protocol._privacy.secure_api import Roster, roster_digest

KEPT_FRAMES: Final = 8
"""A range may end within a frame, and several ranges are sent at once. Such a frame is not made twice."""


class MaskedBody:
    """The masked input of a party. Any thread may read it."""

    def __init__(self, given: Input, masks: Masks, roster: Roster, party: int) -> None:
        plan = given.array.plan if given.array else None
        self.loss: InputLostError | None = None
        """Set once a read has failed for good."""
        self._input = given
        self._masks = {part: part.masks(masks) for part in Part}
        self._name = xxh3_of(f"{roster_digest(roster)}/{party}".encode())
        self._form = MaskedForm(
            sums=plan.num_sums if plan else 0,
            levels=plan.num_levels if plan else 0,
            wide=len(given.data) // WIDE_BYTES,
            level_bits=plan.level_bits if plan else 0,
            clients=sum(len(ready.examples) for ready in roster),
        )

    @property
    def size(self) -> int:
        """The length in bytes."""
        return self._form.frames[-1].end

    def whole(self) -> memoryview:
        """Return all bytes at once. Raises `OSError`."""
        return memoryview(self._read(self._made, 0, self.size))

    def lazy(self) -> LazyBody:
        """Return the body for the upload of a large input."""
        made = lru_cache(KEPT_FRAMES)(self._made)
        return LazyBody(size=self.size, digest=self._name, read=partial(self._read, made))

    def _read(self, made: Callable[[int], bytes], begin: int, end: int) -> bytes:
        frames = self._form.frames
        number = bisect_right(frames, begin, key=lambda frame: frame.end)
        parts = []
        try:
            while number < len(frames) and (offset := frames[number].begin) < end:
                parts.append(made(number)[max(begin - offset, 0) : end - offset])
                number += 1
        except InputLostError as error:
            self.loss = error
            raise OSError(errno.EIO, str(error)) from error
        return b"".join(parts)

    def _made(self, number: int) -> bytes:
        frame = self._form.frames[number]
        parts = self._masked(frame)
        hasher = frame.hasher()
        for part in parts:
            hasher.update(part)
        return b"".join([*parts, hasher.digest()])

    def _masked(self, frame: Frame) -> list[bytes | memoryview]:
        """Return the values and the zero of a frame, under their masks."""
        masks = self._masks[frame.part]
        if frame.part is Part.WIDE:
            return [masked_wide(self._input.data, masks)]
        summand = self._input.array
        assert summand is not None
        is_levels = frame.part is Part.LEVELS
        bits = self._form.ring_bits
        values = np.zeros(frame.values.stop - frame.values.start, container(bits) if is_levels else SUM_TYPE)
        add = summand.add_levels if is_levels else summand.add_sums
        add(values, frame.values.start)
        zero = np.zeros(1, SUM_TYPE)
        apply_masks([values, zero], masks, frame.number)
        return [packed(values, bits).data if is_levels else values.data, zero.data]
