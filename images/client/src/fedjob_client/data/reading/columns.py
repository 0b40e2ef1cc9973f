"""Interpret the cells of a column as numbers or as categories."""

import re
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_client.data.reading.grid import Arrow, Grid, distinct
from fedjob_client.data.reading.keys import GAPS, key_among, name_key, short_answers, spelling, value_key
from fedjob_client.data.reading.kinds import kind_by_form, kind_by_variety, kind_of_numbers
from fedjob_client.data.reading.numerals import Numerals, are_numerals
from fedjob_client.data.reading.options import FileFormat
from fedjob_client.data.reading.table import Column
from fedjob_client.errors import DataError
from fedjob_protocol.tables.columns import in_order
from fedjob_protocol.tables.summary import MAX_LEVELS, NO, YES, Kind

_MAX_SPELLINGS: Final = 10 * MAX_LEVELS
"""Of more different texts, only these are looked at: they cannot be categories."""
_THREADED_ROWS: Final = 50_000
_THREADS: Final = 2
_WITH_UNIT: Final = re.compile(r"[-+<>]? ?[0-9][0-9.,]* ?([^0-9]{1,10})")
_REMEDY: Final = (
    "correct the cell, or list it in data.parameters.missingValues if it means a gap, "
    "or list the column in categorical or ignore"
)


