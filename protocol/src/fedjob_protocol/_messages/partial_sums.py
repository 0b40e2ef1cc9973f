"""The partial sum: the updates of several clients of one host, a process with many clients, in one upload.

The body has one little-endian int64 for each element of the model, with the tensors in order of their names, and then
`SumEntries` as JSON. Each integer is the sum of weight * rint(value * 2^scaleBits) over the entries, so the model is
the one that their single uploads would give.
"""

import math
from collections.abc import Sequence
from typing import Final

from pydantic import Field

from fedjob_protocol._codes.routes import MAX_REPORT_BYTES
from fedjob_protocol._numerics.fixed_point import SUM_BYTES as SUM_BYTES  # noqa: PLC0414 - a part of this format
from fedjob_protocol._numerics.fixed_point import SUM_LIMIT, factor
from fedjob_protocol._numerics.fixed_point import SUM_TYPE as SUM_TYPE  # noqa: PLC0414 - a part of this format
from fedjob_protocol.aggregator_api import MAX_EXAMPLES, MAX_PARTICIPANTS, SumRule, TrainingReport
from fedjob_protocol.wire import Answer, ClientIndex, Xxh3Digest, is_absent

SUM_MEDIA_TYPE: Final = "application/vnd.fedjob.sum"
MAX_ENTRY_BYTES: Final = MAX_REPORT_BYTES + 512
ROUNDING: Final = 1.000001
"""Factor by which rounding to float32 may lift a clipped value above the norm."""


class SumEntry(Answer):
    """One update in a partial sum, as its own upload would describe it."""

    client: ClientIndex
    examples: int = Field(ge=0, le=MAX_EXAMPLES)
    bytes: int = Field(ge=0, le=MAX_EXAMPLES)
    digest: Xxh3Digest
    training: TrainingReport = TrainingReport()
    clipped_norm: float | None = Field(default=None, gt=0, exclude_if=is_absent)
    """Norm of the update, if it was scaled down."""


class SumEntries(Answer):
    """The end of a partial sum."""

    entries: tuple[SumEntry, ...] = Field(min_length=1, max_length=MAX_PARTICIPANTS)


class SumReceipt(Answer):
    """Answer of ``PUT /v1/rounds/{r}/sums/{clients}``. A sum with a client that was settled before is not added."""

    settled: tuple[ClientIndex, ...]
    """The host's clients that have reported or failed in this attempt, now or earlier."""


def largest_sum(rule: SumRule, entries: Sequence[SumEntry]) -> int:
    """Return the largest absolute sum that some updates can have. Within it, no sum of a round can overflow."""
    largest_update = SUM_LIMIT // rule.participants  # with its weight: each participant has an equal share of the limit
    largest_value = largest_update
    if rule.clip_norm is not None:  # no value of a clipped update exceeds its norm
        scaled_norm = rule.clip_norm * ROUNDING * factor(rule.scale_bits)
        largest_value = math.ceil(min(scaled_norm, largest_update))
    return sum(min(rule.weight(entry.examples) * largest_value, largest_update) for entry in entries)
