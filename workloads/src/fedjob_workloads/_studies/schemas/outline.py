"""The *outline*: the message in which a site describes the inputs of a study, so that sites can be compared.

The inputs are the columns of the subset, the dates, and the computed terms. A site sends its outline before round 1,
and the operator warns of different units or codes.

The survey of tables has exact sums over the rows of the subset. Subtracting them from exact sums or counts over all
rows would reveal the excluded rows, which may be few. So an outline has only flags and rounded quartiles.
"""

from hashlib import sha256
from typing import Annotated, Final, NamedTuple

from pydantic import Field

from fedjob_protocol._tables.summary import Count
from fedjob_protocol.wire import Answer, is_absent

LARGEST_FIGURE: Final = 1e20
VALUE_HASHES: Final = 256


class Quartiles(NamedTuple):
    """The rounded quartiles of numbers that vary; of several sites, their means weighted by the patients."""

    patients: Annotated[Count, Field(gt=0)]
    median: Annotated[float, Field(ge=-LARGEST_FIGURE, le=LARGEST_FIGURE)]
    interquartile_range: Annotated[float, Field(ge=1 / LARGEST_FIGURE, le=LARGEST_FIGURE)]


class KeptRows(NamedTuple):
    """The rows after and before the subset. The first round of a study tells them too."""

    kept: Count
    offered: Count


class InputOutline(Answer):
    """One input at one site."""

    quartiles: Quartiles | None = None
    is_withheld: bool = False
    """True if it has numbers, but the site's limits allow no quartiles."""
    is_constant: bool = False
    """True if it is a column of the subset in which nearly all patients have the same number."""
    has_missing_code: bool = False
    """True if enough analysed patients have a number such as 999."""
    has_placeholder_date: bool = False
    """True if enough analysed patients have a date such as 1900-01-01."""
    censors_several_codes: bool = False
    """True if the column of the event has several codes that count as no event, each with enough patients."""
    coding: tuple[int, int] | None = None
    """The first and last of a few codes, such as 1 and 2."""
    common_values: tuple[int, ...] = Field(default=(), max_length=VALUE_HASHES)
    """The `value_hash` of each common value, if the subset names values of this column."""
    lacking_values: tuple[int, ...] = Field(default=(), max_length=VALUE_HASHES)
    """The `value_hash` of each named value that the site lacks."""
    rows: KeptRows | None = Field(default=None, exclude_if=is_absent)
    """The rows that it keeps, if it is the subset of a further model."""


class SiteOutline(Answer):
    """The inputs at one site, in the order of the question."""

    rows: KeptRows
    analysed: Count
    is_partition: bool = False
    inputs: tuple[InputOutline, ...]
    blinded_inputs: tuple[int, ...] = Field(default=(), exclude=True)
    """Under masks: the positions of the inputs that describe a model for which the site has no rows."""
    blinds_rows: bool = Field(default=False, exclude=True)
    """Under masks: true if only further models have rows here."""


def value_hash(key: str) -> int:
    """Return one byte that stands for a value, given its normalised spelling.

    No manifest lists the values of a subset's columns, so sites have no common numbering for them but this one.
    """
    return sha256(key.encode()).digest()[0]
