"""Read and write the quantities of Kubernetes' resources."""

import re
from fractions import Fraction
from math import ceil
from typing import Final

_QUANTITY: Final = re.compile(r"\+?(\d{1,30}\.?\d{0,30}|\.\d{1,30})([KMGTPE]i|[numkMGTPE]|[eE][+-]?\d{1,2})?")
"""What the API server accepts. The library also takes 1K, NaN, and exponents that would fill the memory."""
_POWERS_OF_1024: Final = {"Ki": 1, "Mi": 2, "Gi": 3, "Ti": 4, "Pi": 5, "Ei": 6}


def amount(quantity: object) -> Fraction | None:
    """Return the value of a quantity of any resource, such as ``50m`` or ``1Gi``; ``None`` if it is none."""
    if not _QUANTITY.fullmatch(str(quantity)):
        return None
    from kubernetes.utils import parse_quantity  # noqa: PLC0415 - slow, and most local runs have no quantity

    return Fraction(parse_quantity(str(quantity)))


def quantity_of(value: Fraction) -> str:
    """Return a value as a quantity, in the largest binary unit that divides it, or else in thousandths."""
    for suffix, power in reversed(_POWERS_OF_1024.items()):
        if value and value % 1024**power == 0:
            return f"{value / 1024**power}{suffix}"
    return str(value) if value.denominator == 1 else f"{ceil(value * 1000)}m"