class Columns:
    """The columns of a grid. ``remedy`` is the advice for a word among numbers."""

    def __init__(self, grid: Grid, settings: FileFormat, notes: list[str], remedy: str = _REMEDY) -> None:
        self._grid, self._notes, self._remedy = grid, notes, remedy
        self._numerals = Numerals(grid, settings, notes)
        self._gaps = None if settings.missing_values is None else frozenset(map(value_key, settings.missing_values))

    def read(self, place: int, kind: Kind | None = None) -> Column:
        """Return a column as numbers, as a category, or as the kind that it shows; raise `DataError`."""
        name = self._grid.name(place)
        column = Column(key=name_key(name), name=name, kind=Kind.EMPTY, values=np.broadcast_to(np.nan, self._grid.rows))
        values = None if kind is Kind.CATEGORY else self._numerals.read(place)
        if values is None or np.isnan(values).all():
            return self._words(place, column, kind)
        kind = kind or kind_of_numbers(name, values, is_first=place == 0)
        return replace(column, kind=kind, values=values if kind is Kind.NUMBER else column.values)

    def read_all(self, kinds: Mapping[int, Kind | None]) -> list[Column]:
        """Return `read` of some columns; of long ones side by side, since pyarrow releases the GIL."""
        if self._grid.rows < _THREADED_ROWS:
            return list(map(self.read, kinds, kinds.values()))
        earlier = len(self._notes)
        with ThreadPoolExecutor(_THREADS) as pool:
            columns = list(pool.map(self.read, kinds, kinds.values()))
        self._notes[earlier:] = sorted(self._notes[earlier:])  # the survey's digest must not depend on the threads
        return columns

    def groups(self, place: int) -> Array:
        """Return a number for each row, the same for equal cells, and -1 for a gap."""
        texts, codes = distinct(self._grid.columns[place])
        gaps = (GAPS if self._gaps is None else self._gaps) | {""}
        numbers: dict[str, int] = {}
        cells = map(str.strip, texts.to_pylist())
        return np.array([-1 if value_key(at) in gaps else numbers.setdefault(at, len(numbers)) for at in cells])[codes]

    def _words(self, place: int, column: Column, kind: Kind | None) -> Column:
        texts, codes = distinct(self._grid.columns[place])
        spellings = [spelling(text) for text in texts[:_MAX_SPELLINGS].to_pylist()]
        keys = self._keys(place, spellings, codes, kind)
        if not (levels := set(keys) - {""}):
            return column
        unseen = len(texts) - len(keys)
        if levels <= {NO, YES} and kind is not Kind.CATEGORY and not unseen:
            values = np.array([float(key or "nan") for key in keys])[codes]
            return replace(column, kind=Kind.NUMBER, values=values, is_worded=True)
        if kind is not Kind.CATEGORY:
            counts = np.bincount(codes)
            counts[[position for position, key in enumerate(keys) if not key]] = 0
            sample = [text for text, key in zip(spellings, keys, strict=True) if key][:MAX_LEVELS]
            variety = (sample, len(levels) + unseen, int(counts.sum()))
            kind = kind or kind_by_form(column.name, *variety)
            if kind is Kind.NUMBER or (kind is None and _are_measurements(texts, counts, sample)):
                raise self._grid.refusal(self._first_word(texts, codes), place, f"is not a number; {self._remedy}")
            kind = kind or kind_by_variety(*variety)
        if kind is not Kind.CATEGORY:
            return replace(column, kind=kind)
        if len(levels) > MAX_LEVELS or unseen:
            raise DataError(
                f"column {column.name} has {len(levels) + unseen:,} different values, the limit for a category is "
                f"{MAX_LEVELS:,}; group them, or list the column in data.parameters.ignore"
            )
        positions = {key: position for position, key in enumerate(in_order(levels))}
        # The most frequent spelling, since a rare one would point to its rows.
        usual = {key: text for _, text, key in sorted(zip(np.bincount(codes).tolist(), spellings, keys, strict=True))}
        values = np.array([positions.get(key, -1) for key in keys], dtype=np.int64)[codes]
        names = tuple(usual[key] for key in positions)
        return replace(column, kind=kind, values=values, levels=tuple(positions), spellings=names)

    def _keys(self, place: int, spellings: Sequence[str], codes: Array, kind: Kind | None) -> list[str]:
        """Return the key of each text; an empty one for a gap."""
        keys = list(map(value_key, spellings))
        if kind is Kind.CATEGORY and any("," in key for key in keys):
            with suppress(DataError):  # codes need not be numbers
                if (values := self._numerals.read(place)) is not None:
                    numbers = values[np.unique(codes, return_index=True)[1][: len(keys)]].tolist()
                    keys = [key if np.isnan(at) else value_key(at) for key, at in zip(keys, numbers, strict=True)]
        gaps = self._gaps
        if gaps is None:
            gaps = GAPS - {"-", "--"} if {"+", "++"} & set(keys) else GAPS
        if kind is Kind.NUMBER:
            gaps |= set(filter(self._numerals.is_gap, filter(None, keys)))
        if not gaps.isdisjoint(keys):
            self._numerals.note_gaps()
        levels = set(keys) - gaps - {""}
        meanings = short_answers(levels)
        if kind is Kind.NUMBER or (kind is None and levels <= {"y", "n", YES, NO}):
            meanings = {key: key_among(key, (YES, NO)) for key in levels}
        return ["" if key in gaps else meanings.get(key, key) for key in keys]

    def _first_word(self, texts: Arrow, codes: Array) -> int:
        """Return the row that most likely keeps a column from being numbers."""
        suspects = (at for strictly in (False, True) for at in np.flatnonzero(~are_numerals(texts, strictly=strictly)))
        words = (at for at in suspects if not self._numerals.is_gap(texts[at].as_py()))
        first = next(words, 0)
        if value_key(texts[first].as_py()) in (YES, NO):
            first = next((at for at in words if value_key(texts[at].as_py()) not in (YES, NO)), first)
        return int((codes == first).argmax())


def _are_measurements(texts: Arrow, counts: Array, sample: Sequence[str]) -> bool:
    """Return whether most cells are numbers, or many different ones are, perhaps with a unit."""
    numerals = are_numerals(texts) & (counts > 0)
    if 2 * counts[numerals].sum() > counts.sum() or numerals.sum() > max(5, len(texts) / 2):
        return True
    units = [found[1] for found in map(_WITH_UNIT.fullmatch, sample) if found]
    return len(units) > max(10, 0.8 * len(sample)) and len(set(units)) <= 2
