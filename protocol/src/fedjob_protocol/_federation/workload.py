"""The part ``analyses`` of a workload: what hub, sites and command line ask about projects and listed analyses.

Tables answer the questions about columns, and studies those about formulas. Without them, stored projects still open,
but no list covers an analysis. Several programs load this part, so it imports none of them. All methods are pure.
"""

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._federation.units import Columns
from fedjob_protocol._registry.builtin import WORKLOAD_OF_ALGORITHM
from fedjob_protocol._registry.workloads import MissingWorkloadError, part_of_job, part_of_tables
from fedjob_protocol.declaration import STUDY

if TYPE_CHECKING:
    from fedjob_protocol._federation.analyses import Analysis

# ruff: noqa: ARG002 - the defaults ignore arguments that workloads need


@dataclass(frozen=True)
class Sample:
    """What a project's document says about its table. Outside a project, nothing is known."""

    columns: Mapping[str, OfferedColumn] = field(default_factory=dict)
    """By key."""
    complete: frozenset[str] = frozenset()
    """The keys of the columns without missing values."""


class ListedStudy(ABC):
    """The valid parameters of a study, as a list of analyses compares them. Equal parameters give equal objects."""

    @abstractmethod
    def stated(self) -> dict[str, Any]:
        """Return the keys of an entry that lists it."""

    @abstractmethod
    def for_sites(self) -> dict[str, Any]:
        """Return the parameters as a job gives them to a site."""

    @abstractmethod
    def covers(self, asked: "ListedStudy", sample: Sample) -> bool:
        """Return whether another study sends nothing that this one would not."""

    @abstractmethod
    def columns(self) -> set[str]:
        """Return the keys of the columns that it names."""

    @abstractmethod
    def inputs(self, available: Collection[str]) -> tuple[set[str], set[str]]:
        """Return the keys of the columns that its survey describes, and of those that it reads as categories."""

    @abstractmethod
    def required(self, available: Collection[str]) -> list[frozenset[str]]:
        """Return for each model the keys of the columns in which a missing value leaves out the row."""

    @abstractmethod
    def with_site_estimates(self) -> "ListedStudy":
        """Return it with each site's own estimates; raise `ValueError` if it cannot have them."""


class WorkloadAnalyses:
    """A workload's answers about projects and listed analyses."""

    def study(self, parameters: Mapping[str, Any]) -> ListedStudy:
        """Return the study of a job; raise `ValueError` if its parameters are invalid."""
        raise ValueError(str(MissingWorkloadError(WORKLOAD_OF_ALGORITHM[STUDY])))

    def listed_study(
        self, settings: Mapping[str, Any], columns: Collection[str] | None, derived: Mapping[str, str]
    ) -> ListedStudy:
        """Return the study of an entry, given its project's columns and derived columns; raise `ValueError`."""
        raise ValueError(str(MissingWorkloadError(WORKLOAD_OF_ALGORITHM[STUDY])))

    def covers(self, listed: "Analysis", asked: "Analysis", sample: Sample) -> bool:
        """Return whether a job that asks for one analysis sends nothing that the listed one would not."""
        return False

    def check_derived(self, derived: Mapping[str, str], columns: Collection[str] | None) -> None:
        """Raise `ValueError` for a faulty ``derived`` of a project. ``columns`` is ``None`` if those are faulty."""

    def sample_problems(self, columns: Collection[str], complete: Collection[str], subset: str | None) -> Iterable[str]:
        """Return the problems of these fields of a proposal, each after the name of its field."""
        return ()

    def column_problems(self, columns: Collection[str], offered: Columns, sites: Collection[str]) -> Iterable[str]:
        """Return why the sites' offers do not fit a proposal's columns."""
        return ()

    def declared(self, columns: Collection[str], offered: Columns) -> tuple[OfferedColumn, ...]:
        """Return `Project.declared` for columns without problems."""
        return ()


def table_analyses() -> WorkloadAnalyses:
    """Return the part that knows columns."""
    return part_of_tables("analyses", WorkloadAnalyses)


def study_analyses() -> WorkloadAnalyses:
    """Return the part that knows formulas, or else the defaults, for which no study is valid."""
    try:
        return part_of_job("analyses", WorkloadAnalyses, None, STUDY)
    except MissingWorkloadError:
        return WorkloadAnalyses()
