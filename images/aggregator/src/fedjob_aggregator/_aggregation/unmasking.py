"""Add the masked inputs of a round, and unmask their total; see `fedjob_protocol._privacy.masked_arrays`.

Afterwards, the round's sums are those that plain uploads would have given.
"""

from collections.abc import Sequence

import numpy as np

from fedjob_aggregator._storage.staging import Sink
from fedjob_protocol._numerics.accumulator import BLOCK_ELEMENTS, Sums
from fedjob_protocol._numerics.bit_planes import container, unpacked
from fedjob_protocol._numerics.fixed_point import SUM_BYTES, SUM_TYPE, quantized
from fedjob_protocol._numerics.tensors import TensorSpec
from fedjob_protocol._privacy.masked_arrays import MaskedForm, Part, apply_masks
from fedjob_protocol._privacy.masks import MasksError, removal, unmasked_wide, wide_sum
from fedjob_protocol._steps.layout import Layout


def masked_form(layout: Layout, clients: int) -> MaskedForm:
    """Return the form of the inputs, for so many clients in the roster."""
    levels = sum(spec.elements for spec in _shared_units(layout))
    return MaskedForm(
        sums=layout.weighted.elements - levels,
        levels=levels,
        wide=layout.exact.elements,
        level_bits=layout.rounding.grids.bits if layout.rounding else 0,
        clients=clients,
    )


def _shared_units(layout: Layout) -> dict[TensorSpec, float]:
    """Return the tensors whose levels are added under masks, with their units."""
    return layout.rounding.rounded if layout.rounding and layout.rounding.grids.has_units else {}


class MaskedTotal:
    """The total of an attempt's masked inputs. ``sums`` are the round's, which are zero so far."""

    def __init__(self, layout: Layout, form: MaskedForm, sums: Sums) -> None:
        self._layout = layout
        self._form = form
        self._round_sums = sums
        self._sums = np.zeros(form.sums, np.int64) if form.levels else sums
        self._levels = np.zeros(form.levels, container(form.ring_bits))
        self._wide = b""
        self._zeros = np.zeros((len(form.frames), 1), np.int64)
        """The total of each frame's masked zeros."""

    def add(self, staged: Sink) -> None:
        """Add a verified input. Raises `OSError`."""
        for frame in self._form.frames:
            blocks = staged.blocks(frame.begin, frame.begin + frame.checked_bytes)
            if frame.part is Part.WIDE:
                wide = b"".join(map(bytes, blocks))
                self._wide = wide_sum(self._wide, wide) if self._wide else wide
                continue
            (data,) = blocks  # a frame is smaller than a block
            self._zeros[frame.number] += np.frombuffer(data[-SUM_BYTES:], SUM_TYPE)
            if frame.part is Part.SUMS:
                self._sums[frame.values] += np.frombuffer(data[:-SUM_BYTES], SUM_TYPE)
            else:
                levels = self._levels[frame.values]
                levels += unpacked(data[:-SUM_BYTES], levels.size, self._form.ring_bits)

    def unmask(self, seeds: Sequence[str], scale_bits: int) -> list[int]:
        """Remove the self masks, once, and return the totals of the exact tensors. Raises `MasksError`."""
        masks = {part: part.masks(removal(seeds)) for part in Part}
        for frame in self._form.frames:
            if frame.part is not Part.WIDE:
                values = self._sums if frame.part is Part.SUMS else self._levels
                apply_masks([values[frame.values], self._zeros[frame.number]], masks[frame.part], frame.number)
        if self._zeros.any():
            raise MasksError
        if self._form.levels:
            self._fill_round_sums(scale_bits)
        return unmasked_wide(self._wide, map(bytes.hex, masks[Part.WIDE].subtracted)) if self._wide else []

    def _fill_round_sums(self, scale_bits: int) -> None:
        top = self._form.top_total
        levels = self._levels
        levels += top  # none is negative now, so the bits of the ring are the whole number
        levels &= (1 << self._form.ring_bits) - 1
        units = _shared_units(self._layout)
        whole = self._sums
        rest = self._round_sums
        for spec in self._layout.weighted.tensors:
            target = rest[: spec.elements]
            rest = rest[spec.elements :]
            if spec not in units:
                target[:] = whole[: spec.elements]
                whole = whole[spec.elements :]
                continue
            for begin in range(0, spec.elements, BLOCK_ELEMENTS):
                block = target[begin : begin + BLOCK_ELEMENTS]
                block[:] = levels[: block.size]
                block -= top
                block *= quantized(units[spec], scale_bits)
                levels = levels[block.size :]
