"""A person's side of approval: list, read, approve and reject jobs. Methods raise `ClientError`."""

import getpass
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from fedjob_client._federation.approval.assessment import Assessment, assess, if_approved
from fedjob_client._federation.approval.code_review import review_lines
from fedjob_client._federation.approval.description import changes, described, section
from fedjob_client._federation.approval.records import Approval, JobRecord, JobStore, Reading
from fedjob_client._federation.approval.rosters import other_rosters
from fedjob_client._federation.approval.trial import findings
from fedjob_client._federation.comparison import kept_comparison
from fedjob_client._federation.folder import AgentFolder, _writing
from fedjob_client._federation.results import has_results
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.member_refusal import remove_refusal
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import DataError, RefusedError, SettingsError
from fedjob_protocol._codes.errors import quote
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol.wire import MAX_MESSAGE, printable


class Review:
    """The jobs of a site, as the agent has stored them. The agent notices each change."""

    def __init__(self, folder: AgentFolder) -> None:
        self._folder, self._store = folder, JobStore(folder)

    def jobs(self) -> tuple[list[dict[str, Any]], list[str]]:
        """Return an entry for each job, oldest first, and the errors of those that cannot be read."""
        (records, problems), policy = self._store.all(), self._folder.policy()
        return [
            self._entry(record, policy) | self._earlier_results(record) | self._comparison(record) for record in records
        ], problems

    def show(self, job: str) -> list[str]:
        """Describe a job, and remember which analysis the person has seen."""
        policy = self._folder.policy()
        with self._changing(job) as record:
            new = if_approved(self._store, record, policy, self._folder.trust())
            lines = [*self._heading(record, policy), *self._description(record, policy, new.terms)]
            self._store.write(_as_shown(record, new.terms))
        if new.terms and record.is_open:
            found = findings(policy, new.terms, self._folder.state_dir)
            lines += section("A trial on this site's rows (only you see this)", found)
        return [*lines, *self._differences(record, new), *self._next_steps(record, policy, new)]

    def approve(self, job: str, digest: str | None = None) -> list[str]:
        """Approve a job's current analysis, and describe it."""
        policy = self._folder.policy()
        with self._changing(job) as record:
            notice, new = record.notice, if_approved(self._store, record, policy, self._folder.trust())
            if not record.is_open:
                raise SettingsError(f"the job {notice.uid} has ended ({notice.state}), so there is nothing to approve")
            if new.terms is None:
                raise SettingsError(f"the job cannot be approved: {new.message}")
            self._check_seen(job, record, new.terms, digest)
            lines = [*self._description(record, policy, new.terms), *self._differences(record, new)]
            columns, code = new.terms.columns, new.terms.analysis.code
            self._audit(record, Verdict.APPROVED, approved=notice.analysis, code=code, columns=columns)
            approval = Approval(analysis=notice.analysis, columns=columns, at=utc_now(), by_person=True)
            self._store.write(_as_shown(record.with_approval(approval), new.terms))
            with _writing(new.terms.folder):
                remove_refusal(new.terms.folder)  # so the member tries again
        then = f"It waits: {new.message}" if new.message else "The agent runs it once enough sites have approved."
        return [_title(record), *lines, "", f"You have approved this analysis: {notice.analysis}", then]

    def reject(self, job: str, reason: str = "") -> list[str]:
        """Reject a job, and withdraw all its approvals."""
        if len(reason) > MAX_MESSAGE:
            raise SettingsError(f"--reason has {len(reason)} characters; shorten it to {MAX_MESSAGE}")
        with self._changing(job) as record:
            self._store.write(record.model_copy(update={"approvals": (), "rejection": printable(reason)}))
            try:  # afterwards: an audit log that cannot be written must not keep a job running
                self._audit(record, Verdict.REJECTED, refused=printable(reason) or None)
            except SettingsError as error:
                raise SettingsError(f"the job is rejected, but {error}") from error
        lines = [
            _title(record),
            "You have rejected it. The agent tells the coordinator, with any reason that you gave.",
        ]
        return [*lines, "Its work here stops. What it has sent cannot be taken back."] if record.start else lines

    @contextmanager
    def _changing(self, job: str) -> Iterator[JobRecord]:
        found = self._store.find(job)
        with self._store.changing(found.notice.uid) as record:
            yield record or found

    def _check_seen(self, typed: str, record: JobRecord, terms: Mandate, digest: str | None) -> None:
        notice, shown = record.notice, record.shown
        remedy = f"read it with `{self._folder.command(f'show {notice.uid}')}`"
        if digest is not None:
            if not (given := re.fullmatch(r"(?:sha256:)?([0-9a-f]{64})", digest.strip().lower())):
                raise SettingsError(f"--digest {quote(digest)} is not the whole digest of an analysis; {remedy}")
            if f"sha256:{given[1]}" != notice.analysis:
                raise SettingsError(f"the analysis has changed, or never had this digest; {remedy}")
        elif shown and shown.analysis != notice.analysis:
            raise SettingsError(f"the analysis has changed since it was last shown; {remedy}")
        elif shown and shown.columns not in (None, terms.columns):
            raise SettingsError(f"the offered columns have changed since the job was last shown; {remedy}")
        elif shown is None and self._replaces_shown({typed, notice.name}):
            raise SettingsError(f"the job that was shown under this name has been replaced by another; {remedy}")

    def _replaces_shown(self, names: set[str]) -> bool:
        """Return whether the person has last read, and not decided on, another job under one of these names."""
        namesakes = [(each.shown, each) for each in self._store.all()[0] if each.shown and each.shown.name in names]
        return any(
            each.rejection is None and all(at.analysis != shown.analysis for at in each.approvals)
            for shown, each in sorted(namesakes, key=lambda pair: pair[0].at)[-1:]
        )

    def _audit(self, record: JobRecord, verdict: Verdict, **fields: Any) -> None:
        user = "unknown"
        with suppress(KeyError, OSError, ImportError):  # as in a container
            user = getpass.getuser()
        notice = record.notice
        decided = {"digest": notice.analysis, "verdict": verdict, "user": user}
        self._folder.audit("decision", job=notice.name, job_uid=notice.uid, analysis=decided, **fields)

    def _entry(self, record: JobRecord, policy: SitePolicy) -> dict[str, Any]:
        notice, results = record.notice, self._store.results_folder(record)
        found = assess(self._store, record, policy, self._folder.trust())
        is_void = not record.is_open and found.verdict is Verdict.AWAITING_APPROVAL
        return {
            "uid": notice.uid,
            "name": notice.name,
            "state": notice.state,
            "verdict": Verdict.UNANSWERED if is_void else found.verdict,
            "message": found.message or notice.message,
            "analysis": notice.analysis,
            "results": str(results) if not record.clash and has_results(notice, results) else None,
        }

    def _earlier_results(self, record: JobRecord) -> dict[str, list[str]]:
        folders = [str(self._folder.results_folder(record.notice, run)) for run in range(1, record.run)]
        return {"earlierResults": folders} if folders else {}

    def _comparison(self, record: JobRecord) -> dict[str, str]:
        try:
            found = kept_comparison(self._folder, record)
        except DataError as error:  # one damaged file must not hide the jobs
            return {"comparison": str(error)}
        command = self._folder.command(f"compare {record.notice.uid[:8]}")
        return {"comparison": f"{found.summary}; see `{command}`"} if found else {}

    def _heading(self, record: JobRecord, policy: SitePolicy) -> Iterator[str]:
        entry, approval = self._entry(record, policy), record.approval
        yield _title(record)
        yield f"  Federation: {self._folder.hub.federation}; this site: {self._folder.site}"
        yield f"  State: {entry['state']}; here: {entry['verdict']}"
        if entry["message"]:
            yield f"  Note: {entry['message']}"
        if approval:
            approver = "a person" if approval.by_person else "the policy"
            yield f"  Approved by {approver}: {approval.at:%Y-%m-%d %H:%M} UTC"
        if entry["results"]:
            yield f"  Results: {entry['results']}"
        for folders in self._earlier_results(record).values():
            yield f"  Results of earlier runs: {', '.join(folders)}"
        if record.expired and record.is_open:
            yield "  This job has ended here before. A new run reads your rows as they are today."
        yield from (f"  Against training alone: {line}" for line in self._comparison(record).values())
        yield f"  Digest of the analysis: {entry['analysis']}"

    def _description(self, record: JobRecord, policy: SitePolicy, terms: Mandate | None) -> Iterator[str]:
        analysis = None
        with suppress(RefusedError):  # the heading has the reason
            analysis = self._store.analysis(record.notice.uid, record.notice.analysis)
        if analysis is None:
            return
        if analysis.config.job_uid != record.notice.uid:
            yield f"  It continues the job {analysis.config.job_uid}."
        yield from described(analysis, policy, terms)
        if terms and analysis.code:
            yield from section("Code that would run on this computer", review_lines(terms))
        if record.is_open and (lines := other_rosters(self._store, record, analysis)):
            yield from section("What it reveals together with earlier jobs", lines)

    def _differences(self, record: JobRecord, new: Assessment) -> list[str]:
        latest = record.approvals[-1] if record.approvals else record.expired
        last = record.approval or latest
        if last is None or not record.is_open:
            return []
        notice = record.notice
        lines: list[str] = []
        with suppress(RefusedError):
            old, current = (self._store.analysis(notice.uid, each) for each in (last.analysis, notice.analysis))
            lines += changes(old, current) if old and current else ()
        if new.terms and new.terms.columns != last.columns:
            before, after = (", ".join(each or ["all"]) for each in (last.columns, new.terms.columns))
            lines.append(f"offered columns: {before} -> {after} (the job gets new ones only with a new approval)")
        return section("What differs from the approved analysis", lines) if lines else []

    def _next_steps(self, record: JobRecord, policy: SitePolicy, new: Assessment) -> Iterator[str]:
        if not record.is_open:
            return
        uid, now = record.notice.uid, assess(self._store, record, policy, self._folder.trust())
        yield ""
        if new.terms is None:
            yield f"It cannot be approved: {new.message}"
        elif now.verdict is Verdict.REFUSED:
            yield "The agent tries it again when you change the policy or the data."
            yield f"To try it again as it is: {self._folder.command(f'approve {uid}')}"
        elif now != new:
            yield f"To approve it: {self._folder.command(f'approve {uid}')}"
        if record.rejection is None:
            yield f"To reject it:  {self._folder.command(f'reject {uid}')}"


def _as_shown(record: JobRecord, terms: Mandate | None) -> JobRecord:
    notice, columns = record.notice, terms.columns if terms else None
    shown = Reading(analysis=notice.analysis, columns=columns, name=notice.name, at=utc_now())
    return record.model_copy(update={"shown": shown})


def _title(record: JobRecord) -> str:
    return f"Job {record.notice.name!r}, with the id {record.notice.uid}"
