"""Find the texts of a category that would silently form the wrong levels.

Every comparison of values takes the diagnoses ``250.1`` and ``250.10`` for one number. If a database or the rule
``verbatim`` says that they are codes, they are put in quotes, as SQL writes texts. Otherwise they are refused. So is a
*stray* level, such as ``female.`` or ``femal`` beside ``female``, which would get a coefficient of its own.
"""

import re
from collections.abc import Collection, Sequence
from itertools import zip_longest
from typing import Final

import numpy as np
import pyarrow as pa

from fedjob_client.errors import DataError
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.summary import MIN_CELL, NO, YES
from fedjob_workloads._tables.reading.grid import Arrow, Grid, distinct, is_text
from fedjob_workloads._tables.reading.table import Column

_CODE: Final = re.compile(r"[0-9]+(\.[0-9]*)?")
_COMMA_CODE: Final = re.compile(r"[0-9]+,(?![0-9]{3}$)[0-9]+")
"""A code with a decimal comma. Before three digits, a comma may group thousands."""
_WORD: Final = re.compile(r"(?![ivx]+[abc]?$)[^\W\d_]{3,}")
"""A word that can be mistyped, unlike a stage such as IIIa."""
_STRAY_MARKS: Final = ".,;:'\"` "
_MOST_LEVELS: Final = 20
"""The most levels among which a typing error is sought. Among more, such as places, true ones look alike too."""
_RARITY: Final = 10
"""The factor by which a level is more frequent than its typing error."""


def as_code(text: str) -> str:
    """Return a cell without outer blanks, and a code such as ``250,10`` with a point."""
    text = text.strip()
    return text.replace(",", ".") if _COMMA_CODE.fullmatch(text) else text


def has_verbatim_codes(grid: Grid, place: int) -> bool:
    """Return whether a column's texts are codes by its rule, or a database has two of them for one number."""
    facts = grid.facts_of(place)
    if not is_text(grid.columns[place]):
        return False
    return facts.rule.verbatim or (facts.is_declared_text and two_spellings(grid.columns[place]) is not None)


def two_spellings(cells: Arrow) -> tuple[str, str] | None:
    """Return two texts for one number, if there are any. Among only 0 and 1, ``1.0`` can mean nothing else."""
    texts, _ = distinct(cells)
    codes = sorted(set(filter(_CODE.fullmatch, map(as_code, texts.to_pylist()))))
    keys = list(map(value_key, codes))
    if set(keys) <= {NO, YES}:
        return None
    first_by_key: dict[str, str] = {}
    for code, key in zip(codes, keys, strict=True):
        if first_by_key.setdefault(key, code) != code:
            return first_by_key[key], code
    return None


def two_spellings_error(grid: Grid, place: int, spellings: tuple[str, str]) -> DataError:
    """Return the refusal of two texts for one number."""
    first, second = spellings
    texts, codes = distinct(grid.columns[place])
    position = list(map(as_code, texts.to_pylist())).index(second)
    remedy = f"if they differ, {grid.advice(place, 'verbatim: true')}, or else {{values: {{{second!r}: {first!r}}}}}"
    return grid.refusal(int(np.argmax(codes == position)), place, f"is the same number as {first!r}; {remedy}")


def refuse_lookalikes(grid: Grid, place: int, category: Column) -> None:
    """Raise `DataError` for two spellings of a number, or for a stray level that its rule does not declare valid."""
    cells = grid.columns[place]
    if is_text(cells) and not has_verbatim_codes(grid, place) and (spellings := two_spellings(cells)):
        raise two_spellings_error(grid, place, spellings)
    valid_keys = set(map(value_key, grid.facts_of(place).rule.valid))
    rows = np.bincount(category.values + 1)[1:].tolist()  # without the code -1 of a missing value
    for position, level in enumerate(category.levels):
        meant = _meant_level(category, rows, position)
        if meant is not None and level not in valid_keys:
            stray = category.spellings[position]
            rule = grid.advice(place, f"values: {{{stray!r}: {meant!r}}}")
            problem = f"seems to be {meant!r}; {rule}, or {{valid: [{stray!r}]}} if it is a value of its own"
            raise grid.refusal(int(np.argmax(category.values == position)), place, problem)


def _meant_level(category: Column, rows: Sequence[int], position: int) -> str | None:
    """Return the spelling of the level that was probably meant by the level at a position."""
    level = category.levels[position]
    bare = value_key(level.strip(_STRAY_MARKS))
    if bare != level and bare in category.levels:
        return category.spellings[category.levels.index(bare)]
    if rows[position] >= MIN_CELL or len(category.levels) > _MOST_LEVELS:
        return None
    for spelling, count in zip(category.spellings, rows, strict=True):
        if count >= _RARITY * rows[position] and _is_mistyped(level, spelling.casefold()):
            return spelling
    return None


def _is_mistyped(typed: str, meant: str) -> bool:
    """Return whether one word differs by a letter that is added, dropped or changed, or by two that are swapped."""
    differing = [pair for pair in zip_longest(typed.split(), meant.split(), fillvalue="") if pair[0] != pair[1]]
    if len(differing) != 1 or not all(map(_WORD.fullmatch, differing[0])):
        return False
    first, second = differing[0]
    start = next(position for position, pair in enumerate(zip_longest(first, second)) if pair[0] != pair[1])
    if not start or max(len(first), len(second)) < 4:  # as in typical and atypical, or in abbreviations
        return False
    first = first[start:]
    second = second[start:]
    are_swapped = first[:2] == second[:2][::-1] and first[2:] == second[2:]
    return are_swapped or first[1:] in (second, second[1:]) or first == second[1:]


def quoted_codes(cells: Arrow, kept: Collection[str]) -> Arrow:
    """Put each cell that looks like a number in single quotes, unless it is ``kept``. Codes such as ``V10`` stay."""
    texts, positions = distinct(cells)
    quoted = []
    for text in map(as_code, texts.to_pylist()):
        is_code = _CODE.fullmatch(text) and text not in kept
        quoted.append(f"'{text}'" if is_code else text)
    return pa.array(quoted, pa.string()).take(positions)
