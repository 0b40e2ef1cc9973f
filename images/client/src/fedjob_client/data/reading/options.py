"""Settings of the reader."""

from dataclasses import dataclass
from typing import Annotated, Literal, TypeAlias

from pydantic import Field

from fedjob_protocol.wire import Message

Cell: TypeAlias = bool | int | float | Annotated[str, Field(max_length=253)]
"""A name or value as YAML reads it: ``no`` without quotes is a boolean."""
Cells: TypeAlias = Annotated[tuple[Cell, ...], Field(max_length=10_000)]


class FileFormat(Message):
    """Overrides of the reader's guesses."""

    columns: Cells | None = None
    """Names of all columns, for files without a header."""
    header: Annotated[int, Field(ge=0, le=1000)] | None = None
    """Line with the names of the columns, from 1; 0 if there is none."""
    delimiter: Annotated[str, Field(min_length=1, max_length=1)] | None = None
    decimal: Literal[".", ","] | None = None
    encoding: Annotated[str, Field(max_length=40)] | None = None
    sheet: Annotated[str, Field(max_length=253, coerce_numbers_to_str=True)] | None = None
    missing_values: Cells | None = None
    """All cells that mean a gap, besides empty ones. Default: the usual spellings."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Wanted:
    """Hints about columns, by key. Keys that the file lacks have no effect."""

    expected: frozenset[str] = frozenset()
    """Names that help to find the header."""
    ignored: frozenset[str] = frozenset()
    only: frozenset[str] | None = None
    """If set, all other columns are ignored."""
    categorical: frozenset[str] = frozenset()
    numeric: frozenset[str] = frozenset()
    dates: frozenset[str] = frozenset()
    """Columns whose days are needed, if they have dates."""
    groups: frozenset[str] = frozenset()
    """Columns of any kind of which only equal cells matter. They need not be in `only`, but must not be ignored."""
    released: frozenset[str | int] | None = None
    """If set, only columns with these keys or positions may be used although they seem to identify rows."""
    trusts_names: bool = True
    """False if `FileFormat.columns` is not from the file's owner. It then decides neither header nor kinds."""
    allows_short_rows: bool = False
    """True if rows of a text file may end early, because the caller refuses empty cells in the columns that it uses."""

    def includes(self, key: str) -> bool:
        """Return whether a column is read."""
        return key not in self.ignored and (self.only is None or key in self.only)
