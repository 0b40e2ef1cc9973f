"""One view of a table or a JSONL file that lists images or holds texts.

The readers of both data sets use `Records` to find columns by their keys, and to read label, patient, user and split.
At a site with a policy, its `Offer` hides the columns that are withheld. Errors may reach the coordinator, so cells are
quoted only in the site's log.
"""

import logging
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from fedjob_client._datasets.hashing import keys_of
from fedjob_client._datasets.offer import Offer
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError, DataError, RefusedError, SettingsError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._storage.text import decode_text
from fedjob_protocol._tables.column_rule import Cell
from fedjob_protocol._tables.keys import GAPS, name_key, near_names, value_key
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.media.data_sets import ExampleParameters
from fedjob_workloads._tables.media.json_lines import JsonLines, json_lines, unpacked_start
from fedjob_workloads._tables.media.label_warnings import Fault
from fedjob_workloads._tables.reading.codes import two_spellings
from fedjob_workloads._tables.reading.formats import read_grid
from fedjob_workloads._tables.reading.grid import Arrow, Grid, distinct, is_text
from fedjob_workloads._tables.reading.limits import MAX_CELL_BYTES
from fedjob_workloads._tables.reading.objects import text_of
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.reader import interpreted
from fedjob_workloads._tables.reading.recoding import recoded
from fedjob_workloads._tables.reading.split_column import GivenSplit, given_split
from fedjob_workloads._tables.reading.table import Column, Table
from fedjob_workloads._tables.reading.user_ids import user_keys

