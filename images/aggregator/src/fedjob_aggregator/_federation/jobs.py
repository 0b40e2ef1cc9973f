"""A job at a hub: its announcements, the decisions of its sites, and who may fetch which file. Time is an argument.

The operator announces a job with its analysis. Each site decides on exactly that analysis. Everything here is pure; the
hub's state stores the results.

A decision also names the list of keys, since secure aggregation relies on it. Once a job is admitted at a site, the
agent starts a member for it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import cached_property
from typing import Final

from fedjob_aggregator._federation.admission import Demand
from fedjob_aggregator._federation.membership import Membership
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._federation.admin_api import Announcement, Upstream
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import Decision, FileInfo, JobFile, JobState, Verdict
from fedjob_protocol._federation.keys import KeyList
from fedjob_protocol._federation.project_api import RequestFailure
from fedjob_protocol._federation.requests import SignedRequest
from fedjob_protocol._federation.units import unit_conflicts
from fedjob_protocol._privacy.settings import secure_aggregation

HUB_VERDICTS: Final = frozenset({Verdict.NOT_JOINED, Verdict.UNANSWERED, Verdict.REMOVED})
"""The verdicts that only the hub may give, never a site."""
_EXCLUDING_VERDICTS: Final = frozenset({Verdict.REJECTED, Verdict.REMOVED})
FILES_TIME: Final = timedelta(days=7)
"""Time after its end for which a job keeps its files, and longer while a site lacks its results."""
JOB_TIME: Final = timedelta(days=90)
"""Time for which a job is kept after it has ended or paused."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SiteDecision:
    """The latest decision of a site."""

    decision: Decision
    since: int
    """The version of the list of keys in which the site joined. It tells the site from an earlier one of its name."""
    approved: str | None = None
    """The analysis whose results it gets: approved before the job's end, and not rejected until then."""
    has_results: bool = False


