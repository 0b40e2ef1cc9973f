"""The terms on which a site lets a job read its file.

A job's ``data.parameters`` come from the coordinator, who could use them to probe the rows: by guessing that a
patient's name is a column name, for example. So when a site admits a job, it records in an `Offer` which settings are
its own, and which only the job has chosen. The offer travels with the data's configuration to every reader, and
restricts the reader's options, a `Wanted`. Columns go by their *keys*: their normalised names.

This module must not import NumPy, since the site's policy imports it.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from pydantic import Field

from fedjob_client._datasets.reading.options import Wanted
from fedjob_client._datasets.reading.terms import ColumnTerms
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.summary import Kind
from fedjob_protocol.config import DataConfig
from fedjob_protocol.wire import Message


class StrictTerms(Message):
    """The further terms of a policy with ``strict: true``."""

    data: str = ""
    """The policy's name for the file."""
    withheld: frozenset[str] = frozenset()
    """Keys of the columns in the policy's ``ignore``."""
    ignored_by_job: frozenset[str] = frozenset()
    offered: Mapping[str, ColumnTerms] | None = None
    """The columns in its ``offer``, by key."""
    trainers: tuple[str, ...] = ()
    allows_site_estimates: bool = True

    def shows(self, key: str) -> bool:
        """Return whether jobs may see a column."""
        return key not in self.withheld and (self.offered is None or key in self.offered)

    @property
    def categorical(self) -> frozenset[str]:
        """Keys of the columns that are offered as categories."""
        return frozenset(key for key, terms in (self.offered or {}).items() if terms.kind is Kind.CATEGORY)

    def limited(self, wanted: Wanted) -> Wanted:
        """Return hints with which only the offered columns exist."""
        if self.offered is None:
            return wanted
        keys = frozenset(self.offered)
        return replace(
            wanted,
            expected=wanted.expected | {key for key in keys if not key.isdecimal()},
            ignored=wanted.ignored & (keys | self.withheld),  # else a guess at a rule's source would be an error
            only=keys if wanted.only is None else wanted.only & keys,
            categorical=wanted.categorical | (self.categorical - wanted.numeric),
            groups=wanted.groups & keys,
            offered=self.offered,
        )


class Offer(Message):
    """Tells the site's settings from the job's, which may be guesses about the rows."""

    own: frozenset[str]
    """Parameters that the policy sets."""
    chosen: frozenset[str]
    """Parameters that only the job sets."""
    columns: frozenset[str]
    """Keys of the columns that the policy names. Jobs may use them, whatever they look like."""
    label_place: int | None
    """The label's position, if the policy gives one."""
    min_cell: int
    """Fewest patients in a class or category."""
    has_custom_trainer: bool
    strict: StrictTerms | None = None

    def limited(self, wanted: Wanted) -> Wanted:
        """Return hints with which a job can neither make a row the header, nor use a column that identifies rows."""
        wanted = replace(
            wanted,
            expected=wanted.expected & self.columns,
            released=frozenset({*self.columns, *(() if self.label_place is None else [self.label_place])}),
            trusts_names="columns" not in self.chosen,
        )
        return self.strict.limited(wanted) if self.strict else wanted


class OfferedData(DataConfig):
    """A member's file with its terms, which so reach every reader. A server cannot send this field."""

    offer: Offer = Field(exclude=True)


def offer_of(data: DataConfig) -> Offer | None:
    """Return the terms of a member's file; ``None`` for data that the job's owner has."""
    return data.offer if isinstance(data, OfferedData) else None


def small_groups_rule(keys: Iterable[str], cell: int, unit: str) -> str:
    """Return the reason to refuse columns with small groups. It names no value."""
    found = f"fewer than {cell} {unit} have some value of {shortened(sorted(keys), 5)}"
    return f"statistics.allowSmallGroups: {found}, and the job could show these {unit}"
