"""A party's input to one secure sum, and its masking.

A *party* is a client's process, and its input is the total of its clients' answers, as integers. To mask it, the party
adds and subtracts pseudorandom streams that cancel in the sum of all parties. An input has one of three forms:

- ``array``: a model's update as integers of 64 bits, perhaps followed by wide ones;
- ``wide``: integers of 256 bits, for statistics and other exact sums;
- ``metrics``: JSON with wide integers by name. Parties may have different names, so their order is known only from
  the *roster*, the list of all parties' statements.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from fedjob_protocol._privacy.masked_arrays import masked_array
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
    data: bytes = field(repr=False)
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
    def parts(self) -> tuple[bytes, bytes]:
        """The integers of 64 bits, and those of 256 bits, of the input to a round."""
        array_bytes = len(self.data) - self.wide_bytes if self.form == "array" else 0
        return self.data[:array_bytes], self.data[array_bytes:]

    def masked(self, masks: Masks, roster: Sequence[Ready]) -> memoryview:
        """Return the bytes to send."""
        if self.form == "array":
            return self._masked_update(masks)
        data = self.data
        if self.form == "metrics":
            figures = json.loads(data)
            data = wide_bytes(figures.get(name, 0) for name in self.layout(roster))
        return memoryview(masked_wide(data, masks))

    def _masked_update(self, masks: Masks) -> memoryview:
        array, wide = self.parts
        masked = masked_array(array, masks).data.cast("B")
        if not wide:
            return masked
        # With the same keys, both parts would get the same stream.
        added = tuple(second_key(key) for key in masks.added)
        subtracted = tuple(second_key(key) for key in masks.subtracted)
        masked_tail = masked_wide(wide, Masks(added=added, subtracted=subtracted))
        return memoryview(b"".join((masked, masked_tail)))
