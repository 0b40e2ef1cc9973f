"""A party's input to one secure sum, and its masking.

To mask its input, a party adds and subtracts pseudorandom streams that cancel in the sum of all parties. An input has
one of three forms:

- ``array``: a model's update as integers of 64 bits, perhaps followed by wide ones;
- ``wide``: integers of 256 bits, for statistics and other exact sums;
- ``metrics``: JSON with wide integers by name. Parties may have different names, so their order is known only from the
  roster.
"""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from fedjob_client._secure.large_data import LargeData, blocks_in
from fedjob_protocol._privacy.masked_arrays import masked_blocks
from fedjob_protocol._privacy.masks import Masks, masked_wide, second_key, wide_bytes
from fedjob_protocol._privacy.secure_api import Ready
from fedjob_protocol._privacy.settings import Spending
from fedjob_protocol._statistics.metric_sums import metric_layout
from fedjob_protocol._tables.summary import SiteSummary
from fedjob_protocol.aggregator_api import SumRule, TrainingReport


@dataclass(frozen=True, slots=True, kw_only=True)
class Input:
    """The sum of a party's clients."""

    context: str
    """The digest of the job, round and settings, on which all parties must agree."""
    examples: Mapping[int, int]
    """The number of examples of each client in the sum."""
    form: Literal["array", "wide", "metrics"]
    data: bytes | LargeData = field(repr=False)
    """Only the form ``array`` can be large."""
    terms: str | None = None
    """The digest of the site's list of peers and of its data settings, which a server can change between attempts."""
    names: tuple[str, ...] = ()
    """The names that this party announces, for the form ``metrics``."""
    spending: Spending | None = None
    """The budget of differential privacy that has been used."""
    weights: SumRule | None = None
    """Set if the values are multiplied by weights."""
    blank: SiteSummary | None = None
    """The summary of a survey without its figures, which the total fills in."""
    wide_bytes: int = 0
    """Length of the integers of 256 bits that follow an array."""
    reports: Mapping[int, TrainingReport] = field(default_factory=dict)
    """The report of each client's training."""
    layout: Callable[[Sequence[Ready]], Sequence[str]] = field(default=metric_layout, compare=False)
    """Returns the order of the names for a roster, for the form ``metrics``."""

    @property
    def array_bytes(self) -> int:
        """The length of the integers of 64 bits in the input to a round."""
        return len(self.data) - self.wide_bytes if self.form == "array" else 0

    @property
    def wide(self) -> bytes:
        """The bytes after the integers of 64 bits."""
        return self.data.wide if isinstance(self.data, LargeData) else self.data[self.array_bytes :]

    def array_blocks(self) -> Iterator[memoryview]:
        """Yield the integers of 64 bits. This and the methods below raise `InputLostError`, perhaps at their end."""
        if isinstance(self.data, LargeData):
            return self.data.array_blocks()
        return blocks_in(memoryview(self.data)[: self.array_bytes])

    def blocks(self) -> Iterator[memoryview]:
        """Yield all of `data`."""
        yield from self.array_blocks()
        yield memoryview(self.wide)

    def free(self) -> None:
        """Free large integers that are not stored. The party's last session may still refer to this input."""
        if isinstance(self.data, LargeData):
            self.data.free()

    def masked(self, masks: Masks, roster: Sequence[Ready]) -> memoryview:
        """Return the bytes to send."""
        if self.form == "array":
            return memoryview(b"".join(self.masked_update(masks)))
        data = self.wide
        if self.form == "metrics":
            figures = json.loads(data)
            data = wide_bytes(figures.get(name, 0) for name in self.layout(roster))
        return memoryview(masked_wide(data, masks))

    def masked_update(self, masks: Masks) -> Iterator[memoryview]:
        """Yield the bytes to send for the form ``array``. None may leave before the last has been yielded."""
        yield from masked_blocks(self.array_blocks(), masks)
        if wide := self.wide:
            # With the same keys, both parts would get the same stream.
            added = tuple(second_key(key) for key in masks.added)
            subtracted = tuple(second_key(key) for key in masks.subtracted)
            yield memoryview(masked_wide(wide, Masks(added=added, subtracted=subtracted)))
