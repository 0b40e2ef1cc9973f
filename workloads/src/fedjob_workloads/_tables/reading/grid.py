"""`Grid`: the cells of a file below its header, before they are interpreted as numbers or categories.

The reader of every format returns a grid, so all later steps are the same for CSV, workbooks and the rest. Columns are
arrays of pyarrow, addressed by their place. A grid is immutable; `Grid.changed` returns a new one.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, TypeAlias

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._tables.column_rule import ColumnRule
from fedjob_protocol._tables.keys import name_key, spelling
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.reading.limits import MAX_CELL_BYTES, MAX_ROWS, check_limit
from fedjob_workloads._tables.reading.options import FileFormat

Arrow: TypeAlias = Any
"""An array of pyarrow, which ships no types."""
_UNCALCULATED: Final = "#uncalculated"
"""Stands for a formula whose result the workbook lacks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Facts:
    """A column's metadata, from the file and from ``recode``."""

    title: str = ""
    """The variable label or the unit."""
    notes: tuple[str, ...] = ()
    """Remarks for the user, each to follow the column's name. They are shown only if the column is read."""
    labels: Mapping[str, str] = field(default_factory=dict)
    """Value labels by the key of their code."""
    is_labelled: bool = False
    """True once the cells are these labels."""
    rule: ColumnRule = field(default_factory=ColumnRule)
    rule_name: str = ""
    """The name under which ``data.parameters.recode`` lists the rule."""
    former_name: str = ""
    """The name in the file, if the rule has renamed the column."""
    kind: Kind | None = None
    """Set if it has dates, identifiers or free text, whatever it looks like after its rule."""
    has_uncalculated: bool = False
    """True if some cells are `_UNCALCULATED`."""
    is_converted: bool = False
    """True if its numbers are computed, so that none is a code for a missing value, such as 999."""
    is_declared_text: bool = False
    """True if a database has given it as texts, which may be codes although they look like numbers."""


_NO_FACTS: Final = _Facts()
_DECLARED_TEXTS: Final = _Facts(is_declared_text=True)
_DURATIONS: Final = _Facts(title="days", notes=("has durations, which are read in days",))


@dataclass(frozen=True, slots=True, kw_only=True)
class Grid:
    """Columns of equal length."""

    names: Sequence[str] | None
    columns: Sequence[Arrow]
    """Texts without nulls, or numbers."""
    header: int | None
    """Line of the names; 0 in a format without lines, ``None`` if the file has no names."""
    line_of: Callable[[int], int]
    """Returns the line of a row in the file."""
    suggests_commas: bool = False
    """True if the file looks as if it was saved where decimal commas are usual."""
    facts: Mapping[int, _Facts] = field(default_factory=dict)
    patients: Array | None = None
    """A hash of each row's patient, if some have several rows. A value then counts once for each patient."""

    @property
    def rows(self) -> int:
        """The number of rows."""
        return len(self.columns[0])

    def name(self, place: int) -> str:
        """Return the name of a column, or else its number."""
        if self.names is None:
            return str(place)
        return spelling(self.names[place]) or f"Unnamed: {place}"

    def key(self, place: int) -> str:
        """Return the key of a column."""
        return name_key(self.name(place))

    def all_keys(self) -> tuple[str, ...]:
        """Return the keys of all columns."""
        return tuple(map(self.key, range(len(self.columns))))

    def facts_of(self, place: int) -> _Facts:
        """Return what is known about a column besides its cells."""
        return self.facts.get(place, _NO_FACTS)

    def changed(self, place: int, cells: Arrow = None, **facts: Any) -> "Grid":
        """Return the grid with other cells or facts in one column."""
        columns = self.columns if cells is None else [*self.columns[:place], cells, *self.columns[place + 1 :]]
        new_facts = replace(self.facts_of(place), **facts)
        return replace(self, columns=columns, facts={**self.facts, place: new_facts})

    def advice(self, place: int, rule: str) -> str:
        """Return the advice to give a column a rule."""
        name = self.facts_of(place).rule_name or self.name(place)
        needs_quotes = not name.isidentifier() or len(name) <= 2  # YAML has other meanings for y and no
        if needs_quotes:
            name = repr(name)
        return f"set data.parameters.recode: {{{name}: {{{rule}}}}}"

    def refusal(self, row: int, place: int, problem: str) -> DataError:
        """Return an error about one cell."""
        cell = self.columns[place][row].as_py()
        text = "" if cell is None else str(cell).strip()[:40]
        return DataError(f"line {self.line_of(row)}: {text!r} in column {self.name(place)} {problem}")


