"""A party's input to one secure sum, and its masking.

To mask its input, a party adds and subtracts pseudorandom streams that cancel in the sum of all parties. An input has
one of three forms:

- ``array``: a model's update, perhaps followed by wide integers;
- ``wide``: integers of 256 bits, for statistics and other exact sums;
- ``metrics``: JSON with wide integers by name. Parties may have different names, so their order is known only from the
  roster.
"""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from fedjob_client._secure.summand import Summand
from fedjob_protocol._privacy.masks import Masks, masked_wide, wide_bytes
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
    """The wide integers, or the JSON."""
    array: Summand | None = field(default=None, repr=False)
    """The weighted tensors, for the form ``array``."""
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
    reports: Mapping[int, TrainingReport] = field(default_factory=dict)
    """The report of each client's training."""
    layout: Callable[[Sequence[Ready]], Sequence[str]] = field(default=metric_layout, compare=False)
    """Returns the order of the names for a roster, for the form ``metrics``."""

    @property
    def tail(self) -> bytes:
        """The bytes that are tagged and stored after those of `array`: the wide integers, and the array's plan."""
        return self.data + (self.array.encoded_plan if self.array else b"")

    def blocks(self) -> Iterator[memoryview]:
        """Yield all bytes. Raises `InputLostError`."""
        if self.array is not None:
            yield from self.array.data.blocks()
        yield memoryview(self.tail)

    def free(self) -> None:
        """Free the memory of a large array. The party's last session may still refer to this input."""
        if self.array is not None:
            self.array.free()

    def masked(self, masks: Masks, roster: Sequence[Ready]) -> memoryview:
        """Return the bytes to send, unless the form is ``array``."""
        data = self.data
        if self.form == "metrics":
            figures = json.loads(data)
            data = wide_bytes(figures.get(name, 0) for name in self.layout(roster))
        return memoryview(masked_wide(data, masks))
