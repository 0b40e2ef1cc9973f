"""The ledger: the columns over which a project has summed. It is the same at all sites, and has no patient's data.

A column has a number for each row of a cohort, and is a product of *parts*. The age of women has two parts: the level
"female" of ``sex``, and the value of ``age``.

This module must not import NumPy, since a site's agent stores the ledger.
"""

from collections.abc import Iterable
from typing import Final, Literal, NamedTuple, Self, TypeAlias

from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol.wire import Message

MAX_SETTLED: Final = 2000


class Part(NamedTuple):
    """A number for each row. It is 0 where the expression is missing, except in the role ``missing``."""

    role: Literal["value", "spline", "step", "level", "known", "missing", "until", "after"]
    """The last five flag rows by 1 and 0. ``until`` and ``after`` compare a row's epoch with `which`."""
    expression: str = ""
    which: str = ""
    """The level, the number of the spline's function, the width of a grid's steps, or the epoch."""


Column: TypeAlias = tuple[Part, ...]
EVERYONE: Final[Column] = ()
"""The empty product, which is 1 in all rows."""


def product(*columns: Iterable[Part]) -> Column:
    """Return the product of some columns, with each part once and in a fixed order."""
    return tuple(sorted({part for column in columns for part in column}))


def unique(columns: Iterable[Column]) -> tuple[Column, ...]:
    """Drop repeated columns, and keep the order."""
    return tuple(dict.fromkeys(columns))


def last_epoch(column: Column) -> int | None:
    """Return the epoch after which a column is 0 in all added rows, if there is one."""
    return min((int(part.which) for part in column if part.role == "until"), default=None)


def in_all_epochs(column: Column) -> Column:
    """Return a column without its last epoch."""
    return tuple(part for part in column if part.role != "until")


def until(column: Column, epoch: int | None) -> Column:
    """Return a column with 0 in the rows that were added after an epoch. Only its earliest such limit is kept."""
    limits = [limit for limit in (last_epoch(column), epoch) if limit is not None]
    if not limits:
        return column
    return product(in_all_epochs(column), [Part("until", which=str(min(limits)))])


def fingerprint(*question: object) -> str:
    """Return a short name for a question, for `Ledger.settled`."""
    return digest_of("settled", *question)[-32:]


class Ledger(Message):
    """The default is the ledger of a new project."""

    by_site: tuple[Column, ...] = ()
    """The columns whose sums show each site's part. At each site, a combination of them selects none or k patients."""
    pooled: tuple[Column, ...] = ()
    """The columns that have been judged on all sites together, each against `by_site` and those before it."""
    waived: tuple[Column, ...] = ()
    """The pooled columns that only an exception has allowed. Using one again needs another exception."""
    waived_by_site: tuple[Column, ...] = ()
    """The columns whose sums an exception has allowed for each site."""
    empty: tuple[Column, ...] = ()
    """The columns that are 0 in all rows of all sites."""
    is_two_valued: dict[str, bool] = {}  # noqa: RUF012 - pydantic copies it
    """By key, for the table's columns without declared levels: whether one divides the patients into two groups."""
    has_gaps: dict[str, bool] = {}  # noqa: RUF012
    """By key, for the columns that models have needed: whether any site lacks a value. Only advice depends on it."""
    is_tentative: bool = False
    """True in a trial before the project's first analysis."""
    settled: tuple[str, ...] = ()
    """The `fingerprint` of each question that was decided on the present rows. It only saves asking again."""
    has_unlisted_sums: bool = False
    """True if an analysis has listed no columns, as boosted trees do."""
    min_cell: int = 0
    """The k of the last accepted analysis."""
    epoch: int = 0

    @property
    def columns(self) -> tuple[Column, ...]:
        """All columns, in the order in which they are judged."""
        return (*self.by_site, *self.pooled)

    def with_fields(self, **fields: object) -> Self:
        """Return a copy with some other fields."""
        return self.model_copy(update=fields)

    def with_settled(self, fingerprints: Iterable[str]) -> Self:
        """Remember further questions, and forget the oldest if there are too many."""
        settled = tuple(dict.fromkeys([*self.settled, *fingerprints]))
        return self.with_fields(settled=settled[-MAX_SETTLED:])

    def in_epoch(self, epoch: int) -> "Ledger":
        """Return the ledger after a refresh. The earlier sums lack the new rows, so their columns are 0 there."""
        is_refreshed = epoch != self.epoch

        def restricted(columns: Iterable[Column]) -> tuple[Column, ...]:
            return tuple(until(column, self.epoch if is_refreshed else None) for column in columns)

        ledger = self.with_fields(is_two_valued={}, has_gaps={}, settled=()) if is_refreshed else self
        return ledger.with_fields(
            by_site=restricted(self.by_site),
            pooled=restricted(self.pooled),
            waived=restricted(self.waived),
            waived_by_site=restricted(self.waived_by_site),
            empty=restricted(self.empty),
            epoch=epoch,
        )
