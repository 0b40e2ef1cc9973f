"""The two kinds of settings that the table reader takes.

`FileFormat` comes from the user's ``data.parameters``, and overrides guesses such as the delimiter. `Wanted` comes from
the calling code: it says which columns to read and how, and carries the restrictions of a site's policy. It names
columns by their keys.

Three fields of `Wanted` sound alike. ``group`` is the manifest's parameter of that name: the column of the patient,
whose rows are held out together. ``user`` is the column by which the partition ByUser deals rows to clients. ``groups``
is a way of reading: any columns of which only equality matters, such as ``ward`` in a formula's ``cluster(ward)``.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from string import ascii_lowercase
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal

from pydantic import Field
from pydantic.alias_generators import to_snake

from fedjob_protocol._tables.column_rule import Cell, Cells, ColumnRule, Spelt
from fedjob_protocol._tables.column_terms import ColumnTerms
from fedjob_protocol._tables.keys import GAPS, name_key, value_key
from fedjob_protocol.wire import Message

if TYPE_CHECKING:
    from fedjob_client._datasets.offer import Offer

TAGGED_GAPS: Final = frozenset(f".{letter}" for letter in f"{ascii_lowercase}_")
"""The missing values ``.a`` to ``.z`` and ``._`` of Stata and SAS."""
GAPS_AMONG_NUMBERS: Final = frozenset({"none", "unknown", "unk", "nd", "n.d.", "not available"}) | TAGGED_GAPS
"""Spellings besides the usual `GAPS` that mean a missing value only among numbers. In a category they are answers."""


class BasicFormat(Message):
    """The overrides of the reader's guesses that the data set ``csv`` has too."""

    header: Annotated[int, Field(ge=0, le=1000)] | None = None
    """The line with the column names, counted from 1, or 0 if there is none. By default, it is the line with words
    above numbers, or with names that the job uses; up to 49 shorter lines above it are skipped."""
    delimiter: Annotated[str, Field(min_length=1, max_length=1)] | None = None
    """By default, the comma, semicolon, tab or vertical bar that gives the most regular rows."""
    decimal: Literal[".", ","] | None = None
    """The decimal mark. By default, each column shows its own, or follows the others."""
    encoding: Annotated[str, Field(max_length=40)] | None = None
    """The encoding of a text file that is not in UTF-8 and has no byte order mark, such as ``cp1252`` or ``cp1250``."""
    sheet: Annotated[str, Field(max_length=253, coerce_numbers_to_str=True)] | None = None
    """The sheet of a workbook. By default, it is the only visible one with content."""
    one_row_per_patient: Annotated[bool, Field(strict=True)] = False
    """States that no patient has several rows, although some column repeats like an id."""


class FileFormat(BasicFormat):
    """All overrides of the reader's guesses."""

    columns: Cells | None = None
    """Names of all columns, for a file without a header. Together with ``header``, they replace the file's names."""
    subheader: Annotated[int, Field(ge=0, le=1000)] | None = None
    """Number of non-empty rows to skip below the header, such as units."""
    footer: Annotated[int, Field(ge=0, le=1000)] | None = None
    """Number of non-empty rows to skip at the end, such as totals."""
    missing_values: Cells | None = None
    """All cells that mean a missing value, besides empty ones. The default has ``NA``, ``?``, ``.`` and the like."""
    recode: dict[Spelt, ColumnRule] = Field(default={}, max_length=2000)
    """A rule for reading each column, by the name that the job uses."""

    def rule_of(self, key: str) -> ColumnRule:
        """Return the rule for the column with a key."""
        return next((rule for name, rule in self.recode.items() if name_key(name) == key), ColumnRule())

    def valid_keys(self, key: str) -> frozenset[str]:
        """Return the keys of the values that are declared true in a column."""
        return frozenset(map(value_key, self.rule_of(key).valid))


def missing_ids(form: FileFormat) -> frozenset[str]:
    """Return the keys of the cells that stand for a missing value in a column of ids."""
    declared = form.missing_values
    return frozenset(["", *(GAPS | TAGGED_GAPS if declared is None else map(value_key, declared))])


