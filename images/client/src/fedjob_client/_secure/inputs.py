"""A party's input to one secure sum, and its masking."""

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
    examples: Mapping[int, int]
    """By client."""
    form: Literal["array", "wide", "metrics"]
    """Integers of 64 bits; of 256 bits; or JSON with integers by name, whose order follows from the roster."""
    data: bytes = field(repr=False)
    terms: str | None = None
    """Those under which it was computed. A server can change the job's data or their order afterwards."""
    names: tuple[str, ...] = ()
    spending: Spending | None = None
    weights: SumRule | None = None
    """Set if the values are multiplied by weights."""
    blank: SiteSummary | None = None
    wide_bytes: int = 0
    """Length of the integers of 256 bits that follow an array."""
    reports: Mapping[int, TrainingReport] = field(default_factory=dict)
    """Of a round, by client."""
    layout: Callable[[Sequence[Ready]], Sequence[str]] = field(default=metric_layout, compare=False)
    """For integers by name: returns their order."""

    @property
    def parts(self) -> tuple[bytes, bytes]:
        """The integers of 64 bits, and those of 256 bits, of the input to a round."""
        end = len(self.data) - self.wide_bytes if self.form == "array" else 0
        return self.data[:end], self.data[end:]

    def masked(self, masks: Masks, roster: Sequence[Ready]) -> memoryview:
        """Return the bytes to send."""
        if self.form == "array":
            array, wide = self.parts
            masked = masked_array(array, masks).data.cast("B")
            if not wide:
                return masked
            second = Masks(added=(*map(second_key, masks.added),), subtracted=(*map(second_key, masks.subtracted),))
            return memoryview(b"".join((masked, masked_wide(wide, second))))
        data = self.data
        if self.form == "metrics":
            figures = json.loads(data)
            data = wide_bytes(figures.get(name, 0) for name in self.layout(roster))
        return memoryview(masked_wide(data, masks))
