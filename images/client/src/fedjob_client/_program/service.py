"""The state of a running client, which its HTTP routes call: the loaded job, its steps, and the connection.

A client in a pod gets its job at its start. A member gets jobs from another organisation's server, through
`Service.take_job`; each passes the site's policy, and every message is audited.

In a federation, the site's agent starts a member for one job, with a mandate. A party's *handshake* is the exchange of
masks with the others.
"""

import asyncio
import logging
import os
import sys
import uuid
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

import aiohttp

from fedjob_agent._member.answers import described
from fedjob_agent._member.auditor import Auditor
from fedjob_agent._member.joined import JoinedJob
from fedjob_agent._member.mandate_guard import MandateGuard
from fedjob_agent._member.refusal_reporter import RefusalReporter
from fedjob_agent._policy.listed import check_listed
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.job_policy import mandate_of
from fedjob_client._policy.outgoing import Outgoing, Proof, TaskKind
from fedjob_client._program.hosted import LoadedHost
from fedjob_client._program.loading import JobLoader
from fedjob_client._program.pulse import Pulse
from fedjob_client._program.steps import Steps
from fedjob_client._secure.handshake import Handshake
from fedjob_client._secure.job import SecureJob, party_of
from fedjob_client._secure.party import Party
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client._tasks.training import admit
from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError
from fedjob_client._tasks.transfer.connection import SILENCE_SECONDS
from fedjob_client._tasks.turns import Turns
from fedjob_client._tasks.work import Work
from fedjob_client._training.final_model import keep_final_model
from fedjob_client._training.training import announced_examples
from fedjob_client.errors import ClientError, public_message
from fedjob_client.settings import Settings
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.client_api import ClientInfo, ModelOrigin
from fedjob_protocol._messages.registration import MemberAnswer, MemberRequest
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._runtime.concurrency import cancel_all
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._tables.summary import SURVEYED
from fedjob_protocol.config import TERMINATION_LOG_VARIABLE, ClientConfig
from fedjob_protocol.wire import printable
from fedjob_workloads._tables.reading.reader import load_libraries

if TYPE_CHECKING:
    from fedjob_agent._pods.training_pod import TrainingPod

_log = logging.getLogger(__name__)

HOLD_SECONDS: Final = 50.0
"""Longest time that a dismissal waits for the final model. The download goes on, and the operator asks again."""
AUDIT_FILE: Final = "audit.jsonl"
"""File in the state folder that records the servers' requests to a member, and the data sent."""
POD_SECONDS: Final = 45.0
"""Longest time that a job's assignment waits for its training pod. The pod goes on starting, as a download does."""
MAX_REFUSAL: Final = 900
"""Longest reason for a refusal, in characters; it may quote the job."""


def load_job(config: ClientConfig, settings: Settings) -> Loaded:
    """Load a job's trainer, data and model.

    Raises:
        ClientError: One of them cannot be used.
    """
    return JobLoader(config, settings).load(config)


