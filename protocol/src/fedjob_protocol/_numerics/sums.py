"""Statistics as plain sums: the survey of tables, Newton's steps and pooled metrics.

Each client rounds its numbers once to multiples of 2^-128. They are added as integers, without weights or limits, so
the total depends on neither order nor grouping, and 256 bits hold it.

For example, `to_fixed` turns 1.5 into 3 * 2^127, which a message carries as the text ``3p-1``.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from fractions import Fraction
from typing import Annotated, Final, TypeAlias

from pydantic import BeforeValidator, Field, PlainSerializer, WithJsonSchema

ONE: Final = 1 << 128
"""The integer that stands for the number 1."""
LARGEST: Final = 2.0**112
"""Largest absolute value of one client: 2^14 clients stay below 2^127."""
MAX_SUMS: Final = 4096


def to_fixed(value: float | Fraction) -> int:
    """Return a number in units of 2^-128, rounded; raise `ValueError` if it is too large or not finite."""
    if not -LARGEST <= value <= LARGEST:
        raise ValueError(f"{float(value):.4g} cannot be added up: the limit is {LARGEST:.4g}")
    return round(value * ONE)


def from_fixed(total: int) -> float:
    """Return the float that is nearest to a sum."""
    return total / ONE


def _text(total: int) -> str:
    """Write a sum as ``MANTISSApEXPONENT``, in decimal: JSON readers round large integers."""
    if total == 0:
        return "0p0"
    lowest_bit = total & -total
    trailing_zeros = lowest_bit.bit_length() - 1
    return f"{total >> trailing_zeros}p{trailing_zeros - 128}"


def _parsed(value: object) -> int:
    """Read a sum from an integer, or from the text that `_text` writes."""
    if isinstance(value, str):
        mantissa, exponent = map(int, value[:100].split("p"))
        if abs(exponent) <= 128:  # otherwise it stays a text, and is refused below
            value = mantissa << (exponent + 128)
    if not isinstance(value, int) or value.bit_length() > 255:
        raise ValueError("expected a sum of at most 256 bits, such as 3p-1")
    return value


Fixed: TypeAlias = Annotated[
    int, BeforeValidator(_parsed), PlainSerializer(_text, when_used="json"), WithJsonSchema({"type": "string"})
]
NamedSums: TypeAlias = Annotated[dict[Annotated[str, Field(max_length=32)], Fixed], Field(max_length=MAX_SUMS)]
"""A vector by name; an absent entry is 0."""


def added(vectors: Iterable[Mapping[str, int]]) -> dict[str, int]:
    """Add vectors."""
    total = Counter[str]()
    for vector in vectors:
        total.update(vector)
    return dict(sorted(total.items()))


def is_blinded(count: int) -> bool:
    """Return whether a site has added 256 random bits to the total of a count."""
    return abs(count) >= ONE


def power_sums(count: int, mean: float, squared_deviations: float) -> tuple[int, int]:
    """Return Σx and Σx² in units of 2^-128, from the mean and the sum of the squared deviations from it.

    It computes in fractions: in floats, the square of a large mean would swallow the digits of a small spread.
    """
    exact = Fraction(mean)
    return to_fixed(count * exact), to_fixed(Fraction(squared_deviations) + count * exact**2)


def centred(count: int, total: int, squares: int) -> tuple[float, float]:
    """Return the mean, and the sum of the squared deviations from it; the reverse of `power_sums`.

    The latter is Σx² - (Σx)² / n: for 1, 2 and 3, 14 - 36 / 3 = 2. The subtraction is in integers, so it is exact.
    """
    mean = total / (ONE * count)
    squared_deviations = (squares * ONE * count - total**2) / (ONE * ONE * count)
    return mean, max(squared_deviations, 0.0)
