"""Read and write the quantities of Kubernetes' resources."""

import re
from fractions import Fraction
from math import ceil
from typing import Final

_QUANTITY: Final = re.compile(r"\+?(\d{1,30}\.?\d{0,30}|\.\d{1,30})(?:([KMGTPE]i)|([numkMGTPE])|([eE][+-]?\d{1,2}))?")
"""A number with a binary suffix (1Gi), a decimal one (50m), an exponent (1e6), or none of them."""
_POWERS_OF_1024: Final = {"Ki": 1, "Mi": 2, "Gi": 3, "Ti": 4, "Pi": 5, "Ei": 6}
_POWERS_OF_1000: Final = {"n": -3, "u": -2, "m": -1, "k": 1, "M": 2, "G": 3, "T": 4, "P": 5, "E": 6}


def amount(quantity: object) -> Fraction | None:
    """Return the value of a quantity of any resource, such as ``50m`` or ``1Gi``; ``None`` if it is none."""
    if (parts := _QUANTITY.fullmatch(str(quantity))) is None:
        return None
    number, binary, decimal, exponent = parts.groups()
    if binary:
        return Fraction(number) * Fraction(1024) ** _POWERS_OF_1024[binary]
    if decimal:
        return Fraction(number) * Fraction(1000) ** _POWERS_OF_1000[decimal]
    return Fraction(number + (exponent or ""))


def quantity_of(value: Fraction) -> str:
    """Return a value as a quantity, in the largest binary unit that divides it, or else in thousandths."""
    for suffix, power in reversed(_POWERS_OF_1024.items()):
        if value and value % 1024**power == 0:
            return f"{value / 1024**power}{suffix}"
    return str(value) if value.denominator == 1 else f"{ceil(value * 1000)}m"
