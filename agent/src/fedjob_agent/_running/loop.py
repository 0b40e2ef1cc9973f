"""The agent, a site's long-running program in a federation.

Six loops run side by side. `_exchange` polls the hub with the site's decisions, and gets a notice of the jobs and
projects. `_watch` sees a person edit the policy or approve a job. `_publish` sends the site's offer for the catalogue,
`_fetch_bundles` fetches code, `_collect` results, and `_expire` deletes the rows of ended projects. Any news leads to
`_reconsider`, which decides on everything anew, and starts or stops the members. At a site with training pods, `_sweep`
deletes those that have no member. With the chart, `_report` shows the site's state in ConfigMaps, and
`_refresh` looks for new values.

A *snapshot* is an offer with the policy and the file versions that it was made from. The `Desk` stores each job's
analysis. ``self._status.attempt(topic)`` logs an error of its block instead of raising it, and
``topic in self._status`` is then true until the block succeeds.
"""

import asyncio
import logging
import os
import secrets
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final

from fedjob_agent._approval.bundles import BundleStore
from fedjob_agent._approval.desk import Desk
from fedjob_agent._approval.records import JobStore
from fedjob_agent._approval.standing import StandingStore
from fedjob_agent._dialog.exits import DismissedError
from fedjob_agent._hub.downloads import download_part
from fedjob_agent._hub.key_lists import ALARM, fetch_keys, keep_invited
from fedjob_agent._hub.link import HubLink, open_link
from fedjob_agent._hub.results import fetch_results
from fedjob_agent._hub.status_log import StatusLog
from fedjob_agent._hub.transport import HubError, parsed
from fedjob_agent._member.processes import Members
from fedjob_agent._offer.snapshot import OfferSnapshot, data_versions, take_snapshot
from fedjob_agent._pods.kubernetes.sweeper import Sweeper
from fedjob_agent._policy.data_files import file_version
from fedjob_agent._policy.policy_file import absent_paths
from fedjob_agent._projects.cohorts import watched_files
from fedjob_agent._projects.desk import ProjectDesk, delete_ended
from fedjob_agent._running.declared import apply_decisions
from fedjob_agent._running.jobs import ENDED, JobsReview, SiteJobs, close_jobs
from fedjob_agent._running.refresh import NO_REFRESH, REFRESH_SECONDS, Refresh
from fedjob_agent._running.status_maps import CODE_MAP, STATUS_MAP, StatusMaps
from fedjob_agent._running.status_texts import AgentView, StatusTexts
from fedjob_agent._state.declared import Decisions, decisions_file, has_consent, read_decisions
from fedjob_agent._state.folder import AgentFolder
from fedjob_agent._state.outage import note_contact
from fedjob_client._policy.policy import SitePolicy, query_of
from fedjob_client.errors import ClientError
from fedjob_protocol._codes.errors import ErrorCode, backoff_seconds, shortened
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._federation import routes
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.jobs import FileInfo, JobFile, Verdict
from fedjob_protocol._federation.projects import MAX_PROJECT_BYTES, ProjectDecision, ProjectNotice
from fedjob_protocol._federation.site_api import AgentPoll, JobNotice, Notice
from fedjob_protocol._messages.registration import POLL_SECONDS
from fedjob_protocol._runtime.concurrency import cancel_all
from fedjob_protocol._runtime.process import stop_on_signals, utc_now
from fedjob_protocol._transfer.download import RangeDownload

WATCH_SECONDS: Final = 0.25
SAVING_SECONDS: Final = 0.05
"""An editor empties or removes a file for a moment when it saves."""
DATA_SECONDS: Final = 3.0
"""Time between two looks at the data's files. A changed file is read once it has stayed the same for as long."""
FIRST_PAUSE_SECONDS: Final = 0.1
LONGEST_PAUSE_SECONDS: Final = 15.0
FAREWELL_SECONDS: Final = 1.0
SWEEP_SECONDS: Final = 30.0
REPORT_SECONDS: Final = 60.0
"""Interval at which an emptied ConfigMap is written again."""
BURST_NOTICES: Final = 100
"""Notices that are taken without a pause. After them, a hub or proxy that never waits gets one poll a second."""
NEWS_SECONDS: Final = 0.05
"""The cost of a poll that ends with news of a job, in place of that second. A quick analysis takes about eight."""
MAX_ANALYSIS_BYTES: Final = 1 << 20
NO_CONTACT: Final = "no contact with the hub, retrying"
NO_SWEEP: Final = "cannot delete unused training pods"
NO_DECISIONS: Final = "all jobs are stopped, since the decisions of the chart's values cannot be applied"
NO_POLICY: Final = "all jobs are refused until you correct the policy"