class Service:
    """The running parts of a client or a host. ``loaded`` is ``None`` without a job; the caller closes the session."""

    def __init__(
        self,
        settings: Settings,
        loaded: Loaded | LoadedHost | None,
        session: aiohttp.ClientSession,
        recorder: MetricsRecorder,
    ) -> None:
        self.settings = settings
        self.boot_id = uuid.uuid4().hex
        self.recorder = recorder
        self.pulse: Pulse | None = None
        """Sends the sign of life, if this client is a program of its own."""
        self._job_lock = asyncio.Lock()
        self.worker = Worker(hides_details=self._hides_errors)
        member_folder = settings.state_dir if self.is_outside else None
        self.guard: MandateGuard | None = None
        """Refuses whatever differs from the mandate; ``None`` without one."""
        self._reporter: RefusalReporter | None = None
        """Tells the agent of refusals."""
        self.pod: TrainingPod | None = None
        """Runs the job's code, if the mandate says so; set by the first assignment."""
        self._pod_work: Callable[[StepTask], Work] | None = None
        self._loading: asyncio.Task[Loaded] | None = None
        approved = None
        if mandate := mandate_of(settings.site):
            assert member_folder is not None
            self.guard = MandateGuard(mandate, member_folder)
            self._reporter = RefusalReporter(mandate, settings.site)
            approved = mandate.analysis
        audit_file = member_folder / AUDIT_FILE if member_folder else None
        self._auditor = Auditor(audit_file, approved, mandate.project if mandate else None)
        self.joined = JoinedJob(settings) if settings.site.serves_one_job and member_folder else None
        """Refuses later jobs at a site without a policy file."""
        self._logged_refusal: tuple[str, str] | None = None
        self.transfer = Transfer(session, job_uid="none", roots=settings.server_urls, recorder=recorder)
        if self.is_outside:
            self.transfer.max_model_bytes = self.settings.site.limits.max_model_bytes
            self.transfer.proxies = settings.proxies or {}
            self.transfer.audit_with(self._audit, requires_tls=settings.tls is not None)
        self.loaded: Loaded | None = None
        self.last_info: ClientInfo | None = None
        """The last answer of ``/v1/info``, which stays valid while a new trainer is created."""
        self.host: LoadedHost | None = None
        self._steps: Steps | None = None
        self._final_downloads: dict[ModelOrigin, asyncio.Task[None]] = {}
        """Each download of a final model, until a dismissal has seen its end."""
        if isinstance(loaded, LoadedHost):
            self._begin_host(loaded)
        elif loaded is not None:
            self._begin(loaded, loaded.config, party_of(loaded.config, settings))

    @property
    def steps(self) -> Steps:
        """The steps of the job. Raises `Refusal` if there is none."""
        if self._steps is None:
            raise Refusal(ErrorCode.WRONG_JOB, "this client has no job: it was started without FEDJOB_CONFIG")
        return self._steps

    @property
    def handshake(self) -> Handshake | None:
        """The party's exchange of masks, if the job has secure sums."""
        return self._steps.handshake if self._steps else None

    @property
    def is_outside(self) -> bool:
        """True for a member."""
        return bool(self.settings.server_urls)

    @property
    def _is_started_by_agent(self) -> bool:
        return self.guard is not None

    @property
    def _trains_in_pod(self) -> bool:
        mandate = mandate_of(self.settings.site)
        return mandate is not None and mandate.pods is not None

    @property
    def _hides_errors(self) -> bool:
        """True if the server learns only the type of a trainer's exception, whose message may quote the data."""
        return self.is_outside and self.settings.site.report.errors == "type"

    def _begin_host(self, host: LoadedHost) -> None:
        self.host = host
        turns = Turns(host.clients, os.environ.get(TERMINATION_LOG_VARIABLE), worker=self.worker)
        self._take_steps(turns, config=host.config, asked=host.config, party=host.party)
        self.steps.observe = lambda job, _: host.observe(job)

    def _begin(self, loaded: Loaded, asked: ClientConfig, party: Party | None) -> None:
        """Start to work for a job; ``asked`` is its configuration before the site's policy was applied."""
        self.loaded = loaded
        self.transfer.model = loaded.model
        if self.guard is not None:
            self.guard.watch(loaded)
        if self.is_outside:
            self._auditor.begin(asked, loaded, self.settings.site)
        self._take_steps(Turns(loaded, termination_log=None, worker=self.worker), loaded.config, asked, party)

    def _take_steps(self, turns: Turns, config: ClientConfig, asked: ClientConfig, party: Party | None) -> None:
        """Get ready for a job's steps. ``turns`` runs the code of its clients, one at a time."""
        self.worker.hides_details = self._hides_errors or config.privacy is not None
        self.transfer.job_uid = config.job_uid
        site = self.settings.site
        handshake = None
        if party is not None:
            order = self.loaded.context.column_order if self.loaded else None
            handshake = Handshake(
                SecureJob(config=asked, party=party, clients=turns, site=site, note=self._note, order=order)
            )
        self._steps = Steps(
            config,
            turns,
            self.transfer,
            self.recorder,
            site,
            handshake,
            guard=self.guard,
            is_member=self.is_outside,
            pod_work=self._pod_work,
        )

    def _audit(self, about: Outgoing, server: str, size: int | None = None, digest: str | None = None) -> None:
        self._auditor.write(about, server, size, digest)
        if self._reporter is not None:
            self._reporter.observe(about)

    def _note(
        self, task: TaskKind, number: int | None, refused: str | None, sent: int, privacy: Proof | None = None
    ) -> None:
        """Write a line that belongs to no message, such as the spending of a budget; raise `TransferError`."""
        if self.is_outside:
            about = Outgoing(task=task, round=number, refused=refused, sent_bytes=sent, privacy=privacy)
            self._auditor.write(about, self.transfer.server_url)

    def describer(self, request: MemberRequest) -> Callable[[MemberAnswer], Outgoing]:
        """Return a function that describes the answer to a request, for the audit log.

        It names the job that the client has at this moment, even if another has begun when the answer is ready. Only
        the answer to ``join`` names the new job.
        """
        job = self.loaded.config if self.loaded else None
        handshake = self.handshake
        subject_at_request = self._auditor.subject

        def describe(answer: MemberAnswer) -> Outgoing:
            about = described(request, answer, job, handshake.proofs if handshake else {})
            job_fields = self._auditor.subject() if about.task == "join" else subject_at_request()
            return replace(about, subject=about.subject or job_fields)

        return describe

    async def take_job(self, config: ClientConfig) -> None:
        """Assign a job to a member. Repeated requests are idempotent.

        Raises:
            Refusal: ``forbidden``: this client did not register. ``bad-request``: trainer or data cannot be used.
        """
        if not self.is_outside:
            raise Refusal(ErrorCode.FORBIDDEN, "this client got its job when it was started")
        asked = config
        if self._reporter is not None:
            self._reporter.begin_loading()
        try:
            if self.joined is not None:
                self.joined.check(config)
            check_job = self.guard.permitted if self.guard else permitted
            config = check_job(self.settings.site, config)
            if self.guard is None:  # in a federation, the agent has asked a person
                check_listed(self.settings.site, asked)
            party = party_of(config, self.settings)
        except ClientError as error:
            why = printable(str(error)[:MAX_REFUSAL])
            if self._logged_refusal != (config.job_uid, why):  # the operator asks every few seconds
                self._logged_refusal = config.job_uid, why
                _log.error("job %s is refused: %s: %s", config.job_name, error.reason, printable(str(error)))
            raise self._refused(error, why) from error
        async with self._job_lock:
            if self.loaded is not None and self.loaded.config == config:
                return
            if config.data.name in {"csv", *SURVEYED}:
                load_libraries()  # pyarrow: a first import in the thread below could crash the process
            loaded = await (self._await_pod(config) if self._trains_in_pod else self._loaded_job(config))
            await self._end_job()
            self._begin(loaded, asked, party)
            if self._reporter is not None:
                self._reporter.job_accepted()
        if description := policy_of(config).log_line(config):
            _log.info("job %s: %s", config.job_name, description)
        examples = None if loaded.screener else announced_examples(loaded.trainer)  # a project's table is still closed
        _log.info(
            "job %s: this is %s, client %d, with model %s, data %s, %s training examples",
            config.job_name,
            config.name,
            config.index,
            config.model.name,
            config.data.name,
            "an unknown number of" if examples is None else examples,
        )

    async def _await_pod(self, config: ClientConfig) -> Loaded:
        """Return a job once its pod has loaded it. A queue may take hours, so this raises ``unavailable`` meanwhile."""
        loading = self._loading = self._loading or asyncio.create_task(self._loaded_job(config))
        await asyncio.wait([loading], timeout=POD_SECONDS)
        if not loading.done():
            raise Refusal(ErrorCode.UNAVAILABLE, "the site's training pod is not ready yet")
        self._loading = None
        return loading.result()

    async def _loaded_job(self, config: ClientConfig) -> Loaded:
        """Load a member's job in a thread; raise `Refusal`."""
        try:
            if self._trains_in_pod:
                return await asyncio.to_thread(self._load_in_pod, config)
            loaded = await asyncio.to_thread(self._load, config)
            # Refuse a job whose demands on privacy cannot be met, before it replaces the current one.
            await asyncio.to_thread(admit, loaded, may_create_ledger=True)
            if self.joined is not None:
                await asyncio.to_thread(self.joined.join, config)
        except ClientError as error:
            _log.error("job %s cannot be loaded: %s: %s", config.job_name, error.reason, error)
            # The message may quote the client's files.
            why = (public_message(error) or "the client's log has the details")[:MAX_REFUSAL]
            raise self._refused(error, why) from error
        return loaded

    def _load_in_pod(self, config: ClientConfig) -> Loaded:
        # Other clients start faster without these modules.
        from fedjob_agent._member.pod_loading import load_in_pod, pod_of  # noqa: PLC0415
        from fedjob_agent._pods.work import pod_work  # noqa: PLC0415

        self.pod = self.pod or pod_of(self.settings)
        self._pod_work = partial(pod_work, self.pod, self.settings.site, self.recorder)
        return load_in_pod(config, self.settings, self.pod)

    def _load(self, config: ClientConfig) -> Loaded:
        """Load a member's job.

        A site may keep a history of the rows that jobs have used, to refuse nearly equal sets. Under an agent, an
        analysis enters it only with its first task, since another site may still refuse it. A training enters it at
        once, because it announces its number of rows.
        """
        if self.guard is None or config.traits.trains:
            return load_job(config, self.settings)
        self.guard.pending_rows.writes.clear()  # of an earlier try, which has failed
        return JobLoader(config, self.settings, _make_history=self.guard.pending_rows.history).load(config)

    def _refused(self, error: ClientError, why: str) -> Refusal:
        """Tell the agent, if there is one, that the job is refused; return the answer for the server."""
        if self._reporter is not None:
            self._reporter.job_refused(error, why)
        return Refusal(ErrorCode.BAD_REQUEST, f"{error.reason}: {why}")

    async def _end_job(self) -> None:
        """End the current job.

        Its steps are removed first. A task that arrived meanwhile would appear in the audit log under the next job.
        """
        steps = self._steps
        loaded = self.loaded
        self._steps = None
        self.loaded = None
        if steps is not None:
            await steps.close()
        if loaded is not None:
            loaded.end_script()
        await self._stop_work()

    async def keep_model(self, model: ModelOrigin) -> bool:
        """Fetch the final model of a member's job, for predictions and for the export of its own model.

        Return false if the download goes on. A further call waits for the same one.
        """
        if self.loaded is None or not self.is_outside:
            return True
        if self._is_started_by_agent:  # the agent fetches the model
            return True
        downloads = self._final_downloads
        if model not in downloads:
            self.steps.drop_late_statistic()
            for outdated in downloads.values():
                outdated.cancel()
            downloads.clear()
            downloads[model] = asyncio.create_task(self._fetch_final(self.loaded, model))
        done, _ = await asyncio.wait([downloads[model]], timeout=HOLD_SECONDS)
        if done:
            downloads.pop(model, None)
        return bool(done)

    async def _fetch_final(self, loaded: Loaded, model: ModelOrigin) -> None:
        config = loaded.config
        folder = loaded.context.state_folder
        # Only the site's limit applies: operators do not pass the job's on, and `config` has that of generated models.
        source = model.model_copy(update={"max_model_bytes": sys.maxsize})
        try:
            final = await self.transfer.load_with_retries(source, silence_seconds=SILENCE_SECONDS)
            if folder is not None:
                await asyncio.to_thread(keep_final_model, folder, config, final)
        except TransferError as error:
            _log.warning("the final model cannot be fetched; /predict uses an earlier one: %s", error.message)
        except OSError as error:
            _log.warning("the final model cannot be stored, so `fedjob-client export` will not find it: %s", error)

    async def close(self) -> None:
        """Stop all steps, refuse all waiting calls, and delete a training pod. May be called twice."""
        await self._stop_work()
        await cancel_all([self._loading] if self._loading else [])
        if self.pod is not None:
            await asyncio.to_thread(self.pod.close)

    async def _stop_work(self) -> None:
        if self._steps is not None:
            await self._steps.close()
        await cancel_all(list(self._final_downloads.values()))
        self._final_downloads.clear()
        self.worker.stop_waiting()