@dataclass(frozen=True, kw_only=True)
class HubJob:
    """A job. A change returns the new value, or raises `Refusal`."""

    uid: str
    turn: int
    """The job's place in the order of first announcements."""
    announced_at: datetime
    changed_at: datetime
    """Start of its state."""
    analysis: JobScope
    former_rounds: Mapping[str, int] = field(default_factory=dict)
    """If the last change has concerned only the number of rounds: the digest and the rounds before it."""
    term: int = 0
    """A number that rises when another operator takes the job over. Announcements with a lower one are refused."""
    state: JobState = JobState.ACTIVE
    message: str = ""
    aggregator: Upstream | None = None
    model: str | None = None
    """Digest of the final model."""
    keys: KeyList | None = None
    """The list of keys at its first admission, which it keeps from then on."""
    held: frozenset[str] = frozenset()
    """The sites at which it is admitted."""
    begun: frozenset[str] = frozenset()
    """The sites that were ever admitted."""
    without_offer: frozenset[str] = frozenset()
    other_units: Mapping[str, str] = field(default_factory=dict)
    """The sites whose columns do not fit those of the others, each with the reason."""
    decisions: Mapping[str, SiteDecision] = field(default_factory=dict)
    files: Mapping[JobFile, FileInfo] = field(default_factory=dict)
    is_pruned: bool = False
    """True once its files are deleted. They stay listed for the operator, which would send them again."""
    is_deleted: bool = False
    """True if it is only kept for sites that have yet to hear of its end."""
    drops_state: bool = False
    """True if it was deleted with its volume, so that the sites' states cannot continue it."""
    request: SignedRequest | None = None
    """For a job of a project: the request that it serves."""
    objection: str = ""
    """The reason why that request has failed at the hub. The job then runs at no site."""
    is_cancelled: bool = False
    """True if that reason is no refusal, but the wish of the researcher or the coordinator."""
    failure: RequestFailure | None = None
    """The cause of its failure, for the project's researchers."""

    @cached_property
    def digest(self) -> str:
        """The digest of its analysis."""
        return self.analysis.digest

    @cached_property
    def work_digest(self) -> str:
        """The digest of its analysis without the number of rounds."""
        return self.analysis.work_digest

    @cached_property
    def _pinned_digest(self) -> str | None:
        return self.keys.digest if self.keys else None

    @cached_property
    def _needed_keys(self) -> Mapping[str, str] | None:
        """The key that each site must still have, while a job with secure aggregation is under way."""
        is_secure = secure_aggregation(self.analysis.config.privacy) is not None
        return self.keys.parties if self.keys and is_secure and not self.has_ended else None

    @property
    def name(self) -> str:
        """The job's name, for people."""
        return self.analysis.config.job_name

    @property
    def has_ended(self) -> bool:
        """True if it is complete or has failed."""
        return self.state in {JobState.COMPLETE, JobState.FAILED}

    @property
    def stored(self) -> Mapping[JobFile, FileInfo]:
        """The files that are on disk."""
        return {} if self.is_pruned else self.files

    @property
    def results(self) -> tuple[FileInfo, ...]:
        """Model and reports. They appear together, so that no site takes a part for the whole."""
        if self.state is not JobState.COMPLETE or JobFile.MODEL not in self.files:
            return ()
        return tuple(info for name, info in self.stored.items() if name is not JobFile.CODE)

    def announced_digest(self, name: JobFile) -> str | None:
        """Return the digest of the bundle, or of the final model, if the sites are to get that."""
        if name is JobFile.MODEL:
            return self.model
        return None if self.has_ended else self.analysis.code

    def lacking(self, name: JobFile) -> str | None:
        """Return the `announced_digest` of a file that the hub has yet to fetch."""
        return None if name in self.files else self.announced_digest(name)

    def keys_digest(self, members: Membership) -> str:
        """Return the digest of the list of keys that decisions must name."""
        return self._pinned_digest or members.keys_digest

    def decision_of(self, site: str, members: Membership) -> SiteDecision | None:
        """Return a site's decision, unless an earlier holder of its name has made it."""
        decision = self.decisions.get(site)
        enrolment = members.joined.get(site)
        return decision if decision and enrolment and decision.since == enrolment.since else None

    def verdict(self, site: str, members: Membership) -> tuple[Verdict, str]:
        """Return where a site stands, and why."""
        if self.objection:
            return Verdict.REFUSED, self.objection
        if site not in members.sites or members.sites[site].has_left:
            return Verdict.REMOVED, f"it {members.absence(site)}"
        if site not in members.joined:
            return Verdict.NOT_JOINED, ""
        if self._needed_keys is not None and self._needed_keys.get(site) != members.joined[site].key:
            return (
                Verdict.REMOVED,
                "its key is not in the list with which the job's secure aggregation began; start a new job",
            )
        return self._own_verdict(site, members)

    def _own_verdict(self, site: str, members: Membership) -> tuple[Verdict, str]:
        decided = self.decision_of(site, members)
        decision = decided.decision if decided and decided.decision.analysis == self.digest else None
        if decision and decision.verdict is Verdict.REJECTED:  # whatever the keys are
            return decision.verdict, decision.message
        if site in self.other_units:
            return Verdict.REFUSED, self.other_units[site]
        has_no_objection = decision is None or decision.verdict is Verdict.APPROVED
        if site in self.without_offer and has_no_objection:
            return Verdict.UNANSWERED, "its agent has not published its offer"
        if decision is None or decision.keys != self.keys_digest(members):
            return Verdict.UNANSWERED, ""
        if decision.verdict is Verdict.AWAITING_KEYS and decision.keys != members.keys_digest:
            return Verdict.REFUSED, "the job began with a list of keys that it can no longer confirm; start a new job"
        return decision.verdict, decision.message

    def approved_rounds(self, site: str, members: Membership) -> int | None:
        """Return the rounds that a site answers although it has yet to approve this analysis, if there are any."""
        verdict, _ = self.verdict(site, members)
        decided = self.decision_of(site, members)
        if decided is None or verdict not in (Verdict.UNANSWERED, Verdict.AWAITING_APPROVAL):
            return None
        decision = decided.decision
        is_on_same_work = decision.analysis == self.digest or decision.analysis in self.former_rounds
        if not is_on_same_work or decision.keys != self.keys_digest(members):
            return None
        if decision.verdict is Verdict.APPROVED:  # the site has not heard of the change yet
            return self.former_rounds.get(decision.analysis)
        return decision.approved_rounds

    def takes_part(self, site: str, members: Membership) -> bool:
        """Return whether a site approves this analysis, or its first rounds."""
        verdict, _ = self.verdict(site, members)
        return verdict is Verdict.APPROVED or self.approved_rounds(site, members) is not None

    def runs_at(self, site: str, members: Membership) -> bool:
        """Return whether a site is to run its client for this job."""
        return site in self.held and self.takes_part(site, members)

    def needs_key_of(self, site: str, members: Membership) -> bool:
        """Return whether a site takes part, or may still enter the job's secure sums with its present key."""
        if site in self.held:
            return True
        if self._needed_keys is None or site not in self.analysis.sites:
            return False
        verdict, _ = self.verdict(site, members)
        return verdict not in _EXCLUDING_VERDICTS

    def demand(self, members: Membership) -> Demand:
        """Return the facts that its admission depends on."""
        approving = frozenset(site for site in self.analysis.sites if self.takes_part(site, members))
        return Demand(
            uid=self.uid,
            min_sites=self.analysis.min_sites,
            approving=approving,
            held=self.held,
            project=self.analysis.config.project,
        )

    def files_for(self, site: str, members: Membership, *, accepts_code: bool) -> tuple[FileInfo, ...]:
        """Return the files that one of its sites may fetch."""
        decided = self.decision_of(site, members)
        code = self.stored.get(JobFile.CODE)
        results = self.results if decided and decided.approved == self.digest else ()
        return (code, *results) if code and accepts_code else results

    def owes(self, site: str, members: Membership) -> bool:
        """Return whether a site has yet to fetch the results."""
        decided = self.decision_of(site, members)
        if decided is None or decided.approved != self.digest:
            return False
        return bool(self.results) and not decided.has_results

    def announce(self, announcement: Announcement, now: datetime) -> "HubJob":
        """Apply an announcement."""
        _check_announcement(announcement, self.term)
        job = self
        if announcement.analysis.digest != self.digest:
            job = _without_results(self._with_analysis(announcement.analysis))
        job = job.enter(announcement.state, announcement.message, now)
        if announcement.state is JobState.COMPLETE and announcement.model and announcement.model.digest != job.model:
            files = {name: info for name, info in job.stored.items() if info.name != JobFile.MODEL}
            job = replace(_with_files(job, files), model=announcement.model.digest)
        aggregator = announcement.aggregator if announcement.state is JobState.ACTIVE else None
        return replace(
            job, term=announcement.term, aggregator=aggregator, is_deleted=False, failure=announcement.failure
        )

    def _with_analysis(self, analysis: JobScope) -> "HubJob":
        """Replace the analysis. If only its rounds differ, the job keeps its places."""
        if analysis.work_digest != self.work_digest:
            return replace(self, analysis=analysis, former_rounds={}, held=frozenset())
        decisions = dict(self.decisions)
        for site, decided in self.decisions.items():
            if analysis.rounds < self.analysis.rounds and decided.approved == self.digest:  # fewer rounds are covered
                decisions[site] = replace(decided, approved=analysis.digest)
        return replace(self, analysis=analysis, former_rounds={self.digest: self.analysis.rounds}, decisions=decisions)

    def enter(self, state: JobState, message: str, now: datetime) -> "HubJob":
        """Change the state. The message of an active job is dropped: each new one would wake all its sites."""
        job = replace(self, message="" if state is JobState.ACTIVE else message)
        if state is self.state:
            return job
        job = replace(job, state=state, changed_at=now, held=frozenset(), aggregator=None)
        if self.has_ended and not job.has_ended:  # the sites decide anew on a job that is continued
            job = replace(job, decisions={})
        if job.has_ended:
            job = _without_bundle(job)
        # Reports arrive before the job's end is announced. If that comes late, the hub pauses the job in between.
        pauses_before_end = state is JobState.PAUSED and not self.has_ended
        keeps_results = state is JobState.COMPLETE or pauses_before_end
        return job if keeps_results else _without_results(job)

    def delete(self, now: datetime, *, drops_state: bool = False) -> "HubJob":
        """Hide it from the coordinator, and end it for the sites."""
        job = self if self.has_ended else self.enter(JobState.FAILED, "the coordinator has deleted the job", now)
        if drops_state:  # counts as a change, so that the sites are notified even of an old job
            job = replace(job, drops_state=True, changed_at=now)
        return replace(job, is_deleted=True)

    def decide(self, site: str, decision: Decision, members: Membership) -> "HubJob":
        """Record a site's decision; return this same object if it is known."""
        before = self.decision_of(site, members)
        approved = before.approved if before else None
        if not self.has_ended and decision.verdict in {Verdict.APPROVED, Verdict.REJECTED}:
            approved = decision.analysis if decision.verdict is Verdict.APPROVED else None
        has_results = bool(before and before.has_results)
        if self.results:
            has_results = decision.has_results and approved == self.digest
        since = members.enrolment(site).since
        new = SiteDecision(decision=decision, since=since, approved=approved, has_results=has_results)
        return self if new == before else replace(self, decisions={**self.decisions, site: new})

    def compare(self, offers: Mapping[str, SiteOffer | None]) -> "HubJob":
        """Note the sites whose units differ or are unknown. No site can see that itself."""
        missing = frozenset(site for site, offer in offers.items() if offer is None)
        return replace(self, without_offer=missing, other_units=unit_conflicts(self.analysis, offers, self.begun))

    def add_file(self, info: FileInfo) -> "HubJob":
        """List a file, if it is the one that was announced."""
        name = JobFile(info.name)
        is_announced = name in {JobFile.CODE, JobFile.MODEL}  # any content is taken for a report
        wanted = self.announced_digest(name) if is_announced else info.digest
        if wanted is None:
            raise Refusal(ErrorCode.BAD_REQUEST, f"job {self.name} has no {name}; announce its digest first")
        if wanted != info.digest:
            raise Refusal(ErrorCode.DIGEST_MISMATCH, f"{name} has {info.digest}, but {wanted} was announced")
        return self if self.files.get(name) == info else _with_files(self, {**self.stored, name: info})

    def prune(self, members: Membership, now: datetime) -> "HubJob | None":
        """Return the job, without its files once they have expired; ``None`` if it can be forgotten."""
        age = now - self.changed_at
        if self.state is not JobState.ACTIVE and age >= JOB_TIME:
            return None
        if self.state is JobState.PAUSED and age >= FILES_TIME:
            return _without_bundle(self)
        if not self.has_ended or age < FILES_TIME or any(self.owes(site, members) for site in self.decisions):
            return self
        return None if self.is_deleted else replace(self, is_pruned=True)


