"""Names and values without the differences of letter case, blanks and spelling. Must not import NumPy."""

from collections.abc import Collection
from typing import Final

from fedjob_protocol.tables._keys import folded, name_key, spelling, value_key
from fedjob_protocol.tables.summary import NO, YES

__all__ = ["GAPS", "GAPS_AMONG_NUMBERS", "folded", "key_among", "name_key", "short_answers", "spelling", "value_key"]

GAPS: Final = frozenset(
    {"?", "-", "--", "\N{EN DASH}", "\N{EM DASH}", ".", "na", "n/a", "n.a.", "<na>", "nan", "-nan", "null", "\\n"}
    | {"missing", "k.a.", "#n/a", "#na", "#nv", "#null!", "#div/0!", "#value!", "#num!", "#ref!"}
)
GAPS_AMONG_NUMBERS: Final = frozenset({"none", "unknown", "unk", "nd", "n.d.", "not available"})
"""Among words these are answers."""
_SHORT_ANSWERS: Final = {"y": YES, "j": YES, "si": YES, "t": YES, "n": NO, "f": NO}
_PAIRS: Final = (("y", "n"), ("j", "n"), ("t", "f"), ("si", NO))


def short_answers(keys: Collection[str]) -> dict[str, str]:
    """Return the meaning of letters such as y and n, if a column's keys show that they are answers."""
    for pair in _PAIRS:
        others = {key for key in keys if len(key) <= 2} - {*pair, YES, NO, "u"}
        if not others and all(key in keys for key in pair):
            return {key: _SHORT_ANSWERS.get(key, key) for key in pair}
    return {}


def key_among(key: str, known: Collection[str]) -> str:
    """Return a key as it is among known ones: a single ``y`` does not show that it means yes, but they may."""
    meaning = _SHORT_ANSWERS.get(key, key)
    return meaning if key not in known and meaning in known else key
