"""Interpret the cells of a column as numbers or as categories.

`Columns.read` is the table reader's last step, from a `Grid` to a typed `Column`. It tries numbers first. Words become
a category, in which ``Male`` and ``male`` have one key, unless they look like dates, identifiers or free text. Yes and
no become 1 and 0. A stray word among numbers is an error that names its line.
"""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._numerics.patients import patients_by_code
from fedjob_protocol._tables.column_rule import ColumnRule
from fedjob_protocol._tables.keys import GAPS, in_order, key_among, name_key, short_answers, spelling, value_key
from fedjob_protocol._tables.summary import MAX_LEVELS, NO, YES, Kind
from fedjob_workloads._tables.reading.codes import has_verbatim_codes, quoted_codes
from fedjob_workloads._tables.reading.dates import read_days
from fedjob_workloads._tables.reading.grid import _UNCALCULATED, Arrow, Grid, as_numpy, distinct, is_text
from fedjob_workloads._tables.reading.kinds import _fewest_patients, kind_by_form, kind_by_variety, kind_of_numbers
from fedjob_workloads._tables.reading.numerals import Numerals, are_numerals
from fedjob_workloads._tables.reading.options import TAGGED_GAPS, FileFormat, missing_ids
from fedjob_workloads._tables.reading.table import Column

_MAX_SPELLINGS: Final = 10 * MAX_LEVELS
"""The most distinct texts of a column that are examined. A column with more cannot be a category."""
_THREADED_ROWS: Final = 50_000
_THREADS: Final = 2
_ALLELES: Final = re.compile(r"([a-z])[/|]?\1")
"""A genotype such as ``aa`` or ``a/a``."""
_WITH_UNIT: Final = re.compile(r"[-+<>]? ?[0-9][0-9.,]* ?([^0-9]{1,10})")
"""A number with a unit, such as ``72 kg``."""