def _without_bundle(job: HubJob) -> HubJob:
    """Drop the bundle, which may have gigabytes. The hub fetches it again if the job goes on."""
    return replace(job, files={name: info for name, info in job.files.items() if name is not JobFile.CODE})


def _without_results(job: HubJob) -> HubJob:
    code = job.stored.get(JobFile.CODE)
    files = {JobFile.CODE: code} if code and code.digest == job.analysis.code else {}
    return replace(_with_files(job, files), model=None)


def _with_files(job: HubJob, files: Mapping[JobFile, FileInfo]) -> HubJob:
    """Replace a job's files. Every site then has to fetch the results again."""
    decisions = {site: replace(decision, has_results=False) for site, decision in job.decisions.items()}
    return replace(job, files=files, decisions=decisions, is_pruned=False)


def _check_announcement(announcement: Announcement, term: int) -> None:
    sites = announcement.analysis.sites
    if announcement.term < term:
        stale_term = f"term {announcement.term} is over: the job was announced in term {term}"
        remedy = "if it was restored from a backup and runs nowhere else, restart it until it has reached that term"
        raise Refusal(ErrorCode.STALE_TERM, f"{stale_term}; {remedy}")
    if len(set(sites)) < len(sites):
        raise Refusal(ErrorCode.BAD_REQUEST, "analysis.sites: a site is listed twice")
    if announcement.analysis.min_sites > len(sites):
        problem = f"the job needs {announcement.analysis.min_sites} sites, but lists {len(sites)}"
        raise Refusal(ErrorCode.BAD_REQUEST, f"analysis.minSites: {problem}")
    if announcement.model and announcement.model.digest is None:
        raise Refusal(ErrorCode.BAD_REQUEST, "model.digest is missing; the hub verifies the model with it")
