"""A project: a purpose, columns, sites, researchers, a list of analyses and an end, which each site approves once.

The coordinator writes a `Proposal`. The hub adds the researchers' keys, and each site approves the digest of the
resulting `Project`. A later proposal of the same name is an *amendment*, and is approved again.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, date, datetime
from functools import lru_cache
from typing import Annotated, Final

from pydantic import Field, ValidationInfo, field_validator

from fedjob_protocol._federation.analyses import Analysis, ListedAnalyses, ListedAnalysis, covers
from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._federation.names import MAX_SITES, Label
from fedjob_protocol._federation.workload import Sample, table_analyses
from fedjob_protocol._privacy.secure_api import Identity, digest_of
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import MAX_COLUMNS
from fedjob_protocol.wire import Answer, Identifier, Line, Lines, Message, Name, Sha256Digest, ShortText, is_absent

MAX_PROJECTS: Final = 100
MAX_PROJECT_BYTES: Final = 1 << 20
MAX_RESEARCHERS: Final = 100
COORDINATOR: Final = "coordinator"
"""The researcher whose key the hub holds. A project that lists this name also takes jobs from manifests."""
REFRESH_RULE: Final = (
    "the patients whom a refresh adds stay out of each analysis until they meet the project's rule by themselves, "
    "and its report then says so; a refresh cannot be taken back"
)
"""For the coordinator and the stewards of a project with masked sums."""
FEW_GAPS: Final = 3
"""Missing values are *few* in fewer than this times ``minCell`` of a site's patients. Each term takes some to hide."""
FOR_COMPLETE: Final = "before the first analysis, amend complete with"
"""Begins the advice of a refusal that only a change of the sample avoids."""


class Proposal(Message):
    """The file ``project.yaml``."""

    name: Label
    """The name by which sites approve the project, and researchers open it."""
    purpose: Annotated[Lines, Field(min_length=1, max_length=2000)]
    """The question that the project is to answer."""
    reference: Annotated[Line, Field(max_length=200)] | None = None
    """The ethics vote or contract that covers it."""
    researchers: tuple[Label, ...] = Field(min_length=1, max_length=MAX_RESEARCHERS)
    """The people who may ask for analyses. List `coordinator` to allow jobs from manifests."""
    data: Identifier
    """The name under which the sites offer the table."""
    columns: tuple[Name, ...] = Field(min_length=1, max_length=MAX_COLUMNS)
    """The only columns that analyses can use."""
    complete: tuple[Name, ...] = Field(default=(), max_length=MAX_COLUMNS)
    """The sample has only the rows with a value in each of these columns."""
    keep_incomplete: bool = Field(default=False, exclude_if=is_absent)
    """Keep the few patients at a site who lack a value of a listed model. Such a model may then be refused."""
    subset: Annotated[Line, Field(min_length=1, max_length=2000)] | None = None
    """The sample has only the rows that meet this condition, such as `age >= 18`."""
    derived: dict[Name, Annotated[Line, Field(min_length=1, max_length=2000)]] = Field(
        default={}, exclude_if=lambda derived: not derived
    )
    """Expressions by name, such as `egfr: 175 * creatinine^-1.154 * age^-0.203`, which analyses use like columns."""
    sites: tuple[Label, ...] = Field(default=(), max_length=MAX_SITES)
    """The sites that take part in every analysis. Default: all that have joined."""
    workloads: tuple[Identifier, ...] = Field(default=("studies",), min_length=1, max_length=10)
    """The kinds of analysis: `studies` and `trees`."""
    analyses: ListedAnalyses = Field(default=(), exclude_if=lambda analyses: not analyses)
    """The analyses that run without a further approval, each with a `name` and the arguments of `fit`."""
    refresh: date | None = None
    """In an amendment, a new date makes each site read its table again."""
    until: date
    """The last day, in UTC. The sites then delete the project's rows."""

    def analysis_of(self, entry: ListedAnalysis) -> Analysis:
        """Return the analysis of an entry; raise `ValueError` if it is invalid."""
        return _analysis_of(entry.model_dump_json(), self.data, self.columns, tuple(self.derived.items()))

    @field_validator("derived")
    @classmethod
    def _check_derived(cls, derived: dict[str, str], info: ValidationInfo) -> dict[str, str]:
        if derived:
            table_analyses().check_derived(derived, info.data.get("columns"))  # faulty columns have their own error
        return derived


