"""Normalise the names of columns and the values of categories, so that sites which spell them differently match.

The normal form is a key. The names ``Age`` and ``AGE`` have the key ``age``, and the values ``Yes``, ``ja`` and ``1.0``
have the key ``1``. Checkpoints hold keys, so a change here can change digests.
"""

import difflib
import hashlib
import math
import re
import unicodedata
from collections.abc import Collection, Iterable
from typing import Final

from fedjob_protocol._tables.summary import MAX_KEY, NO, YES

GAPS: Final = frozenset(
    {"?", "-", "--", "\N{EN DASH}", "\N{EM DASH}", ".", "na", "n/a", "n.a.", "<na>", "nan", "-nan", "null", "\\n"}
    | {"missing", "k.a.", "#n/a", "#na", "#nv", "#null!", "#div/0!", "#value!", "#num!", "#ref!"}
)
"""The usual spellings of a missing value."""
_ANSWERS: Final = {
    **dict.fromkeys(("yes", "true", "ja", "wahr", "oui", "vrai", "sí", "sì", "sim", "verdadero", "vero"), YES),
    **dict.fromkeys(("no", "false", "nein", "falsch", "non", "faux", "nee", "não", "falso"), NO),
}
_SHORT_ANSWERS: Final = {"y": YES, "j": YES, "si": YES, "t": YES, "n": NO, "f": NO}
_PAIRS: Final = (("y", "n"), ("j", "n"), ("t", "f"), ("si", NO))
"""Yes and no, where one letter alone is ambiguous: ``f`` means false beside ``t``, but not beside ``m``."""
_WHOLE: Final = re.compile(r"(?P<digits>[-+]?[0-9]+)(\.0*)?")
_NUMBER: Final = re.compile(r"[-+]?([0-9]+(\.[0-9]*)?|\.[0-9]+)(e[-+]?[0-9]+)?")
_PLAIN_NUMBER: Final = re.compile(r"-?[0-9]+(\.[0-9]+)?(e[-+]?[0-9]+)?")


def spelling(text: str) -> str:
    """Return a text in one printable line with single blanks. A long one is cut, and ends in a hash of the whole."""
    if not text.isprintable():
        text = "".join(letter for letter in text if letter.isprintable() or letter.isspace())
    text = " ".join(text.split())
    if len(text) <= MAX_KEY:
        return text
    suffix = f"~{hashlib.sha256(text.encode()).hexdigest()[:16]}"
    return text[: MAX_KEY - len(suffix)] + suffix


def folded(text: str) -> str:
    """Return a text without the differences of letter case, blanks and Unicode forms."""
    while not text.isascii():  # normalising can bring back capitals, as from ℃ to °C, so repeat until nothing changes
        visible = "".join(letter for letter in text if letter.isprintable() or letter.isspace())
        before = text
        text = unicodedata.normalize("NFKC", visible.casefold())
        if text == before:
            return spelling(text)
    return spelling(text.lower())


def name_key(cell: str | float) -> str:
    """Return the key of a column's name. YAML reads the names ``y`` and ``No`` as booleans."""
    if isinstance(cell, bool):
        return "y" if cell else "no"
    key = folded(str(cell))
    if whole := _WHOLE.fullmatch(key):
        return whole["digits"]  # 2020.0 becomes 2020
    return key


def near_names(key: str, keys: Iterable[str]) -> list[str]:
    """Return the key that a misspelt one may stand for, if there is one."""
    keys = list(keys)
    if similar := difflib.get_close_matches(key, keys, n=1, cutoff=0.75):
        return similar
    anagrams = [other for other in keys if sorted(other) == sorted(key)]  # difflib misses "aeg" for "age"
    return anagrams[:1]


def value_key(cell: str | float) -> str:
    """Return the key of a value: ``1``, ``1.0`` and ``Yes`` give ``1``."""
    key = folded(str(cell))
    if whole := _WHOLE.fullmatch(key):
        return str(int(whole["digits"]))
    if _NUMBER.fullmatch(key) and math.isfinite(number := float(key)):
        return str(int(number)) if number.is_integer() and abs(number) < 1e22 else repr(number)
    return _ANSWERS.get(key, key)


def is_number(key: str) -> bool:
    """Return whether the key of a value is that of a number."""
    return bool(_NUMBER.fullmatch(key))


def in_order(keys: Iterable[str]) -> tuple[str, ...]:
    """Sort numbers by value, then words by their characters."""

    def rank(key: str) -> tuple[float, str]:
        value = float(key) if _PLAIN_NUMBER.fullmatch(key) else math.inf
        return value, key

    return tuple(sorted(keys, key=rank))


def short_answers(keys: Collection[str]) -> dict[str, str]:
    """Return the meaning of letters such as y and n, if a column's keys show that they are answers."""
    for pair in _PAIRS:
        expected = {*pair, YES, NO, "u"}  # u for unknown
        has_other_codes = any(len(key) <= 2 and key not in expected for key in keys)
        if not has_other_codes and all(key in keys for key in pair):
            return {key: _SHORT_ANSWERS.get(key, key) for key in pair}
    return {}


def key_among(key: str, known: Collection[str]) -> str:
    """Return the known key that a key stands for: ``y`` becomes ``1`` if ``1`` is known and ``y`` is not."""
    meaning = _SHORT_ANSWERS.get(key, key)
    return meaning if key not in known and meaning in known else key
