"""Carry the step and the loss of a script's training to its client, through a pipe that never blocks the script.

Each record has all figures, so only the newest counts, and one that finds the pipe full is dropped.
"""

import math
import os
import struct
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from typing_extensions import override

from fedjob_client._instrumentation.step_meter import StepMeter

_RECORD: Final = struct.Struct("qqd")
"""Step, planned steps or 0, and loss or NaN. A pipe never splits so short a write."""


def open_step_pipe() -> tuple[int, int]:
    """Return the descriptors for reading and for writing."""
    reader, writer = os.pipe()
    os.set_blocking(reader, False)
    os.set_blocking(writer, False)
    return reader, writer


@dataclass(slots=True, kw_only=True)
class PipedMeter(StepMeter):
    """The meter in the script's process."""

    descriptor: int | None
    """Only the first rank has one."""

    @override
    def publish(self) -> None:
        if self.descriptor is None:
            return
        loss = math.nan if self.loss is None else self.loss
        with suppress(OSError):
            os.write(self.descriptor, _RECORD.pack(self.step, self.planned_steps or 0, loss))


def read_steps(descriptor: int, meter: StepMeter) -> None:
    """Empty the pipe, and copy its newest record into a meter."""
    records = b""
    with suppress(OSError):
        records = os.read(descriptor, _RECORD.size << 12)
    if len(records) < _RECORD.size:
        return
    meter.step, planned_steps, loss = _RECORD.unpack(records[-_RECORD.size :])
    meter.planned_steps = planned_steps or None
    meter.loss = loss if math.isfinite(loss) else None