def format_among(parameters: Mapping[str, Any]) -> FileFormat:
    """Return those of a data set's parameters that say how its file is read."""
    return FileFormat(
        **{name: value for name, value in parameters.items() if to_snake(name) in FileFormat.model_fields}
    )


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
    """Columns that are read only to tell which rows have equal cells, such as clusters. They may be of any kind, and
    need not be in `only`, but must not be ignored. Not to be confused with `group`."""
    user: str | None = None
    """The column with the ids for the partition ByUser. It is among `groups`, and is read only as `Table.users`."""
    nested: frozenset[str] = frozenset()
    """Columns whose lists and objects are read as JSON."""
    released: frozenset[str | int] | None = None
    """If set, only columns with these keys or positions may be used although they seem to identify rows."""
    allows_short_rows: bool = False
    """True if rows of a text file may end early, because the caller refuses empty cells in the columns that it uses."""
    allows_idle_rules: bool = False
    """True if `FileFormat.recode` was written for another file, which may have further columns."""
    verbatim: str | None = None
    """One of `groups` whose cells are needed as texts, as `Table.verbatim`."""
    cell_remedy: str = ""
    """The advice for a word among numbers, for a reader who cannot change the settings."""
    offered: Mapping[str, ColumnTerms] | None = None
    """The columns that a site's policy offers. If set, the file has to fit their stated kinds and categories, and no
    note or list of names tells of its other columns."""
    group: str | None = None
    """The column of the patient. It is read as `Table.patients`, even if it is ignored or not offered."""
    split: str | None = None
    """The column with train or test. It is read only as `Table.split`, even if it is ignored or not offered."""
    refuses_lookalikes: bool = False
    """True if a category must not have a stray spelling of a level, or two spellings of a number."""
    last_epoch: int | None = None
    """For a project's cohort: if set, the rows that later refreshes have added do not exist."""

    def with_roles(self, group: Cell | None, split: Cell | None = None) -> "Wanted":
        """Return hints that also read the columns of the patient and of a given split, where these are named."""
        group_key = None if group is None else name_key(group)
        split_key = None if split is None else name_key(split)
        names = {key for key in (group_key, split_key) if key and not key.isdecimal()}  # a number is a position
        return replace(self, group=group_key, split=split_key, expected=self.expected | names)

    def with_user(self, key: str | None) -> "Wanted":
        """Return hints that also read the ids of users from a column, if one is named."""
        if key is None:
            return self
        expected = self.expected if key.isdecimal() else self.expected | {key}
        return replace(self, user=key, expected=expected, groups=self.groups | {key}, ignored=self.ignored - {key})

    def within(self, offer: "Offer | None") -> "Wanted":
        """Return hints by which a job at a site can neither make a row the header, nor use an identifier."""
        if offer is None:
            return self
        wanted = replace(
            self,
            expected=self.expected & offer.columns,  # only the site's names help to find the header
            released=offer.released,
            last_epoch=offer.last_epoch,
        )
        return wanted.within_terms(offer)

    def within_terms(self, offer: "Offer") -> "Wanted":
        """Return hints by which only the offered columns exist for the job."""
        if offer.offered is None:
            return self
        offered_keys = frozenset(offer.offered)
        header_names = {key for key in offered_keys if not key.isdecimal()}  # a number is a column's position
        readable = offered_keys if self.only is None else self.only & offered_keys
        # Ignoring a column that `recode` renames is an error, which would confirm a guess at its name in the file.
        ignorable = offered_keys | offer.withheld
        offered_as_categories = offer.categorical - self.numeric
        return replace(
            self,
            expected=self.expected | header_names,
            ignored=self.ignored & ignorable,
            only=readable,
            categorical=self.categorical | offered_as_categories,
            groups=self.groups & offered_keys,
            offered=offer.offered,
        )

    def knows(self, key: str) -> bool:
        """Return whether a column exists for the job."""
        return self.offered is None or key in self.offered

    def includes(self, key: str) -> bool:
        """Return whether a column is read."""
        if key in self.ignored or key in (self.user, self.split):
            return False
        return self.only is None or key in self.only
