"""Let a person read and approve, in one step, the analyses that wait in a project because its list lacks them.

An exception and code are never among them, since each has a screen of its own.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace

from fedjob_agent._approval.assessment import assess
from fedjob_agent._approval.description import warnings_of
from fedjob_agent._approval.records import JobRecord, JobStore
from fedjob_agent._dialog.screen import Screen, Section, literal
from fedjob_agent._projects.analysis_lines import analysis_lines
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.policy import SitePolicy
from fedjob_protocol._federation.analyses import Analysis, analysis_in, covers
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._privacy.secure_api import digest_of


@dataclass(frozen=True, slots=True)
class Waiting:
    """A job that lacks nothing but a person's approval of its analysis."""

    record: JobRecord
    mandate: Mandate
    analysis: Analysis

    @property
    def was_shown(self) -> bool:
        """True if a person has been shown the job as it is."""
        return self.record.shown is not None and self.record.shown.analysis == self.record.notice.analysis


def waiting_in(store: JobStore, project: str, policy: SitePolicy) -> list[Waiting]:
    """Return the waiting analyses of a project, oldest first."""
    records, _ = store.all()
    trust = store.folder.trust()
    found = []
    for record in records:
        if record.project != project or not record.is_open or record.asks_exception:
            continue
        assessment = assess(store, record, policy, trust)
        mandate = assessment.mandate
        if assessment.verdict is not Verdict.AWAITING_APPROVAL or mandate is None:
            continue
        if not (mandate.analysis.code or mandate.analysis.image):
            with suppress(ValueError):
                found.append(Waiting(record, mandate, analysis_in(mandate.analysis)))
    return found


def digest_of_all(waiting: list[Waiting]) -> str:
    """Return the digest by which an approval names exactly these jobs."""
    return digest_of("waiting", *([each.record.notice.uid, each.record.notice.analysis] for each in waiting))


def with_waiting(screen: Screen, waiting: list[Waiting], policy: SitePolicy, approve: str, reject: str) -> Screen:
    """Return the screen of an approved project, turned into the one on which a person approves these analyses."""
    digest = digest_of_all(waiting)
    asked = Section("Analyses that wait for your approval", [*_explained(waiting, policy)], needs_attention=True)
    return replace(
        screen,
        facts=[*screen.facts, f"Digest of the waiting analyses: {digest}"],
        sections=[asked, *screen.sections],
        digest=digest,
        can_approve=True,
        next_steps=[f"To approve all that wait: {approve}", f"To reject one: {reject}", *screen.next_steps],
    )


def waiting_lines(waiting: list[Waiting]) -> Iterator[str]:
    """Write out each analysis, with its job and its researcher."""
    for each in waiting:
        notice = each.record.notice
        heading = f"{literal(notice.name)} (id {notice.uid[:8]}), for {each.record.researcher}"
        yield from analysis_lines(heading, _without_known_columns(each))


def _without_known_columns(waiting: Waiting) -> Analysis:
    """Leave out ``privacy.columns`` if it only repeats the project's columns, as in every draft."""
    asked = waiting.analysis
    project = waiting.mandate.project
    if not asked.privacy or not project:
        return asked
    shorter = replace(asked, privacy=asked.privacy.model_copy(update={"columns": None}))
    return shorter if covers(shorter, asked, project.document.sample) else asked


def _explained(waiting: list[Waiting], policy: SitePolicy) -> Iterator[str]:
    yield "The project does not list these, so nothing has left your site for them."
    for each in waiting:
        yield from waiting_lines([each])
        yield from (f"Warning: {line}" for line in warnings_of(policy, each.mandate))
    yield "Once you have approved one, the project's researchers can repeat it without asking you."
