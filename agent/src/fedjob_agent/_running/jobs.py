"""Turn the hub's notices of jobs into the site's decisions, and into the client processes that should run.

The site's agent calls `SiteJobs.review` after each poll. A new decision goes into the audit log before the hub gets it.
An approved, active job gets a *launch*: all that is needed to start its member. That includes the mandate, and the
*pass*, its credential. `SiteJobs.tidy` deletes what ended jobs have left. Everything here blocks on files.

The `Desk` stores the jobs and decides on them. The `StatusLog` logs a line only if it differs from the last on its
topic, and its ``attempt`` logs an error instead of raising it.
"""

import logging
import os
import shutil
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import timedelta
from itertools import product
from pathlib import Path
from typing import Final

from fedjob_agent._approval.assessment import AWAITS_HUB
from fedjob_agent._approval.bundles import BundleStore
from fedjob_agent._approval.desk import Desk
from fedjob_agent._approval.records import DECISION_FILE, JobStore
from fedjob_agent._hub.status_log import StatusLog
from fedjob_agent._hub.transport import route_of
from fedjob_agent._member.processes import LOG_FILE, MANDATE_FILE, Launch
from fedjob_agent._policy.data_files import file_version
from fedjob_agent._policy.member_wait import read_wait, store_wait
from fedjob_agent._projects.cohorts import has_to_wait
from fedjob_agent._state.folder import AgentFolder, read_record, write_record
from fedjob_agent._state.own_key import OwnKey
from fedjob_agent._state.trust import KeyTrust
from fedjob_client._policy.mandate import ALONE, STATE_PREFIX, UPDATE_FILE, Mandate, state_name
from fedjob_client._policy.pod_settings import read_pod_settings
from fedjob_client._policy.policy import SitePolicy
from fedjob_protocol._federation.jobs import Decision, FileInfo, JobState, Verdict
from fedjob_protocol._federation.routes import MEMBERS_ROOT
from fedjob_protocol._federation.site_api import MAX_JOBS, JobNotice
from fedjob_protocol._runtime.process import utc_now

ENDED: Final = frozenset({JobState.COMPLETE, JobState.FAILED})
UNLISTED_TIME: Final = timedelta(days=90)
"""How long a job that the hub does not list may still be resumed. A hub lists only its latest jobs."""
_TRAINER_STATE: Final = "trainer-[0-9]*-[01].state*"
_STATE_FILES: Final = (_TRAINER_STATE, f"{ALONE}/{_TRAINER_STATE}", "state-[0-9]*.zip*", "memory/*.safetensors")
"""The files in a client's folder that only serve further rounds. All others may be results of the site."""
INVALID_POLICY: Final = "the site's policy is not valid; the log of its agent has the cause"


@dataclass(frozen=True, slots=True)
class JobsReview:
    """The site's decisions and launches after one poll, by the id of the job."""

    decisions: dict[str, Decision] = field(default_factory=dict)
    launches: dict[str, Launch] = field(default_factory=dict)
    uncollected: list[tuple[JobNotice, Path]] = field(default_factory=list)
    """Complete jobs whose results it lacks, each with the folder for them."""
    unfetched: list[tuple[JobNotice, FileInfo]] = field(default_factory=list)
    """Open jobs whose bundle it lacks."""


@dataclass(frozen=True, slots=True)
class _Settled:
    """The last answer to an ended job. It holds while the notice and the job's folder stay the same."""

    notice: JobNotice
    version: object
    decision: Decision | None