@lru_cache(maxsize=2048)  # an agent compares a waiting job with all entries after each poll
def _analysis_of(entry: str, data: str, columns: tuple[str, ...], derived: tuple[tuple[str, str], ...]) -> Analysis:
    return ListedAnalysis.model_validate_json(entry).analysis(data, columns, dict(derived))


class Project(Proposal):
    """The document that a site approves. It lists its sites, and unknown fields are refused."""

    hub: Identity
    """The hub's first key, which names the federation."""
    revision: int = Field(ge=1)
    """Rises with each amendment. A site never returns to a lower one."""
    keys: dict[Label, Identity] = Field(max_length=MAX_RESEARCHERS)
    """The public key of each researcher."""
    declared: tuple[OfferedColumn, ...] = Field(max_length=MAX_COLUMNS)
    """Each column with its kind, and all values that its sites list in the catalogue. Only these can be levels."""

    @property
    def digest(self) -> str:
        """The digest that a site approves, and that a researcher names in each request."""
        return digest_of("project", self)

    @property
    def sample(self) -> Sample:
        """The columns, as far as they decide whether two analyses are the same."""
        columns = {name_key(column.name): column for column in self.declared}
        return Sample(columns, frozenset(map(name_key, self.complete)))

    @property
    def protected_models(self) -> tuple[tuple[str, ...], ...]:
        """The columns that each listed model requires, if a new cohort leaves out the few patients who lack them.

        With fewer sites than masks need, other jobs may follow on all rows, and would differ by just these patients.
        """
        if self.keep_incomplete or len(self.sites) < MIN_PARTIES:
            return ()
        keys = frozenset(map(name_key, self.columns))
        models: set[tuple[str, ...]] = set()
        for entry in self.analyses:
            with suppress(ValueError):  # an invalid entry never runs
                analysis = self.analysis_of(entry)
                available = keys.difference(map(name_key, analysis.table.get("ignore", ())))
                required = analysis.study.required(available) if analysis.study else ()
                models.update(tuple(sorted(model & keys)) for model in required)
        return tuple(sorted(models))

    def listed_as(self, asked: Analysis) -> str | None:
        """Return the name of the first entry that covers an analysis."""
        sample = self.sample
        for entry in self.analyses:
            with suppress(ValueError):  # an invalid entry covers nothing
                if any(covers(listed, asked, sample) for listed in self._readings(entry)):
                    return entry.name
        return None

    def _readings(self, entry: ListedAnalysis) -> Iterator[Analysis]:
        analysis = self.analysis_of(entry)
        yield analysis
        # Without masks, each site's own sums leave anyway, and a draft adds the estimates that follow from them.
        if analysis.study and len(self.sites) < MIN_PARTIES and "siteEstimates" not in entry.arguments:
            yield replace(analysis, study=analysis.study.with_site_estimates())

    def has_ended(self, now: datetime) -> bool:
        """Return whether the last day is over."""
        return now.astimezone(UTC).date() > self.until


class ProjectNotice(Answer):
    """A project that lists a site. An ending or a removal only narrows it, so a site follows it without approval."""

    name: Label
    digest: Sha256Digest
    is_ended: bool = False
    """True if the coordinator has ended it early."""
    removed: tuple[Label, ...] = Field(default=(), max_length=MAX_RESEARCHERS)
    """Its researchers whom the coordinator has removed from the federation."""
    overlap_allowed_by: tuple[Label, ...] = Field(default=(), max_length=MAX_SITES, exclude_if=lambda sites: not sites)
    """Its sites that have ever allowed other jobs on its patients."""


class ProjectDecision(Answer):
    """A site's answer to a project. It depends on the rows only after the site has approved the project."""

    verdict: Verdict
    digest: Sha256Digest
    message: ShortText = ""
    missing: dict[Name, Annotated[int, Field(ge=0, le=100)]] = Field(default={}, max_length=MAX_COLUMNS)
    """By column: the rounded percentage of missing values, before ``complete`` applies."""
    barred: tuple[Label, ...] = Field(default=(), max_length=MAX_RESEARCHERS)
    """The researchers whose analyses the site refuses, although it has approved the project."""
    allows_overlap: bool = Field(default=False, exclude_if=is_absent)
    """True if the site's policy names the project in ``statistics.allowOverlapWith``."""
