"""The usual spellings of a missing value, and the functions that normalise names and values.

Sites spell things differently, so the table reader compares keys. Those functions are the protocol's. This module must
not import NumPy, since the site's policy imports it.
"""

from string import ascii_lowercase
from typing import Final

from fedjob_protocol._tables.keys import GAPS, folded, key_among, name_key, short_answers, spelling, value_key

__all__ = ["GAPS", "GAPS_AMONG_NUMBERS", "folded", "key_among", "name_key", "short_answers", "spelling", "value_key"]

_TAGGED_GAPS: Final = frozenset(f".{letter}" for letter in f"{ascii_lowercase}_")
"""The missing values ``.a`` to ``.z`` and ``._`` of Stata and SAS."""
GAPS_AMONG_NUMBERS: Final = frozenset({"none", "unknown", "unk", "nd", "n.d.", "not available"}) | _TAGGED_GAPS
"""Further spellings that mean a missing value only among numbers. In a category they are answers."""