LABEL_NAMES: Final = ("label", "labels", "class", "class_name", "category", "target", "diagnosis")
_MAY_QUOTE: Final = re.compile(r"""(?<![a-z])['"]|cannot be read|Error|is a folder, in which""")
"""Finds messages that may contain a cell: those with quotation marks, or with the text of another error."""
_SEVERAL: Final = "[]"
"""Stands in for a list or an object of JSONL, so that `_LIST` finds it."""
_LIST: Final = r'^(\[(\]|".*"\]|\d+(, \d+)*\])|\{".*\})$'
"""A list or an object as JSON."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Cells:
    """The rows of some columns in memory."""

    columns: Mapping[str, Arrow]

    def __call__(self, row: int) -> dict[str, object]:
        return {key: cells[row].as_py() for key, cells in self.columns.items()}

    def __iter__(self) -> Iterator[dict[str, object]]:
        return map(self, range(min(map(len, self.columns.values()))))


def _delimiter_of_names(source: Path | bytes, names: frozenset[str]) -> str | None:
    """Return the delimiter if the first line has one of the names. Prose below it would mislead a guess."""
    lines = decode_text(unpacked_start(source), is_strict=False).splitlines()
    first_line = lines[0] if lines else ""
    is_binary = not first_line.replace("\t", "").isprintable()
    if is_binary:
        return None

    def reveals_a_name(delimiter: str) -> bool:
        return any(name_key(cell.strip('" ')) in names for cell in first_line.split(delimiter))

    return max(filter(reveals_a_name, ",\t;|"), key=first_line.count, default=None)


class Records:
    """A file's rows by the keys of their columns.

    Args:
        source: The file, or its content.
        settings: How it is read.
        offer: A member's terms.
        names: The columns that may be used; they help to find the header.
        nested: Keys of further columns whose lists are read.

    Raises:
        ClientError: It cannot be read.
    """

    def __init__(
        self,
        source: Path | bytes,
        settings: ExampleParameters,
        offer: Offer | None,
        names: Sequence[Cell | None],
        nested: Iterable[str] = (),
    ) -> None:
        self.name = str(source) if isinstance(source, Path) else "the file"
        self._offer = offer
        self._expected = frozenset(name_key(name) for name in names if name is not None)
        self._ignored = frozenset(map(name_key, settings.ignore))
        # The reader must not guess rows to skip: a text that begins with "Total" is no row of totals.
        self._settings = settings.model_copy(
            update={"subheader": settings.subheader or 0, "footer": settings.footer or 0}
        )
        self._notes: list[str] = []
        self._sources = {
            name_key(name): name_key(rule.source) for name, rule in settings.recode.items() if rule.source is not None
        }
        """For each column that ``recode`` renames: its key in the file, by its new key."""
        self._lines: JsonLines | None = None
        with self._errors_without_cells():
            self._grid = self._read(source, nested)
        renamed = {source: key for key, source in self._sources.items()}
        self._all_keys = [renamed.get(key, "" if key in self._sources else key) for key in self._grid.all_keys()]
        """The key of each column after renaming; empty for one whose name a renamed column has taken."""
        self.keys = [key for key in self._all_keys if key not in self._ignored and (not offer or offer.shows(key))]
        """The keys of the columns that the job may use."""
        self._check_ignored()

    def _check_ignored(self) -> None:
        """Refuse a misspelt name in ``ignore``. Without a similar column, it may be meant for another client's file."""
        for key in sorted(self._ignored.difference(self._all_keys, self._sources.values())):
            if self.has_names and (near := near_names(key, set(self.keys) - self._expected)):
                problem = f"data.parameters.ignore lists {key!r}, which the file lacks; did you mean {near[0]!r}?"
                raise ColumnError(f"{self.name}: {problem}", "ignore lists a column that its file lacks; correct it")

    def _read(self, source: Path | bytes, nested: Iterable[str]) -> Grid:
        if (lines := json_lines(source, self._settings.encoding)) is not None:
            self._lines = lines
            return lines.scan()
        names = frozenset(key for key in self._expected if not key.isdecimal())
        wanted = Wanted(expected=names, only=self._expected, nested=self._expected | {*self._sources.values(), *nested})
        form = self._settings
        if form.header is None and form.columns is None and (delimiter := _delimiter_of_names(source, names)):
            form = form.model_copy(update={"header": 1, "delimiter": form.delimiter or delimiter})
        return read_grid(source, form, wanted.within(self._offer), self._notes)

    @property
    def rows(self) -> int:
        """The number of rows."""
        return self._grid.rows

    def line_of(self, row: int) -> int:
        """Return the line of a row in the file."""
        return self._grid.line_of(row)

    def key(self, name: Cell, role: str) -> str:
        """Return the key of a column; raise `ColumnError` if the file lacks it, or withholds it."""
        # A site may withhold its patients from jobs, and still keep their examples together.
        is_chosen_by_job = self._offer is not None and role in self._offer.chosen
        may_be_withheld = role in ("group", "user", "split") and not is_chosen_by_job
        known = self._all_keys if may_be_withheld else self.keys
        key = name_key(name)
        if key not in known:
            near = near_names(key, self.keys) if self.has_names else []
            remedy = f"if you mean {near[0]!r}, correct" if near else "correct"
            raise self.lacks(f"{key!r} for the {role}", f"{remedy} data.parameters.{role}")
        if known.count(key) > 1:
            raise DataError(f"{self.name}: has two columns {key!r}; rename one")
        return key

    @property
    def has_names(self) -> bool:
        """False if the names may be the cells of the first example."""
        are_from_a_line = bool(self._grid.header) and not self._settings.columns
        has_expected_name = not self._expected.isdisjoint(self._all_keys)
        return has_expected_name or not are_from_a_line

    @property
    def may_tell_names(self) -> bool:
        """False if names have to stay in the log. A member shows jobs only the columns that its policy names."""
        return self._offer is None and self.has_names

    def lacks(self, what: str, remedy: str) -> ColumnError:
        """Return the error for a missing column."""
        available = f"it has {shortened([key[:40] for key in self.keys], 20)}"
        if not self.has_names:
            _log.warning("%s: %s", self.name, available)
            available = "the site's log lists those that it has"
        return ColumnError(
            f"{self.name}: has no column {what}; {available}; {remedy}", f"its file has no column {what}"
        )

    def cells(self, keys: Sequence[str]) -> "_Cells | JsonLines":
        """Return a function from a row to its values in some columns. Only a table has them in memory."""
        if self._lines is not None:
            return self._lines.of({key: self._sources.get(key, key) for key in keys})
        return _Cells({key: self._grid.columns[self._all_keys.index(key)] for key in keys})

    def texts(self, key: str, most: int | None = None) -> list[str]:
        """Return the first cells of a column, or all."""
        if self._lines is None:
            return list(map(text_of, self._grid.columns[self._all_keys.index(key)][:most].to_pylist()))
        return [text_of(row[key]) for row in islice(self.cells([key]), most)]

    def labelled(self, label: str | None, notes: Sequence[str]) -> tuple[Table, Column | None]:
        """Return the table without its content, and the label as a table would have it."""
        only = frozenset([] if label is None else [label])
        wanted = Wanted(only=only, categorical=only, ignored=self._ignored, allows_idle_rules=label is None)
        grid = self._grid_with(label)
        with self._errors_without_cells():
            table = interpreted(self.name, grid, self._settings, wanted.within(self._offer), [*self._notes, *notes])
        if label is None:
            return table, None
        column = table.columns[label]
        if column.kind is not Kind.CATEGORY:
            raise ColumnError(f"{self.name}: column {label!r} is empty; name another label", "its label is empty")
        spellings, spelling_of_row = distinct(grid.columns[self._all_keys.index(label)])
        rules = [rule for name, rule in self._settings.recode.items() if name_key(name) == label]
        pair = two_spellings(spellings)
        if pair and not any(rule.verbatim or not set(pair).isdisjoint(rule.values) for rule in rules):
            problem = "labels that are equal as numbers, such as 1.5 and 1.50, would be one class"
            remedy = "if they differ, set verbatim: true for the column in recode, and otherwise spell them alike"
            table = replace(table, warnings=(*table.warnings, Fault(f"{problem}; {remedy}")))
        has_label = column.values >= 0
        if len(np.unique(spelling_of_row[has_label])) > len(column.levels):
            note = "labels that are spelt differently, such as Cat and cat, count as one class (data.parameters.recode)"
            table = replace(table, notes=(*table.notes, note))
        return table, column

    def groups(self, key: str) -> Array:
        """Return a hash of each row's patient; raise `ColumnError` if one has none."""
        cells = self._recoded_texts(key)
        patients = list(map(value_key, cells))
        missing_values = self._settings.missing_values
        missing_keys = {"", *(GAPS if missing_values is None else map(value_key, missing_values))}
        for row, patient in enumerate(patients):
            if patient in missing_keys:
                problem = f"no patient in column {key!r}, so it cannot be kept with the others; fill it in"
                raise ColumnError(f"{self.name}: line {self.line_of(row)} has {problem}", f"an example has {problem}")
        return keys_of(patients)

    def split_key(self, *, is_optional: bool) -> str | None:
        """Return the key of the column that ``split`` names; raise `ColumnError` if the file has to have it."""
        name = self._settings.split
        if name is None or (is_optional and name_key(name) not in self._all_keys):
            return None
        return self.key(name, "split")

    def split(self, key: str | None, others: Iterable[str | None]) -> GivenSplit | None:
        """Return the split in a column that is none of the ``others``; raise `ClientError`."""
        if key is None:
            return None
        if key in others:
            raise SettingsError("data.parameters.split: its column has another role too; name another")
        return given_split(key, self._recoded_texts(key), self.name, self.line_of)

    def _recoded_texts(self, key: str) -> list[str]:
        cells = self._recoded_grid(key).columns[self._all_keys.index(key)]
        return list(cells.cast(pa.string()).fill_null("").to_pylist())

    def _recoded_grid(self, key: str) -> Grid:
        grid = self._grid_with(key)
        with self._errors_without_cells():
            return recoded(grid, self._settings, Wanted(only=frozenset([key]), allows_idle_rules=True), notes=[])

    def users(self, name: Cell | None, others: Iterable[str | None]) -> Array | None:
        """Return a hash of each row's user, from a column that is none of the ``others``; raise `ClientError`."""
        if name is None:
            return None
        if (key := self.key(name, "user")) in others:
            raise SettingsError(f"data.parameters.user: column {key!r} has another role too; name another")
        grid = self._recoded_grid(key)
        with self._errors_without_cells():
            return user_keys(grid, self._all_keys.index(key), self._settings)

    def _grid_with(self, key: str | None) -> Grid:
        """Return the grid with a column's cells, which that of JSONL lacks; raise `ColumnError` if one is a list."""
        if key is None:
            return self._grid
        place = self._all_keys.index(key)
        cells = self._grid.columns[place]
        if self._lines is not None:
            values = (row[key] for row in self.cells([key]))
            texts = (_SEVERAL if isinstance(value, list | dict) else text_of(value) for value in values)
            cells = pa.array(texts, pa.string())
        if is_text(cells):
            is_list = pc.match_substring_regex(cells, _LIST)
            row = pc.index(is_list, True).as_py()  # -1 if there is none
            if row >= 0:
                problem = f"several values in column {key!r}; expected one"
                raise ColumnError(f"{self.name}: line {self.line_of(row)} has {problem}", f"an example has {problem}")
        return self._grid.changed(place, cells)

    @contextmanager
    def _errors_without_cells(self) -> Iterator[None]:
        """Log an error that may quote a cell, and raise one without it instead."""
        try:
            yield
        except RefusedError:
            raise
        except DataError as error:
            message = str(error)
            if _MAY_QUOTE.search(message):
                _log.warning("%s: %s", self.name, message)
                line_match = re.match(r"line \d+", message)
                line = f"{line_match[0]} " if line_match else ""
                message = f"{line}cannot be read as a table or as JSONL; the site's log has the cause"
                if f"has more than {MAX_CELL_BYTES:,} bytes; shorten" in str(error):
                    message = f"{line}has a cell of more than {MAX_CELL_BYTES:,} bytes; shorten it, or use JSONL"
            raise DataError(f"{self.name}: {message}") from None
