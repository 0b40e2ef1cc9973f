"""The terms on which a site lets a job read its file.

A job's ``data.parameters`` come from the coordinator, who could use them to probe the rows: by guessing that a
patient's name is a column name, for example. So when a site admits a job, it records in an `Offer` which settings are
its own, and which only the job has chosen. The offer travels with the data's configuration to every reader.

This module must not import NumPy, since the site's policy imports it.
"""

from collections.abc import Iterable, Mapping

from pydantic import Field

from fedjob_client.errors import ColumnError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.column_terms import ColumnTerms
from fedjob_protocol._tables.summary import Kind
from fedjob_protocol.config import DataConfig
from fedjob_protocol.wire import Message


class Offer(Message):
    """A site's terms for one job. Readers trust the site's parameters, but not the job's."""

    own: frozenset[str]
    """Names of the ``data.parameters`` that the policy sets."""
    chosen: frozenset[str]
    """Names of the ``data.parameters`` that only the job sets."""
    columns: frozenset[str]
    """Keys of the columns that the policy names. Jobs may use them, whatever they look like."""
    label_place: int | None
    """The label's position, if the policy gives one."""
    min_cell: int
    """Fewest patients in a class or category."""
    demands_group: bool = True
    """True if a column that repeats like an id is refused. Under a budget for the rows, no refusal may tell of them."""
    data: str = ""
    """The policy's name for the file."""
    withheld: frozenset[str] = frozenset()
    """Keys of the columns in the policy's ``ignore``."""
    ignored_by_job: frozenset[str] = frozenset()
    """Keys of the columns in the job's ``ignore``."""
    offered: Mapping[str, ColumnTerms] | None = None
    """The columns in the policy's ``offer``, by key; ``None`` if it offers all that it does not withhold."""
    trainers: tuple[str, ...] = ()
    """The models and trainers that the policy allows."""
    allows_site_estimates: bool = True
    """True if an estimate from this site's rows alone may leave it."""
    is_exception: bool = False
    """True if the steward has granted this job an exception from the rules of its project."""
    last_epoch: int | None = None
    """Set if the job gets its project's cohort without the rows that were added after this epoch."""

    def shows(self, key: str) -> bool:
        """Return whether jobs may see a column."""
        if key in self.withheld:
            return False
        return self.offered is None or key in self.offered

    @property
    def categorical(self) -> frozenset[str]:
        """Keys of the columns that are offered as categories."""
        if self.offered is None:
            return frozenset()
        return frozenset(key for key, terms in self.offered.items() if terms.kind is Kind.CATEGORY)

    @property
    def header_names(self) -> frozenset[str]:
        """Those of the `columns` that help to find the file's header. A number is a column's position."""
        return frozenset(key for key in self.columns if not key.isdecimal())

    @property
    def released(self) -> frozenset[str | int]:
        """Keys or positions of the columns that may be used even if they look like identifiers, dates or free text."""
        places = () if self.label_place is None else (self.label_place,)
        return frozenset((*self.columns, *places))


class OfferedData(DataConfig):
    """The configuration of a site's file, with the site's terms. A server cannot send these fields."""

    offer: Offer = Field(exclude=True)
    query: str | None = Field(default=None, exclude=True)
    """The policy's query, if the path names a database."""


def offer_of(data: DataConfig) -> Offer | None:
    """Return the terms of a site's file; ``None`` for data that the job's owner has."""
    return data.offer if isinstance(data, OfferedData) else None


def until_epoch(data: DataConfig, epoch: int | None) -> DataConfig:
    """Return a project's cohort without the rows that were added after an epoch."""
    offer = offer_of(data)
    if offer is None or epoch is None:
        return data
    return data.model_copy(update={"offer": offer.model_copy(update={"last_epoch": epoch})})


def small_groups_rule(keys: Iterable[str], cell: int, unit: str) -> str:
    """Return the reason to refuse columns with small groups. It names no value.

    ``cell`` is the smallest group that the site allows, and ``unit`` the word for its members, such as "patients".
    """
    problem = f"fewer than {cell} {unit} have some value of {shortened(sorted(keys), 5)}"
    return f"statistics.allowSmallGroups: {problem}, and the job could show these {unit}"


def repeated_patients(column: str, data: str) -> ColumnError:
    """Return the refusal of a site whose limits would count rows as patients. The server does not learn the column."""
    entry = f"data.{data}" if data else "the data set"
    remedy = (
        f"in the site's policy (--site), name the patient's column as `group` of {entry}, or state "
        "`oneRowPerPatient: true` there"
    )
    problem = "repeats like an id, so patients may have several rows, and each would count as another patient"
    return ColumnError(f"group: column {column!r} {problem}; {remedy}", f"group: a column {problem}; {remedy}")
