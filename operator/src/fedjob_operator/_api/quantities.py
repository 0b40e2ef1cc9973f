"""Convert a Kubernetes quantity such as ``500Mi`` to bytes, to compare the sizes of volumes and memory."""

import re
from typing import Final

from fedjob_operator._api.types import QUANTITY_PATTERN

_PREFIXES: Final = "KMGTPE"


def bytes_of(quantity: object) -> float | None:
    """Return the bytes of a quantity such as ``1Gi``; ``None`` if it is none."""
    parts = re.fullmatch(QUANTITY_PATTERN, str(quantity))
    if parts is None:
        return None
    number, _decimals, unit = parts.groups(default="")
    if not unit.isalpha():  # no unit, or an exponent such as e6
        return float(number + unit)
    base = 1024.0 if unit.endswith("i") else 1000.0
    power = _PREFIXES.index(unit[0].upper()) + 1
    return float(number) * base**power