class Columns:
    """The columns of a grid. ``remedy`` replaces the advice for a word among numbers."""

    def __init__(self, grid: Grid, settings: FileFormat, notes: list[str], remedy: str = "") -> None:
        self._grid = grid
        self._settings = settings
        self._notes = notes
        self._remedy = remedy
        self._numerals = Numerals(grid, settings, notes)
        self._declared_gaps = (
            None if settings.missing_values is None else frozenset(map(value_key, settings.missing_values))
        )
        """The keys of ``missingValues``; ``None`` if the usual spellings apply."""

    def read(self, place: int, kind: Kind | None = None) -> Column:
        """Return a column as numbers, as a category, or as the kind that it shows; raise `DataError`."""
        name = self._grid.name(place)
        facts = self._grid.facts_of(place)
        blank = np.broadcast_to(np.nan, self._grid.rows)
        column = Column(key=name_key(name), name=name, kind=Kind.EMPTY, values=blank, title=spelling(facts.title))
        self._check_formulas(place)
        if kind is None and facts.kind:
            return replace(column, kind=facts.kind)
        self._notes.extend(f"column {name!r} {note} (data.parameters.recode)" for note in facts.notes)
        if kind is not Kind.NUMBER and has_verbatim_codes(self._grid, place):
            return self._read_codes(place, kind)
        has_words = kind is Kind.CATEGORY or (kind is None and facts.is_labelled)
        values = None if has_words else self._numerals.read(place)
        if values is None or np.isnan(values).all():
            return self._read_words(place, column, kind)
        kind = kind or kind_of_numbers(name, values, is_first=place == 0, patients=self._grid.patients)
        return replace(column, kind=kind, values=values if kind is Kind.NUMBER else column.values)

    def read_all(self, kinds: Mapping[int, Kind | None]) -> list[Column]:
        """Return `read` of some columns; of long ones side by side, since pyarrow releases the GIL."""
        if self._grid.rows < _THREADED_ROWS:
            return list(map(self.read, kinds, kinds.values()))
        earlier_notes = len(self._notes)
        with ThreadPoolExecutor(_THREADS) as pool:
            columns = list(pool.map(self.read, kinds, kinds.values()))
        # The survey's digest must not depend on the threads.
        self._notes[earlier_notes:] = sorted(self._notes[earlier_notes:])
        return columns

    def groups(self, place: int) -> Array:
        """Return a number for each row, the same for equal cells, and -1 for a gap."""
        self._check_formulas(place)
        cells = self._grid.columns[place]
        gaps = missing_ids(self._settings)
        if self._declared_gaps is None and (codes := _ascending_groups(cells)) is not None:
            return codes
        texts = pc.utf8_trim_whitespace(cells) if is_text(cells) else cells.cast(pa.string())
        gap_texts = [*gaps] if is_text(cells) else [*gaps, "nan"]
        is_gap = pc.is_in(pc.utf8_lower(texts), pa.array(gap_texts))
        texts = pc.if_else(is_gap, None, texts)
        if pc.any(pc.ends_with(texts, ".0")).as_py():  # 7.0 is 7, and 999.0 may be the gap 999
            texts = pc.replace_substring_regex(texts, r"^(-?\d+)\.0$", r"\1")
            texts = pc.if_else(pc.is_in(texts, pa.array([*gaps])), None, texts)
        if pc.all(pc.ascii_is_decimal(texts)).as_py():  # as in R, 007 is 7 among numbers
            texts = pc.ascii_ltrim(texts, "0")
        texts = texts.combine_chunks() if isinstance(texts, pa.ChunkedArray) else texts
        return as_numpy(pc.dictionary_encode(texts).indices.fill_null(-1)).astype(np.int64)

    def texts(self, place: int) -> list[str]:
        """Return the cells as they are written, so that 007 stays 007."""
        self._check_formulas(place)
        return [_as_written(cell) for cell in self._grid.columns[place].to_pylist()]

    def patients(self, place: int) -> Array | None:
        """Return `groups` of a column if it seems to identify patients."""
        grid = self._grid
        # The number of distinct values with which a column of this name is an id; None if the name suggests none.
        fewest = _fewest_patients(grid.name(place)) or _fewest_patients(grid.facts_of(place).former_name)
        if fewest is None or grid.facts_of(place).has_uncalculated:
            return None
        codes = self.groups(place)
        different = codes.max() + 1
        first_texts, _ = distinct(grid.columns[place][:MAX_LEVELS])
        sample = first_texts.to_pylist()
        # A few words that repeat, such as the subjects of a school, are a category.
        most_have_digits = 2 * sum(any(map(str.isdigit, text)) for text in sample) > len(sample)
        rarely_repeat = 10 * different > grid.rows
        look_like_ids = most_have_digits or rarely_repeat
        return codes if different >= fewest and look_like_ids else None

    def days(self, place: int) -> Array | None:
        """Return dates as days since 1970, or ``None`` for months or times of the day; raise `DataError`."""
        grid = self._grid
        cells = grid.columns[place]
        if self._declared_gaps and is_text(cells):  # a code such as 1900-01-01 would pass for a date
            is_gap = pc.is_in(pc.utf8_lower(cells), pa.array([*self._declared_gaps]))
            grid = grid.changed(place, pc.if_else(is_gap, "", cells))
        return read_days(grid, place, self._numerals.is_gap, self._notes)

    def _read_codes(self, place: int, kind: Kind | None) -> Column:
        """Read texts such as 250.1 and 250.10 as different words."""
        problem = "is read as codes in quotes, so that 1.1 and 1.10 differ"
        self._notes.append(f"column {self._grid.name(place)!r} {problem} (data.parameters.numeric)")
        cells = quoted_codes(self._grid.columns[place], kept=self._declared_gaps or ())
        grid = self._grid.changed(place, cells, rule=ColumnRule(), is_declared_text=False, is_labelled=True)
        return Columns(grid, self._settings, self._notes, self._remedy).read(place, kind)

    def _check_formulas(self, place: int) -> None:
        """Raise `DataError` if a cell is a workbook's formula without a result."""
        cells = self._grid.columns[place]
        may_have = self._grid.facts_of(place).has_uncalculated and is_text(cells)
        if may_have and (row := pc.index(cells, _UNCALCULATED).as_py()) >= 0:
            remedy = "let a spreadsheet program calculate and save the workbook, or leave the column out"
            raise self._grid.refusal(row, place, f"is a formula without a saved result; {remedy}")

    def _no_number(self, row: int, place: int) -> DataError:
        """Return the error for a word among numbers, with the rule of ``recode`` that would read it."""
        grid = self._grid
        cell = str(self._grid.columns[place][row].as_py()).strip()[:40]
        if re.match(r"[<≤]=? *[-+.,]*\d", cell):
            rule = f"{grid.advice(place, 'below: Half')} for half the limit (or Limit, Sqrt2, Zero, Missing)"
        elif re.match(r"[>≥]=? *[-+.,]*\d", cell):
            rule = f"{grid.advice(place, 'above: Limit')} for the limit (or Missing)"
        else:
            rule = (
                f"{grid.advice(place, f'values: {{{cell!r}: NUMBER}}')}, or {{missing: [{cell!r}]}} for a missing value"
            )
        may_be_subheader = row == 0 and grid.header
        if may_be_subheader:
            rule += ", or subheader: 1 if the row is no example"
        remedy = self._remedy or f"{rule}; or list it in missingValues, or the column in categorical or ignore"
        texts, _ = distinct(grid.columns[place])
        words = {text.strip().lower() for text in texts[:MAX_LEVELS].to_pylist()}
        others_are_answers = any(word.isalpha() and value_key(word) in (YES, NO) for word in words)
        problem = "is not a number"
        if others_are_answers and value_key(cell) not in (YES, NO):
            problem += ", nor yes or no"
        return grid.refusal(row, place, f"{problem}; {remedy}")

    def _read_words(self, place: int, column: Column, kind: Kind | None) -> Column:
        """Fill an empty ``column`` from cells that are not all numbers. Without a ``kind``, it is guessed."""
        texts, codes = distinct(self._grid.columns[place])
        spellings = [spelling(text) for text in texts[:_MAX_SPELLINGS].to_pylist()]
        keys = self._keys(place, spellings, codes, kind)
        if not (levels := set(keys) - {""}):
            return column
        unexamined = len(texts) - len(keys)
        if levels <= {NO, YES} and kind is not Kind.CATEGORY and not unexamined:
            values = np.array([float(key or "nan") for key in keys])[codes]
            return replace(column, kind=Kind.NUMBER, values=values, is_worded=True)
        if kind is not Kind.CATEGORY:
            counts = np.bincount(codes)
            counts[[position for position, key in enumerate(keys) if not key]] = 0
            sample = [text for text, key in zip(spellings, keys, strict=True) if key][:MAX_LEVELS]
            filled = patients_by_code(codes, self._grid.patients)[counts > 0].sum()
            different = len(levels) + unexamined
            kind = kind or kind_by_form(column.name, sample, different, int(filled))
            may_be_numbers = kind is None and not self._grid.facts_of(place).is_labelled
            if kind is Kind.NUMBER or (may_be_numbers and _are_measurements(texts, counts, sample)):
                raise self._no_number(self._first_word(texts, codes), place)
            kind = kind or kind_by_variety(sample, different, int(filled))
        if kind is not Kind.CATEGORY:
            return replace(column, kind=kind)
        if len(levels) > MAX_LEVELS or unexamined:
            raise DataError(
                f"column {column.name} has {len(levels) + unexamined:,} different values, the limit for a category is "
                f"{MAX_LEVELS:,}; group them, or list the column in data.parameters.ignore"
            )
        _refuse_alleles(column.name, spellings, keys)
        positions = {key: position for position, key in enumerate(in_order(levels))}
        # Each level gets its most frequent spelling, since a rare one would point to its rows.
        rarest_first = sorted(zip(np.bincount(codes).tolist(), spellings, keys, strict=True))
        usual = {key: text for _, text, key in rarest_first}
        values = np.array([positions.get(key, -1) for key in keys], dtype=np.int64)[codes]
        names = tuple(usual[key] for key in positions)
        return replace(column, kind=kind, values=values, levels=tuple(positions), spellings=names)

    def _keys(self, place: int, spellings: Sequence[str], codes: Array, kind: Kind | None) -> list[str]:
        """Return the key of each text; an empty one for a gap."""
        keys = list(map(value_key, spellings))
        if kind is Kind.CATEGORY and any("," in key for key in keys):
            # With decimal commas, 1,5 needs the key of 1.5. A category that is not numbers keeps its keys.
            with suppress(DataError):
                if (values := self._numerals.read(place)) is not None:
                    _, first_rows = np.unique(codes, return_index=True)
                    numbers = values[first_rows[: len(keys)]].tolist()
                    pairs = zip(keys, numbers, strict=True)
                    keys = [key if np.isnan(number) else value_key(number) for key, number in pairs]
        # A number that `recode` has computed may equal a declared gap by chance.
        gaps = frozenset() if self._grid.facts_of(place).is_converted else self._declared_gaps
        if gaps is None:
            gaps = _usual_gaps_among(set(keys))
        if kind is Kind.NUMBER:
            gaps |= set(filter(self._numerals.is_gap, filter(None, keys)))
        if not gaps.isdisjoint(keys):
            self._numerals.note_gaps()
        levels = set(keys) - gaps - {""}
        meanings = short_answers(levels)
        are_all_answers = levels <= {"y", "n", YES, NO}
        if kind is Kind.NUMBER or (kind is None and are_all_answers):
            meanings = {key: key_among(key, (YES, NO)) for key in levels}
        return ["" if key in gaps else meanings.get(key, key) for key in keys]

    def _first_word(self, texts: Arrow, codes: Array) -> int:
        """Return the row that most likely keeps a column from being numbers."""
        # Texts that are nothing like a number come first, and then malformed ones, such as 1.2.3.
        suspects = (at for strictly in (False, True) for at in np.flatnonzero(~are_numerals(texts, strictly=strictly)))
        words = (at for at in suspects if not self._numerals.is_gap(texts[at].as_py()))
        first = next(words, 0)
        if value_key(texts[first].as_py()) in (YES, NO):  # among yes and no, a third word is the stray one
            first = next((at for at in words if value_key(texts[at].as_py()) not in (YES, NO)), first)
        return int((codes == first).argmax())