class SiteJobs:
    """The jobs at one site."""

    def __init__(self, folder: AgentFolder, desk: Desk) -> None:
        self._folder = folder
        self._desk = desk
        self._bundles = BundleStore(JobStore(folder))
        self._status = StatusLog()
        self._settled: dict[str, _Settled] = {}
        """The listed jobs that have ended and need nothing more, so that a poll does not read their files again."""
        self._tidied: dict[str, JobNotice | None] = {}
        """The jobs with nothing left to delete, each with its notice at that time."""
        self._audited_waits: dict[str, set[str]] = {}
        """By job: the decisions with a pod's wait that are in the audit log. A pod may wait anew in each round."""
        for job_folder in folder.jobs.glob("*/"):
            with suppress(OSError):  # no member runs yet, so a wait is from before the agent was killed
                store_wait(job_folder, None)

    def review(self, jobs: Sequence[JobNotice], policy: SitePolicy | None) -> JobsReview:
        """Decide on each job; ``policy`` is ``None`` while it is invalid. One job's error spares the others."""
        review = JobsReview()
        trust = self._folder.trust()
        self._settled = {job.uid: self._settled[job.uid] for job in jobs if job.uid in self._settled}
        self._audited_waits = {job.uid: self._audited_waits.get(job.uid, set()) for job in jobs}
        with self._status.attempt("all jobs are refused until you correct the settings of the training pods"):
            read_pod_settings(os.environ)  # the refusals do not tell the cause
        for job in jobs:
            with self._status.attempt(f"job {job.name}"):
                if job.state in ENDED:
                    self._review_ended(job, review)
                elif not self._desk.lacks_analysis(job):  # otherwise the agent has yet to fetch the job's settings
                    self._review_open(job, policy, trust, review)
        return review

    def tidy(self, jobs: Sequence[JobNotice], running: Collection[str]) -> None:
        """Delete what ended or deleted jobs do not need, and the folders of old jobs that were neither read nor run."""
        notices = {job.uid: job for job in jobs}
        never_run = []
        for folder in self._folder.jobs.glob("*/"):
            uid = folder.name
            notice = notices.get(uid)
            if uid in self._tidied and self._tidied[uid] == notice:
                continue
            self._tidied.pop(uid, None)
            if uid in running:
                continue
            self._bundles.tidy(uid, is_listed=notice is not None)
            if notice and notice.state in ENDED:
                self._close(folder)
                if notice.drops_state:
                    self._drop_state(uid)
                self._tidied[uid] = notice
            elif notice is None:  # the hub does not list it
                is_abandoned = folder.stat().st_mtime < (utc_now() - UNLISTED_TIME).timestamp()
                if is_abandoned:
                    self._close(folder)
                has_run = any(folder.glob(f"{LOG_FILE}*"))
                if not has_run:
                    never_run.append(folder)
                elif not (folder / MANDATE_FILE).exists():
                    self._tidied[uid] = None
        never_run.sort(key=lambda path: path.stat().st_mtime)
        for folder in never_run[:-MAX_JOBS]:  # all but the newest
            if not self._desk.was_read(folder.name):
                shutil.rmtree(folder)

    def _close(self, job: Path) -> None:
        """Delete the mandate in a job's folder, and the job's last unmasked update."""
        mandate = read_record(job / MANDATE_FILE, Mandate)
        if mandate:
            config = mandate.analysis.config
            state = self._folder.state_dir / state_name(config)
            for file in state.glob(f"{UPDATE_FILE}*"):
                file.unlink(missing_ok=True)
            # A project's job is never continued, and its state may tell of patients who withdraw later.
            if mandate.project and not (config.model.exclude or config.baseline):
                shutil.rmtree(state, ignore_errors=True)
        (job / MANDATE_FILE).unlink(missing_ok=True)

    def _drop_state(self, uid: str) -> None:
        """Delete the state of a job that has run here, also in the copies of its earlier runs."""
        store = JobStore(self._folder)
        record = store.read(uid)
        if record is None or record.start is None:
            return
        copies = [store.earlier_state(uid, run) for run in range(1, record.run)]
        for folder, pattern in product([self._folder.state_dir / record.start.state, *copies], _STATE_FILES):
            for file in folder.glob(f"client-*/{pattern}"):
                file.unlink()

    def _review_open(self, job: JobNotice, policy: SitePolicy | None, trust: KeyTrust, review: JobsReview) -> None:
        if policy is not None:
            decision, mandate = self._desk.decide(job, policy, trust)
            if bundle := self._bundles.lacking(job, policy):
                review.unfetched.append((job, bundle))
        else:
            decision = Decision(verdict=Verdict.REFUSED, analysis=job.analysis, keys=job.keys, message=INVALID_POLICY)
            mandate = None
        review.decisions[job.uid] = self._audited(job, decision)
        level = logging.WARNING if decision.verdict is Verdict.REFUSED else logging.INFO
        self._status.tell(job.uid, f"job {job.name} {self._status_in_words(job, decision)}", level)
        if mandate and mandate.project and has_to_wait(mandate.project.folder):
            return
        if policy and mandate and job.member_pass and job.state is JobState.ACTIVE:
            self._folder.check_room()  # on the disk, since each request to a member adds to the audit log
            self._desk.started(job)  # from here on, the job's list of keys cannot change
            review.launches[job.uid] = self._launch(job, job.member_pass, mandate, policy)
            if mandate.pods:
                review.decisions[job.uid] = self._with_wait(job, decision, mandate.folder)

    def _with_wait(self, job: JobNotice, approval: Decision, job_folder: Path) -> Decision:
        """Add what a job's pod waits for. That is no part of the stored decision, which outlasts the member."""
        wait = read_wait(job_folder)
        if wait is None:
            return approval
        self._status.tell(f"{job.uid} {wait.cause}", f"job {job.name}: {wait.in_words()}")
        decision = approval.model_copy(update={"waits_for": wait.cause.value})
        told = decision.model_dump_json()
        if told not in self._audited_waits[job.uid]:
            self._audit(job, decision)
            self._audited_waits[job.uid].add(told)
        return decision

    def _review_ended(self, job: JobNotice, review: JobsReview) -> None:
        version = file_version(self._folder.job_folder(job.uid))
        settled = self._settled.get(job.uid)
        if settled and (settled.notice, settled.version) == (job, version):
            if settled.decision:
                review.decisions[job.uid] = settled.decision
            return
        was_logged = job.uid in self._status  # otherwise each start of the agent would log all old jobs
        if was_logged:
            end = "is complete" if job.state is JobState.COMPLETE else "has failed"
            if job.state is JobState.FAILED and job.message:
                end += f"; the hub says: {job.message}"
            self._status.tell(job.uid, f"job {job.name} {end}")
        decision = self._desk.conclude(job)  # none unless the site had approved it
        if decision and (decision.has_results or decision.verdict is Verdict.REFUSED):
            review.decisions[job.uid] = self._audited(job, decision)
        if decision and job.state is JobState.COMPLETE and not decision.has_results:
            review.uncollected.append((job, self._desk.results_folder(job)))
        else:
            self._settled[job.uid] = _Settled(job, version, review.decisions.get(job.uid))

    def _audited(self, job: JobNotice, decision: Decision) -> Decision:
        """Write a decision to the audit log unless it repeats the last one, and return it."""
        file = self._folder.job_folder(job.uid) / DECISION_FILE
        is_repeat = file.exists() and file.read_bytes().strip() == decision.model_dump_json(by_alias=True).encode()
        if not is_repeat:
            self._audit(job, decision)
            write_record(file, decision)
        return decision

    def _audit(self, job: JobNotice, decision: Decision) -> None:
        self._folder.check_room()
        refused = decision.message if decision.verdict is Verdict.REFUSED else None
        told = decision.model_dump(mode="json", by_alias=True)
        origin = self._desk.origin(job)
        self._folder.audit("decision", job=job.name, job_uid=job.uid, told=told, refused=refused, **origin)

    def _status_in_words(self, job: JobNotice, decision: Decision) -> str:
        show = self._folder.command(f"show {job.uid[:8]}")  # the name could be anything, and people paste commands
        match decision.verdict:
            case Verdict.AWAITING_APPROVAL if decision.message in AWAITS_HUB:
                return f"waits: {decision.message}"
            case Verdict.AWAITING_APPROVAL if decision.approved_rounds is not None:
                return f"goes on to round {decision.approved_rounds}, and asks for more rounds; read it with `{show}`"
            case Verdict.AWAITING_APPROVAL:
                return f"waits for your approval; read it with `{show}`, then approve or reject it"
            case Verdict.AWAITING_KEYS:
                return f"waits until you confirm the keys of the sites; run `{self._folder.command('keys')}`"
            case Verdict.APPROVED:
                return "is paused" if job.state is JobState.PAUSED else "is approved"
            case Verdict.REJECTED:
                return "is rejected"
            case _:
                return f"is refused: {decision.message} (see `{show}`)"

    def _launch(self, job: JobNotice, member_pass: str, mandate: Mandate, policy: SitePolicy) -> Launch:
        folder = self._folder
        enrolment = self._folder.enrolment()
        route = route_of(enrolment)
        values = {
            "--server-url": route.url + MEMBERS_ROOT.format(job=job.uid),
            "--site": folder.policy_file,
            "--state-dir": folder.state_dir,
            "--device": enrolment.device,
            "--threads": enrolment.threads,
        }
        options = [word for option, value in values.items() if value for word in (option, str(value))]
        if enrolment.insecure:
            options.append("--insecure")
        current_key, *_ = OwnKey(folder).candidates()
        return Launch(
            name=job.name,
            options=tuple(options),
            authorities=route.authorities,
            member_pass=member_pass,
            mandate=mandate,
            policy=policy,
            key=current_key,
        )


def close_jobs(folder: AgentFolder) -> None:
    """Delete all files that only unfinished jobs need."""
    for file in (*folder.state_dir.glob(f"{STATE_PREFIX}*/{UPDATE_FILE}*"), *folder.jobs.glob(f"*/{MANDATE_FILE}")):
        file.unlink(missing_ok=True)