_log = logging.getLogger("fedjob_client.agent")


class Agent:
    """The agent of a site. ``published`` is the offer that the hub has, if that is known."""

    def __init__(self, link: HubLink, published: OfferSnapshot | None = None) -> None:
        self._link = link
        self._folder = link.folder
        self._desk = Desk(link.folder)
        self._bundles = BundleStore(JobStore(link.folder))
        self._wake = asyncio.Event()
        """Set to make `_watch` decide anew."""
        self._changed = asyncio.Condition()
        """Notified when the decisions or the published offer may have changed."""
        self._reviewing = asyncio.Lock()
        self._sweeper = Sweeper.of(os.environ)
        self._maps = StatusMaps.of(os.environ)
        self._reviewed = asyncio.Event()
        self._wanted = Decisions()
        self._has_consent = False
        """True if the hub may learn the offer of the present policy."""
        self._member_ended = asyncio.Event()
        self._members = Members(changed=self._notice_ended_member)
        self._status = StatusLog()
        self._jobs = SiteJobs(self._folder, self._desk)
        self._projects = ProjectDesk(self._folder)
        self._deletions = StatusLog()
        self._project_decisions: dict[str, ProjectDecision] = {}
        self._stored_ends: dict[str, JobNotice] = {}
        """The notices of ended jobs that are on the disk already."""
        self._boot_id = secrets.token_hex(8)
        self._enrolment = self._folder.enrolment()
        self._published = published
        self._review = JobsReview()
        self._next_poll_at = 0.0
        self._policy: SitePolicy | None = None
        self._policy_stamp: object = None
        self._snapshot = published
        self._notice: Notice | None = None
        self._seen_tag: str | None = None
        """The tag of the last notice that was handled completely. The hub holds a poll until it has another."""
        self._confirmed_keys: str | None = None
        """The digest of the last list of the sites' keys that this site has accepted."""
        self._stamp: object = None
        self.stopping = asyncio.Event()

    async def run(self) -> None:
        """Work until `stopping` is set or the site leaves; raise `DismissedError`."""
        await self._reconsider()
        steps = {
            NO_CONTACT: self._exchange,
            "cannot read the state folder": self._watch,
            "cannot publish the offer, retrying": self._publish,
            "cannot fetch code, retrying": self._fetch_bundles,
            "cannot fetch results, retrying": self._collect,
            "cannot delete rows of projects, retrying": self._expire,
        }
        if self._sweeper:
            steps[NO_SWEEP] = partial(self._sweep, self._sweeper)
        if self._maps:
            steps["cannot write the site's status, retrying"] = partial(
                self._report, self._maps, StatusTexts(self._folder)
            )
        if refresh := Refresh.of(os.environ):
            steps[NO_REFRESH] = partial(self._refresh, refresh)
        tasks = [asyncio.create_task(self._repeat(topic, step)) for topic, step in steps.items()]
        stopping = asyncio.create_task(self.stopping.wait())
        has_left = False
        try:
            done, _ = await asyncio.wait([stopping, *tasks], return_when=asyncio.FIRST_COMPLETED)
            has_left = self._folder.enrolment().has_left
            if not has_left:
                await asyncio.gather(*done)  # raises the error that has ended a loop
        finally:
            await cancel_all([stopping, *tasks])
            await self._members.close()
            if self._sweeper:
                with self._status.attempt(NO_SWEEP):
                    await self._sweeper.sweep(frozenset)
        if has_left:
            close_jobs(self._folder)
            delete_ended(self._folder, self._deletions)
            _log.info("this site has left the federation, so its agent stops")
            return
        with suppress(ClientError):
            farewell = self._poll_message().model_copy(update={"is_stopping": True})
            await _at_most(FAREWELL_SECONDS, self._poll(farewell, seconds=0))

    async def _repeat(self, topic: str, step: Callable[[], Awaitable[None]]) -> None:
        failures = 0
        while True:
            with self._status.attempt(topic):
                await step()
            has_failed = topic in self._status
            if topic == NO_CONTACT:
                note_contact(self._folder, is_lost=has_failed)
            failures = failures + 1 if has_failed else 0
            if has_failed:
                pause = backoff_seconds(failures, FIRST_PAUSE_SECONDS, LONGEST_PAUSE_SECONDS)
                # The pause is random, since all sites lose a hub at once, and should not return at once.
                await asyncio.sleep(pause * secrets.SystemRandom().uniform(0.5, 1))

    async def _until(self, condition: Callable[[], object]) -> None:
        async with self._changed:
            await self._changed.wait_for(condition)

    async def _announce_change(self) -> None:
        async with self._changed:
            self._changed.notify_all()

    def _poll_message(self) -> AgentPoll:
        """Return what the next poll tells the hub."""
        decisions = dict(self._review.decisions)
        if self._has_unpublished_policy():
            # Approvals wait until the hub has the new offer, by which it compares the units of the sites' columns.
            decisions = {uid: answer for uid, answer in decisions.items() if answer.verdict is not Verdict.APPROVED}
        return AgentPoll(
            boot_id=self._boot_id,
            version=__version__,
            seen=self._seen_tag,
            confirmed=self._confirmed_keys,
            max_jobs=self._policy.limits.jobs if self._policy else None,
            decisions=decisions,
            projects=self._project_decisions,
        )

    def _has_unpublished_policy(self) -> bool:
        if self._policy is None:
            return False
        sent = self._published
        return sent is None or sent.policy != self._policy or sent.offer.is_withheld == self._has_consent

    async def _exchange(self) -> None:
        """Poll once, until the hub or the site has news."""
        # A rate limit: each poll uses up one second, and up to BURST_NOTICES unused seconds are saved.
        self._next_poll_at = max(self._next_poll_at + 1, time.monotonic() - BURST_NOTICES)
        await asyncio.sleep(max(self._next_poll_at - time.monotonic(), 0))
        await self._link.connect()
        state = self._poll_message()
        is_connecting = self._notice is None or NO_CONTACT in self._status
        poll = asyncio.create_task(self._poll(state, seconds=0 if is_connecting else POLL_SECONDS))
        site_news = asyncio.create_task(self._until(lambda: not is_connecting and self._poll_message() != state))
        try:
            await asyncio.wait([poll, site_news], return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel_all([poll, site_news])
        has_news = poll.cancelled() or (self._notice is not None and poll.result().jobs != self._notice.jobs)
        if has_news:
            self._next_poll_at -= 1 - NEWS_SECONDS
        if not poll.cancelled():
            await self._take(poll.result())
            if is_connecting:
                hub = self._enrolment.hub
                _log.info("%s is connected to the federation %s at %s", self._enrolment.site, hub.federation, hub.url)

    async def _poll(self, state: AgentPoll, seconds: float) -> Notice:
        try:
            return parsed(Notice, await self._link.send("PUT", f"{routes.POLL_PATH}?wait={seconds:g}", state))
        except HubError as error:
            if error.code != ErrorCode.REPLACED:
                raise
        remedy = "if you did not start it, the key is stolen: tell the other sites, and ask for a new invitation"
        raise DismissedError(f"another agent has connected with this site's key, so this one stops; {remedy}")

    async def _take(self, notice: Notice) -> None:
        """Fetch what a notice names. If that fails, the members of ended jobs still stop."""
        try:
            lacking_projects = await asyncio.to_thread(self._projects.receive, notice.projects)
            hub_has_new_identity = notice.hub > self._folder.hub.number
            if hub_has_new_identity:
                self._link.log_out()
                await self._link.connect()
            known_keys = self._folder.trust().newest
            if known_keys is None or known_keys.digest != notice.keys:
                await fetch_keys(self._link)
            keep_invited(self._folder, notice)
            self._seen_tag = notice.tag
            for project in lacking_projects:
                await self._fetch(f"project {project.name}", self._receive_project(project))
            stored_ends = {}
            for job in notice.jobs:
                is_stored = self._stored_ends.pop(job.uid, None) == job
                if not is_stored:
                    is_stored = await self._fetch(f"job {job.name}", self._receive(job))
                if is_stored and job.state in ENDED:
                    stored_ends[job.uid] = job
            self._stored_ends = stored_ends
        finally:
            self._notice = notice
            self._wake.set()
        await self._reconsider()

    async def _fetch(self, subject: str, receiving: Awaitable[None]) -> bool:
        """Return whether a part of a notice was received. If not, ask for the same notice again in a second."""
        topic = f"cannot fetch {subject}, retrying"
        with self._status.attempt(topic):
            await receiving
        has_failed = topic in self._status
        if has_failed:
            self._seen_tag = None
            self._next_poll_at = time.monotonic()
        return not has_failed

    async def _receive_project(self, project: ProjectNotice) -> None:
        self._folder.check_room(MAX_PROJECT_BYTES)
        path = routes.SITE_PROJECT_PATH.format(project=project.name)
        document = await self._link.send("GET", path, most=MAX_PROJECT_BYTES)
        await asyncio.to_thread(self._projects.receive_document, project, document)

    async def _receive(self, job: JobNotice) -> None:
        """Store the news of a job, and fetch its analysis if the site lacks it."""
        analysis = None
        is_open = job.state not in ENDED
        if not is_open and not self._folder.job_folder(job.uid).exists():
            return
        if is_open and self._desk.lacks_analysis(job):
            self._folder.check_room(MAX_ANALYSIS_BYTES)
            path = routes.SITE_ANALYSIS_PATH.format(job=job.uid)
            analysis = await self._link.send("GET", path, most=MAX_ANALYSIS_BYTES)
        await asyncio.to_thread(self._desk.receive, job, analysis)

    async def _watch(self) -> None:
        await _at_most(WATCH_SECONDS, self._wake.wait())
        if self._wake.is_set():
            await self._reconsider()
        elif (stamp := self._file_stamp()) != self._stamp:
            await asyncio.sleep(SAVING_SECONDS)
            if stamp == self._file_stamp():
                await self._reconsider()

    def _file_stamp(self) -> object:
        """Return a value that changes with the policy, a person's command, a full disk, and the date."""
        folder = self._folder
        jobs = self._notice.jobs if self._notice else ()
        files = [folder.enrolment_file, folder.keys_file, folder.policy_file_of(self._enrolment)]
        files += [file for job in jobs if job.state not in ENDED for file in folder.job_folder(job.uid).glob("*.json")]
        files += watched_files(folder) + StandingStore(folder).files()
        files += filter(None, [decisions_file(os.environ)])
        return {file: file_version(file) for file in files}, folder.has_room(), utc_now().date()

    async def _reconsider(self) -> None:
        """Decide anew from the last notice and the site's files, also while the hub is away."""
        async with self._reviewing:
            self._wake.clear()
            self._stamp = self._file_stamp()
            review = JobsReview()
            with self._status.attempt(NO_DECISIONS):
                self._wanted = read_decisions(os.environ)
                await asyncio.to_thread(apply_decisions, self._folder, self._wanted)
            with self._status.attempt("all jobs are stopped"):
                self._read_site()
                if self._notice and not self.stopping.is_set() and NO_DECISIONS not in self._status:
                    review = await asyncio.to_thread(self._jobs.review, self._notice.jobs, self._policy)
            self._review = review
            max_jobs = self._policy.limits.jobs if self._policy else None
            self._members.keep(review.launches, max_jobs)  # starts these, and stops all others
            self._project_decisions = await asyncio.to_thread(self._review_projects)
            self._reviewed.set()
            await self._announce_change()
            if self._notice:
                with self._status.attempt("cannot delete the files of ended jobs"):
                    await asyncio.to_thread(self._jobs.tidy, self._notice.jobs, self._members.running)

    def _review_projects(self) -> dict[str, ProjectDecision]:
        if self._notice is None or self._policy is None or not self._has_consent:
            return {}
        return self._projects.decide(self._notice.projects, self._policy)

    def _read_site(self) -> None:
        enrolment = self._folder.enrolment()
        policy = None
        if enrolment.has_left:
            self.stopping.set()
        if enrolment.invitations != self._enrolment.invitations:  # it has joined again, perhaps at a new hub
            self._notice = None
            self._seen_tag = None
            self._published = None
        self._enrolment = enrolment
        with self._status.attempt(NO_POLICY):
            policy = self._current_policy()
        if policy is not None:
            if policy != self._policy:
                _log.info("applying the policy in %s", self._folder.policy_file)
            with self._status.attempt("jobs that need an absent file are refused"):
                if problems := absent_paths(policy):
                    raise ClientError("; ".join(problems.values()))
        record = self._folder.key_record()
        self._has_consent = policy is not None and has_consent(self._folder, policy)
        self._policy = policy
        self._confirmed_keys = record.accepted[-1].keys.digest if record.accepted else None
        if record.alarm:
            self._status.tell("keys", ALARM % record.alarm, logging.ERROR)
        elif record.newest:
            step = f"not confirmed; once all sites have joined, run `{self._folder.command('keys')}`"
            names = shortened([*record.newest.parties], 10)
            self._status.tell("keys", f"the keys of {names} are {'confirmed' if record.is_confirmed else step}")

    def _current_policy(self) -> SitePolicy:
        """Read the policy; if its file is unchanged, only once a second. The files that it names matter too."""
        version = file_version(self._folder.policy_file_of(self._enrolment))
        stamp = (self._enrolment, version, int(time.monotonic()))
        if self._policy is not None and stamp == self._policy_stamp:
            return self._policy
        self._policy_stamp = stamp
        return self._folder.policy()

    async def _publish(self) -> None:
        """Send the offer after a change of the policy, and after a change of the files if that changes the offer."""
        await _at_most(DATA_SECONDS, self._until(self._has_unpublished_policy))
        if (policy := self._policy) is None:
            return
        if self._snapshot is None or await _is_outdated(self._snapshot, policy):
            self._snapshot = await asyncio.to_thread(take_snapshot, policy, self._folder.state_dir, self._snapshot)
            self._wake.set()  # verdicts depend on the files too
        await self._until(lambda: self._notice is not None)
        if policy != self._policy:
            return
        sent = self._published
        due = self._snapshot if self._has_consent else self._snapshot.withheld()
        if sent is None or (sent.policy, sent.offer) != (policy, due.offer):
            self._published = None  # the hub may take the offer although its answer is lost
            await publish_offer(self._link, due.offer)
            self._published = due
            await self._announce_change()

    async def _fetch_bundles(self) -> None:
        """Fetch the bundles of open jobs, the smallest first. One that fails does not hold up the others."""
        wanted = self._review.unfetched
        errors = []
        for job, bundle in sorted(wanted, key=lambda pair: pair[1].size):
            try:
                await self._fetch_bundle(job, bundle)
            except (ClientError, OSError) as error:
                errors.append(f"job {job.name}: {error}")
        if errors:
            raise ClientError(errors[0])
        await self._until(lambda: self._review.unfetched is not wanted and self._review.unfetched)

    async def _fetch_bundle(self, job: JobNotice, bundle: FileInfo) -> None:
        """Fetch a bundle, until a decision says that its job can do without."""

        def is_unwanted() -> bool:
            return (job.uid, bundle) not in [(notice.uid, file) for notice, file in self._review.unfetched]

        if self._policy is None or is_unwanted():
            return
        part = await asyncio.to_thread(self._bundles.begin, job.uid, bundle, self._policy)
        path = routes.SITE_FILE_PATH.format(job=job.uid, file=JobFile.CODE)
        download = asyncio.create_task(download_part(bundle, part, partial(self._link.fetch, path)))
        unwanted = asyncio.create_task(self._until(is_unwanted))
        try:
            await asyncio.wait([download, unwanted], return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel_all([download, unwanted])
        if not download.cancelled():
            download.result()
            await asyncio.to_thread(self._bundles.finish, job.uid, bundle.digest)
            await self._reconsider()

    async def _collect(self) -> None:
        """Fetch the results of complete jobs. One that fails does not hold up the others."""
        wanted = self._review.uncollected
        policy = self._policy
        errors = []
        for job, target in wanted:
            fetch = partial(self._fetch_file, job)
            try:
                if policy and await fetch_results(job, target, fetch, policy.limits.max_model_bytes):
                    self._status.tell(job.uid, f"the results of job {job.name} are in {target}")
                    await self._reconsider()
            except (ClientError, OSError) as error:
                errors.append(f"job {job.name}: {error}")
        if errors:
            raise ClientError(errors[0])
        await self._until(lambda: (self._review.uncollected, self._policy) != (wanted, policy))

    async def _report(self, maps: StatusMaps, texts: StatusTexts) -> None:
        """Write the ConfigMaps after the agent has decided anew, at most once a second."""
        self._reviewed.clear()
        is_current = self._snapshot is not None and self._snapshot.policy == self._policy
        view = AgentView(
            notice=self._notice,
            snapshot=self._snapshot if is_current else None,
            decisions=self._review.decisions,
            projects=self._project_decisions,
            problems=tuple(
                f"Warning: {topic}; see the agent's log."
                for topic in (NO_DECISIONS, NO_POLICY)
                if topic in self._status
            ),
        )
        status, code = await asyncio.to_thread(texts.texts, view, self._wanted)
        await asyncio.to_thread(maps.write, CODE_MAP, code)  # first, since the status refers to it
        await asyncio.to_thread(maps.write, STATUS_MAP, status)
        await asyncio.sleep(1)
        await _at_most(REPORT_SECONDS, self._reviewed.wait())

    async def _refresh(self, refresh: Refresh) -> None:
        await asyncio.sleep(REFRESH_SECONDS)
        await asyncio.to_thread(refresh.look)

    async def _expire(self) -> None:
        """Delete rows that no project may keep. That can wait for a command, so it must not hold up the decisions."""
        await asyncio.to_thread(delete_ended, self._folder, self._deletions)
        await asyncio.sleep(DATA_SECONDS)

    def _notice_ended_member(self) -> None:
        self._wake.set()
        self._member_ended.set()

    async def _sweep(self, sweeper: Sweeper) -> None:
        self._member_ended.clear()
        await sweeper.sweep(lambda: self._members.running)
        await _at_most(SWEEP_SECONDS, self._member_ended.wait())

    async def _fetch_file(self, job: JobNotice, file: JobFile, download: RangeDownload) -> None:
        largest_file = max(listed.size for listed in job.files)
        self._folder.check_room(2 * largest_file - download.kept_bytes)  # the rest, and as much for further jobs
        await self._link.fetch(routes.SITE_FILE_PATH.format(job=job.uid, file=file), download)


async def _at_most(seconds: float, work: Awaitable[object]) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await work


async def _is_outdated(snapshot: OfferSnapshot, policy: SitePolicy) -> bool:
    """Return whether to make the offer anew. An export that is still being written is not counted."""
    if snapshot.policy != policy:
        return True
    versions = await asyncio.to_thread(data_versions, policy)
    is_expired = time.monotonic() >= snapshot.expires_at
    if versions == snapshot.versions:
        return is_expired
    await asyncio.sleep(DATA_SECONDS)
    later = await asyncio.to_thread(data_versions, policy)
    changed = [name for name, version in versions.items() if version != snapshot.versions[name]]
    # A busy database never rests, but a query reads a consistent state of it.
    return any(later[name] == versions[name] or (is_expired and query_of(policy.data[name])) for name in changed)


async def publish_offer(link: HubLink, offer: SiteOffer) -> None:
    """Send the site's part of the catalogue, after its line in the audit log."""
    await link.connect()  # so that an absent hub costs no lines
    link.folder.check_room()
    link.folder.audit("catalogue", told=offer.model_dump(mode="json", by_alias=True, exclude_none=True))
    await link.send("PUT", routes.OFFER_PATH, offer)


async def run_agent(folder: AgentFolder, published: OfferSnapshot | None) -> None:
    """Run the agent until SIGTERM or SIGINT."""
    async with open_link(folder) as link:
        agent = Agent(link, published)
        loop = asyncio.get_running_loop()

        def stop() -> None:
            loop.call_soon_threadsafe(agent.stopping.set)

        with stop_on_signals(stop):
            await agent.run()