def _usual_gaps_among(keys: set[str]) -> frozenset[str]:
    """Return the usual spellings of a gap, without those that are values in a column with these keys."""
    has_plus_grades = "+" in keys or "++" in keys
    gaps = GAPS - {"-", "--"} if has_plus_grades else GAPS
    # Stata's gaps .a to .z are values if the column has nothing else, or has others like them, such as .csv.
    others = keys - gaps - TAGGED_GAPS - {""}
    if others and not any(key.startswith(".") for key in others):
        gaps |= TAGGED_GAPS
    return gaps


def _as_written(cell: object) -> str:
    if cell is None:
        return ""
    if isinstance(cell, float) and cell.is_integer():
        return f"{cell:.0f}"
    return str(cell)


def _ascending_groups(cells: Arrow) -> Array | None:
    """Return the groups of whole numbers that ascend, as most identifiers do, without hashing them."""
    if cells.null_count:
        return None
    if is_text(cells) and not pc.all(pc.ascii_is_decimal(cells)).as_py():
        return None
    with suppress(pa.ArrowInvalid):
        numbers = as_numpy(cells.cast(pa.int64()))
        if (numbers[1:] >= numbers[:-1]).all():
            return np.append(0, np.cumsum(numbers[1:] != numbers[:-1]))
    return None


