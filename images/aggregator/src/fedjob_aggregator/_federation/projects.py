"""A project at a hub: its newest revision, the decisions of its sites, and who may use it. Everything here is pure.

``researchers`` are invited and removed in the same way as ``members``. The ``since`` of either tells the holder of a
name from an earlier one.
"""

from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property

from fedjob_aggregator._federation.membership import Membership
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._federation.project_api import ProjectSite
from fedjob_protocol._federation.projects import MAX_PROJECTS, MAX_RESEARCHERS, Project, ProjectDecision, ProjectNotice
from fedjob_protocol._tables.keys import name_key


@dataclass(frozen=True, slots=True, kw_only=True)
class SiteAnswer:
    """The latest decision of a site on a project."""

    decision: ProjectDecision
    since: int


@dataclass(frozen=True, kw_only=True)
class HubProject:
    """A project. A change returns the new value."""

    document: Project
    changed_at: datetime
    """The time of its latest proposal, or of its early end."""
    since: Mapping[str, int] = field(default_factory=dict)
    """For each of its researchers but the coordinator: the ``since`` of their enrolment at the proposal."""
    former: tuple[str, ...] = ()
    """The researchers whom an amendment has dropped. A site bars them even before it approves that."""
    is_ended: bool = False
    answers: Mapping[str, SiteAnswer] = field(default_factory=dict)
    agreed: Project | None = None
    """The last revision that all its sites have approved."""
    bars: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """By site: the researchers whom it has barred. Unlike `answers`, this outlasts an amendment."""
    overlap_allowed_by: tuple[str, ...] = ()
    """The sites that have ever allowed other jobs on the project's patients."""

    @property
    def name(self) -> str:
        """The project's name."""
        return self.document.name

    @cached_property
    def digest(self) -> str:
        """The digest of its newest revision."""
        return self.document.digest

    def has_ended(self, now: datetime) -> bool:
        """Return whether its last day is over, or the coordinator has ended it."""
        return self.is_ended or self.document.has_ended(now)

    def removed(self, researchers: Membership) -> tuple[str, ...]:
        """Return its researchers who were removed from the federation, or have another key by now."""
        joined = researchers.joined
        return tuple(name for name, since in self.since.items() if name not in joined or joined[name].since != since)

    def has_researcher(self, name: str, researchers: Membership) -> bool:
        """Return whether somebody may ask for analyses."""
        return name in self.document.researchers and name not in self.removed(researchers)

    def is_agreed_on(self, researcher: str) -> bool:
        """Return whether all sites have approved a researcher's present key."""
        return self.agreed is not None and self.agreed.keys.get(researcher) == self.document.keys[researcher]

    def barred_at(self, site: str) -> tuple[str, ...]:
        """Return the researchers whom a site has barred."""
        return self.bars.get(site, ())

    @property
    def barred(self) -> frozenset[str]:
        """The researchers whom any site has barred."""
        return frozenset(name for site in self.document.sites for name in self.barred_at(site))

    def decide(self, site: str, decision: ProjectDecision, members: Membership) -> "HubProject":
        """Record a site's decision."""
        answer = SiteAnswer(decision=decision, since=members.enrolment(site).since)
        barred = decision.barred
        if decision.verdict is not Verdict.APPROVED:  # only an approval lifts a bar
            barred = tuple(sorted({*barred, *self.barred_at(site)}))[:MAX_RESEARCHERS]
        decided = replace(self, answers={**self.answers, site: answer}, bars={**self.bars, site: barred})
        if decision.allows_overlap and site not in self.overlap_allowed_by:
            decided = replace(decided, overlap_allowed_by=(*self.overlap_allowed_by, site))
        return replace(decided, agreed=self.document) if decided.is_approved(members) else decided

    def sites(
        self, members: Membership, connected: AbstractSet[str], caller: str | None = None
    ) -> tuple[ProjectSite, ...]:
        """Return where each site stands on the newest revision, and on the ``caller``."""
        decisions = {site: self.decision_of(site, members) for site in self.document.sites}
        bar = {"verdict": Verdict.REJECTED, "message": f"the site has barred {caller}; ask its steward"}
        for site, decision in decisions.items():
            if caller in self.barred_at(site):
                decisions[site] = decision.model_copy(update=bar)
        is_barred = caller in self.barred
        return tuple(
            ProjectSite(
                name=site,
                verdict=decision.verdict,
                message=decision.message,
                is_connected=site in connected,
                missing={} if is_barred else decision.missing,
            )
            for site, decision in decisions.items()
        )

    def decision_of(self, site: str, members: Membership) -> ProjectDecision:
        """Return a site's decision on the newest revision, or the hub's verdict in its place."""
        enrolment = members.joined.get(site)
        if enrolment is None:
            return ProjectDecision(verdict=Verdict.REMOVED, digest=self.digest, message=f"it {members.absence(site)}")
        if enrolment.mismatch:
            return ProjectDecision(verdict=Verdict.REFUSED, digest=self.digest, message=enrolment.mismatch)
        answer = self.answers.get(site)
        if answer and answer.since == enrolment.since and answer.decision.digest == self.digest:
            return answer.decision
        return ProjectDecision(verdict=Verdict.UNANSWERED, digest=self.digest)

    def is_approved(self, members: Membership) -> bool:
        """Return whether all sites approve the newest revision."""
        return all(self.decision_of(site, members).verdict is Verdict.APPROVED for site in self.document.sites)

    def narrowed(self, offer: SiteOffer | None) -> SiteOffer | None:
        """Return a site's offer with only the project's data and columns."""
        if offer is None:
            return None
        data = offer.data.get(self.document.data)
        if data is None:
            return offer.model_copy(update={"data": {}})
        keys = set(map(name_key, self.document.columns))
        columns = tuple(column for column in data.columns or () if name_key(column.name) in keys)
        return offer.model_copy(update={"data": {self.document.data: data.model_copy(update={"columns": columns})}})


def project_notices(
    projects: Iterable[HubProject], site: str, researchers: Membership, now: datetime
) -> tuple[ProjectNotice, ...]:
    """Describe a site's projects for its agent: those that are open, and the latest others."""
    own = [project for project in projects if site in project.document.sites]
    ranked = sorted(own, key=lambda project: (not project.has_ended(now), project.changed_at, project.name))
    return tuple(
        ProjectNotice(
            name=project.name,
            digest=project.digest,
            is_ended=project.is_ended,
            removed=(*project.removed(researchers), *project.former)[:MAX_RESEARCHERS],
            overlap_allowed_by=project.overlap_allowed_by,
        )
        for project in ranked[-MAX_PROJECTS:]
    )
