"""The spellings that mean a missing value only among numbers. The protocol's `GAPS` has the usual ones."""

from string import ascii_lowercase
from typing import Final

_TAGGED_GAPS: Final = frozenset(f".{letter}" for letter in f"{ascii_lowercase}_")
"""The missing values ``.a`` to ``.z`` and ``._`` of Stata and SAS."""
GAPS_AMONG_NUMBERS: Final = frozenset({"none", "unknown", "unk", "nd", "n.d.", "not available"}) | _TAGGED_GAPS
"""Further spellings that mean a missing value only among numbers. In a category they are answers."""