def is_text(cells: Arrow) -> bool:
    """Return whether an array has texts."""
    return bool(pa.types.is_string(cells.type))


def as_numpy(cells: Arrow) -> Array:
    """Return an array for NumPy, with NaN for nulls."""
    return np.asarray(cells.to_numpy(zero_copy_only=False))


def distinct(cells: Arrow) -> tuple[Arrow, Array]:
    """Return the different texts of a column, and the position of each row among them."""
    encoded = pc.dictionary_encode(cells if is_text(cells) else cells.cast(pa.string()).fill_null(""))
    if isinstance(encoded, pa.ChunkedArray):
        encoded = encoded.combine_chunks()
    return encoded.dictionary, as_numpy(encoded.indices)


def are_filled(cells: Arrow) -> Array:
    """Return for each cell whether it has more than blanks."""
    if is_text(cells):
        return as_numpy(pc.binary_length(pc.utf8_trim_whitespace(cells))) > 0
    return ~np.isnan(as_numpy(cells))


def tidied(grid: Grid, settings: FileFormat, notes: list[str]) -> Grid:
    """Drop empty columns, and apply ``data.parameters.columns``; raise `DataError` for faulty cells."""
    check_limit(grid.rows, MAX_ROWS, "rows", "divide it")
    names = grid.names
    declared = settings.columns
    used = [place for place, cells in enumerate(grid.columns) if (names and names[place].strip()) or _has_values(cells)]
    if names is None:
        # Columns go by position here, so empty ones are dropped only at the sides, and not if they are declared.
        declared_count = len(declared or ())
        end = max(used[-1] + 1, min(declared_count, len(grid.columns)))
        start = 0 if end == declared_count else used[0]
        used = list(range(start, end))
    grid = replace(grid, names=names and [names[at] for at in used], columns=[grid.columns[at] for at in used])
    facts = {place: grid.facts[old_place] for place, old_place in enumerate(used) if old_place in grid.facts}
    grid = replace(grid, facts=facts)
    has_guessed_header = names is not None and settings.header is None
    if declared is not None and has_guessed_header:
        notes.append("the file has a header, which is used instead of data.parameters.columns (data.parameters.header)")
    elif declared is not None:
        if len(declared) != len(used):
            raise DataError(
                f"has {len(used)} columns, but data.parameters.columns names {len(declared)}; name them all"
            )
        # YAML reads a name such as `no` as a boolean.
        grid = replace(grid, names=[name_key(name) if isinstance(name, bool) else str(name) for name in declared])
    _check_cells(grid)
    return grid


def _has_values(cells: Arrow) -> bool:
    return bool(are_filled(cells[:1]).any() or are_filled(cells).any())  # the first cell usually saves a full pass


def without_empty_rows(grid: Grid) -> Grid:
    """Drop the rows that have only blanks; raise `DataError` if none is left."""
    filled = np.zeros(grid.rows, dtype=bool)
    for cells in grid.columns:
        filled |= are_filled(cells)
        if filled.all():
            return grid
    if not filled.any():
        raise DataError("has no example: all cells are empty")
    rows = np.flatnonzero(filled)
    mask = pa.array(filled)
    columns = [cells.filter(mask) for cells in grid.columns]
    line_of = grid.line_of  # a lambda that referred to `grid` would keep all its cells in memory
    return replace(grid, columns=columns, line_of=lambda row: line_of(int(rows[row])))


def _check_cells(grid: Grid) -> None:
    """Refuse a huge cell, and stray numbers in a last column without a name, which show that a row is shifted."""
    for place, cells in enumerate(grid.columns):
        if is_text(cells) and pc.max(lengths := pc.binary_length(cells)).as_py() > MAX_CELL_BYTES:
            row = int(as_numpy(lengths).argmax())
            raise grid.refusal(row, place, f"has more than {MAX_CELL_BYTES:,} bytes; shorten it, or close its quote")
    if grid.names and not grid.names[-1].strip():
        last_column = grid.columns[-1].cast(pa.string()).fill_null("")
        is_number = as_numpy(pc.match_substring_regex(last_column, r"^[-+.,\d\s]+$"))
        if is_number.any() and not is_number.all():
            problem = "is beyond the header: the row has a cell too many; correct the row, or name the column"
            raise grid.refusal(int(is_number.argmax()), len(grid.columns) - 1, problem)