def _refuse_alleles(name: str, spellings: Sequence[str], keys: Sequence[str]) -> None:
    """Refuse genotypes such as AA, Aa and aa, which would share one key.

    Two spellings beside other values are accepted, since they may be the stage II and ii.
    """
    pairs = {text: key for text, key in zip(spellings, keys, strict=True) if _ALLELES.fullmatch(key)}
    most_spellings = max(Counter(pairs.values()).values(), default=0)
    has_one_level = len({*keys} - {""}) == 1
    if most_spellings > 2 or (most_spellings == 2 and has_one_level):
        raise DataError(
            f"column {name} seems to have genotypes that differ only in letter case, and would count as one value; "
            "give each a name in data.parameters.recode, as in values: {AA: common, Aa: mixed, aa: rare}"
        )


def _are_measurements(texts: Arrow, counts: Array, sample: Sequence[str]) -> bool:
    """Return whether most cells are numbers, or many different ones are, perhaps with a unit."""
    numerals = are_numerals(texts) & (counts > 0)
    most_cells_are_numbers = 2 * counts[numerals].sum() > counts.sum()
    most_texts_are_numbers = numerals.sum() > max(5, len(texts) / 2)
    if most_cells_are_numbers or most_texts_are_numbers:
        return True
    units = [match[1] for match in map(_WITH_UNIT.fullmatch, sample) if match]
    return len(units) > max(10, 0.8 * len(sample)) and len(set(units)) <= 2
