"""Word a site's state for its ConfigMaps: the offer, the keys, the jobs, and each job that waits for a decision.

Anyone who may view the namespace reads these. So no row is read here. The texts have the offer, the answers that the
hub gets, and the parts of a consent screen that follow from the job and the policy.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from fedjob_agent._approval.assessment import AWAITS_HUB, if_approved
from fedjob_agent._approval.code_listing import code_sections
from fedjob_agent._approval.description import summary_of
from fedjob_agent._approval.job_screen import JobScreens, title_of
from fedjob_agent._approval.records import JobRecord, JobStore
from fedjob_agent._approval.summary import summary_lines
from fedjob_agent._dialog.screen import literal, section, section_lines
from fedjob_agent._hub.key_lists import ALARM, change_warnings, needs_plain_sums
from fedjob_agent._offer.consent import described, public_part
from fedjob_agent._offer.snapshot import OfferSnapshot
from fedjob_agent._running.jobs import ENDED
from fedjob_agent._state.declared import Decisions, has_consent, offer_digest
from fedjob_agent._state.folder import AgentFolder
from fedjob_agent._state.outage import outage_warning
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import ClientError
from fedjob_protocol._federation.approval_digest import approval_digest
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import Decision, Verdict
from fedjob_protocol._federation.projects import ProjectDecision
from fedjob_protocol._federation.site_api import Notice

MAX_ENDED_JOBS: Final = 10
_WAITING: Final = frozenset({Verdict.AWAITING_APPROVAL, Verdict.AWAITING_KEYS})
_MEANING: Final = (
    "To approve it, add its digest to decisions.jobs. Until you remove it, every job with it runs, under any name.",
    "Each run reads your rows as they are then. Two runs together can reveal the patients who came or went in between.",
    "With differential privacy, each run spends the job's budget anew.",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class AgentView:
    """All that the agent has only in memory."""

    notice: Notice | None
    snapshot: OfferSnapshot | None
    """``None`` while the policy is invalid, or its offer is being made."""
    decisions: Mapping[str, Decision]
    projects: Mapping[str, ProjectDecision]
    problems: tuple[str, ...]


def offer_texts(lines: list[str], digest: str, *, is_consented: bool, wanted: Decisions) -> dict[str, list[str]]:
    """Return the keys on an offer, also before the site has joined."""
    if is_consented:
        return {"offer": [*lines, "The site has consented to this."], "offerDigest": [digest]}
    step = "The coordinator learns none of this until you set decisions.offer to the offerDigest."
    if wanted.offer:
        step = (
            "decisions.offer is not the digest of this offer, so the site has not consented. Set it to the offerDigest."
        )
    log = "First read the notes on your files and hidden columns, which only the agent's log has."
    return {"offer": [*lines, step, log], "offerDigest": [digest]}


class StatusTexts:
    """The texts of a site that has joined. Methods block, and raise `ClientError`."""

    def __init__(self, folder: AgentFolder) -> None:
        self._folder = folder
        self._store = JobStore(folder)
        self._described: dict[str, tuple[object, list[str], list[str]]] = {}
        """By job: the inputs of its description, that description, and the text of its code."""

    def texts(self, view: AgentView, wanted: Decisions) -> tuple[dict[str, list[str]], dict[str, list[str]]]:
        """Return the content of the ConfigMap of the status, and of that of the code."""
        enrolment = self._folder.enrolment()
        hub = enrolment.hub
        site = [f"{enrolment.site} is a site of the federation {hub.federation} at {hub.url}.", *view.problems]
        site += filter(None, [outage_warning(self._folder)])
        status = {"site": site, "jobs": list(self._job_lines(view)) or ["There are no jobs yet."]}
        code: dict[str, list[str]] = {}
        if view.snapshot is None:
            return status, code
        policy = view.snapshot.policy
        lines = public_part(policy, described(policy, view.snapshot.offer))
        is_consented = has_consent(self._folder, policy)
        status |= offer_texts(lines, offer_digest(enrolment, policy), is_consented=is_consented, wanted=wanted)
        status |= self._key_texts(view, wanted)
        waiting = dict(self._waiting(view))
        self._described = {uid: known for uid, known in self._described.items() if uid in waiting}
        for uid, (record, analysis) in waiting.items():
            digest = approval_digest(analysis, uid)
            name = re.sub(r"[^A-Za-z0-9]+", "-", record.notice.name)[:63]  # the hub chooses it
            key = f"job.{name}.{digest.removeprefix('sha256:')[:12]}"
            status[key], listing, can_approve = self._description(record, analysis, policy)
            if listing:
                code[key] = listing
            if can_approve and self._has_enough_sites(analysis) and digest not in status.get("waiting", ()):
                status.setdefault("waiting", []).append(digest)
        return status, code

    def _key_texts(self, view: AgentView, wanted: Decisions) -> dict[str, list[str]]:
        record = self._folder.key_record()
        keys = record.newest
        if record.alarm:
            return {"keys": [ALARM % record.alarm]}
        if keys is None:
            return {}
        lines = [f"{name}  {key}" for name, key in keys.parties.items()]
        if view.notice and view.notice.invited:
            lines.append(f"Still invited: {', '.join(view.notice.invited)}. The fingerprint changes when a site joins.")
        if record.is_confirmed:
            return {"keys": [*lines, "This list is confirmed."], "fingerprint": [keys.code]}
        lines += change_warnings(self._folder, keys)
        lines.append(
            "This list is not confirmed. If every site has the same fingerprint, add it to decisions.fingerprints."
        )
        if needs_plain_sums(self._folder, keys):
            lines.append("With so few sites, that also takes decisions.withoutSecureAggregation.")
        if wanted.fingerprints and not any(map(keys.has_code, wanted.fingerprints)):
            lines.append(
                "No entry of decisions.fingerprints matches. A site may have joined or left since. If the sites' "
                "fingerprints differ, the hub shows them different keys, and no site should confirm."
            )
        return {"keys": lines, "fingerprint": [keys.code]}

    def _job_lines(self, view: AgentView) -> Iterator[str]:
        jobs = view.notice.jobs if view.notice else ()
        ended = [job for job in jobs if job.state in ENDED]
        still_open = [job for job in jobs if job.state not in ENDED]
        for job in [*still_open, *ended[-MAX_ENDED_JOBS:]]:
            decision = view.decisions.get(job.uid) or self._store.last_decision(job.uid)
            verdict = decision.verdict if decision else Verdict.UNANSWERED
            yield f"{literal(job.name)} ({job.uid[:8]}): {job.state}; here: {verdict}"
            if decision and decision.message:
                yield f"  {decision.message}"
            if decision and decision.waits_for:
                yield f"  its training pod waits for: {decision.waits_for}"
            if job.state not in ENDED and (analysis := self._store.current_analysis(job)):
                yield f"  {summary_of(analysis)}"
                if not analysis.config.project:
                    yield f"  digest: {approval_digest(analysis, job.uid)}"
        for name, answer in view.projects.items():
            yield f"project {name}: {answer.verdict}; only a person decides, see `fedjob-client show project/{name}`"

    def _waiting(self, view: AgentView) -> Iterator[tuple[str, tuple[JobRecord, JobScope]]]:
        """Yield the jobs on which the values can decide."""
        for uid, decision in view.decisions.items():
            record = self._store.read(uid) if decision.verdict in _WAITING else None
            analysis = self._store.current_analysis(record.notice) if record else None
            if record and analysis and record.is_open and not analysis.config.project:
                yield uid, (record, analysis)

    def _has_enough_sites(self, analysis: JobScope) -> bool:
        """Return whether the fingerprint can be the one with which a job starts."""
        keys = self._folder.trust().newest
        return keys is not None and len(keys.parties.keys() & analysis.sites) >= analysis.min_sites

    def _description(
        self, record: JobRecord, analysis: JobScope, policy: SitePolicy
    ) -> tuple[list[str], list[str], bool]:
        """Return a job's description, the text of its code, and whether its digest is worth approving."""
        uid = record.notice.uid
        digest = approval_digest(analysis, uid)
        prospect = if_approved(self._store, record, policy, self._folder.trust())
        inputs = (record, policy, prospect)
        if uid not in self._described or self._described[uid][0] != inputs:
            screens = JobScreens(self._store)
            lines = [title_of(record), f"  Digest: {digest}", *(f"  {line}" for line in screens.continuation(record))]
            try:
                with self._folder.locked("approvals"):  # `show` unpacks the same copy of the code
                    sections = screens.description(record, policy, prospect.mandate)
                sections += screens.differences(record, prospect)
                listing = section_lines(code_sections(self._store, record, analysis))[1:]
            except ClientError as error:  # one job must not hide the others
                return [*lines, f"It cannot be described: {error}"], [], False
            lines += section_lines(
                section("In short", summary_lines(record, policy, prospect.mandate, None)) + sections
            )
            state = "It waits for a download" if prospect.message in AWAITS_HUB else "It cannot be approved"
            lines += ["", *(_MEANING if prospect.mandate else [f"{state}: {prospect.message}"])]
            if listing:
                lines.append("The text of its code is in the ConfigMap agent-code.")
            self._described[uid] = inputs, lines, listing
        _, lines, listing = self._described[uid]
        return lines, listing, prospect.mandate is not None
