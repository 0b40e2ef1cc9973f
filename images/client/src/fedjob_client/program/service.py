"""The running parts of a client: the job, its trainer, and what the routes call."""

import asyncio
import logging
import uuid
from functools import partial
from typing import Final

import aiohttp

from fedjob_client.data.reading.reader import load_libraries
from fedjob_client.errors import ClientError, RefusedError, public_message
from fedjob_client.local.personal import forget_old_jobs
from fedjob_client.local.training import announced_examples
from fedjob_client.program.loading import JobLoader
from fedjob_client.secure.job import OneClient, SecureJob, party_of
from fedjob_client.secure.party import Party
from fedjob_client.secure.service import SecureService
from fedjob_client.settings import Settings
from fedjob_client.site import AuditLog, Entry, TaskKind, permitted
from fedjob_client.site.audit import Proof
from fedjob_client.tables.trainer import TableTrainer
from fedjob_client.tasks.evaluations import Evaluations
from fedjob_client.tasks.machine import TrainerFailed
from fedjob_client.tasks.metrics import MetricsRecorder
from fedjob_client.tasks.runner import TaskRunner
from fedjob_client.tasks.trainer_thread import Loaded, Worker
from fedjob_client.tasks.training import admit
from fedjob_client.tasks.transfer import Transfer, TransferError
from fedjob_protocol.client_api import ClientInfo, ModelOrigin, SurveyTask, SurveyView
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.errors import ErrorCode, Refusal
from fedjob_protocol.process import utc_now
from fedjob_protocol.reasons import Reason
from fedjob_protocol.tables.summary import TABLE
from fedjob_protocol.wire import MAX_MESSAGE

_log = logging.getLogger(__name__)

FINAL_SECONDS: Final = 50.0
"""Time limit for fetching the final model; the operator waits a little longer."""
AUDIT_FILE: Final = "audit.jsonl"
"""File in the state folder that records the servers' requests to a member, and the data sent."""
MAX_REFUSAL: Final = 500
"""Longest reason for a refusal, in characters; it may quote the job."""


def load_job(config: ClientConfig, settings: Settings) -> Loaded:
    """Load a job's trainer, data and model.

    Raises:
        ClientError: One of them cannot be used.
    """
    return JobLoader(config, settings).load(config)


class Service:
    """The running parts of a client. ``loaded`` is ``None`` if it has no job; the caller closes the session."""

    def __init__(
        self,
        settings: Settings,
        loaded: Loaded | None,
        session: aiohttp.ClientSession,
        recorder: MetricsRecorder,
    ) -> None:
        self.settings = settings
        self.boot_id = uuid.uuid4().hex
        self.recorder = recorder
        self._taking = asyncio.Lock()
        self.worker = Worker(hides_details=self._hides_errors)
        folder = settings.state_dir if self.is_outside else None
        self._audit_log = AuditLog(folder / AUDIT_FILE if folder else None)
        self.transfer = Transfer(session, job_uid="none", roots=settings.server_urls, recorder=recorder)
        if self.is_outside:
            self.transfer.max_model_bytes = self.settings.site.limits.max_model_bytes
            self.transfer.proxies = settings.proxies or {}
        self.loaded: Loaded | None = None
        self.last_info: ClientInfo | None = None
        """The last answer of ``/v1/info``, which stays valid while a new trainer is created."""
        self.tasks: TaskRunner | None = None
        self.evaluations: Evaluations | None = None
        self.secure: SecureService | None = None
        if loaded is not None:
            self._begin(loaded, loaded.config, party_of(loaded.config, settings))

    @property
    def is_outside(self) -> bool:
        """True for an external client, whose server another organisation may run."""
        return bool(self.settings.server_urls)

    @property
    def _hides_errors(self) -> bool:
        return self.is_outside and self.settings.site.report.errors == "type"

    def _begin(self, loaded: Loaded, asked: ClientConfig, party: Party | None) -> None:
        """Start to work for a job; ``asked`` is its configuration before the site's policy was applied."""
        self.worker.hides_details = self._hides_errors or loaded.config.privacy is not None
        self.loaded = loaded
        self.transfer.job_uid = loaded.config.job_uid
        self.transfer.model = loaded.model
        note = partial(self._note, loaded.config.job_name)
        self.tasks = TaskRunner(loaded, self.worker, self.transfer, self.recorder, self.settings.site, note)
        self.evaluations = Evaluations(loaded, self.worker, self.transfer, self.recorder, self.settings.site, note)
        self.secure = None
        if party is not None:
            order, clients = loaded.context.column_order, OneClient(loaded, self.worker)
            job = SecureJob(config=asked, party=party, clients=clients, site=self.settings.site, note=note, order=order)
            self.secure = SecureService(job, self.transfer, self.recorder)

    def _note(
        self,
        job: str,
        task: TaskKind,
        round_number: int | None,
        refused: str | None = None,
        sent_bytes: int = 0,
        privacy: Proof | None = None,
    ) -> bool:
        """Write a line about a job or a task to the site's audit log; return whether it is new."""
        if not self.is_outside:
            return True
        now = utc_now()
        server = self.transfer.server_url
        return self._audit_log.add(
            Entry(
                at=now,
                server=server,
                job=job,
                task=task,
                round=round_number,
                refused=refused,
                sent_bytes=sent_bytes,
                privacy=privacy,
            )
        )

    async def take_job(self, config: ClientConfig) -> None:
        """Assign a job to an external client. Repeated requests are idempotent.

        Raises:
            Refusal: ``forbidden``: this client did not register. ``bad-request``: trainer or data cannot be used.
        """
        if not self.is_outside:
            raise Refusal(ErrorCode.FORBIDDEN, "this client got its job when it was started")
        asked = config
        try:
            config = permitted(self.settings.site, config)
            party = party_of(config, self.settings)
        except ClientError as error:
            why = str(error)[:MAX_REFUSAL]
            if self._note(config.job_name, "join", None, why):  # the operator asks every few seconds
                _log.error("job %s is refused: %s: %s", config.job_name, error.reason, why)
            raise Refusal(ErrorCode.BAD_REQUEST, f"{error.reason}: {why}") from error
        async with self._taking:
            if self.loaded is not None and self.loaded.config == config:
                return
            if config.data.name in {"csv", TABLE}:
                load_libraries()
            try:
                loaded = await asyncio.to_thread(load_job, config, self.settings)
                await asyncio.to_thread(admit, loaded, may_create_ledger=True)
            except ClientError as error:
                _log.error("job %s cannot be loaded: %s: %s", config.job_name, error.reason, error)
                # The message may quote the client's files.
                why = (public_message(error) or "the client's log has the details")[:MAX_REFUSAL]
                if isinstance(error, RefusedError):
                    self._note(config.job_name, "join", None, why)
                raise Refusal(ErrorCode.BAD_REQUEST, f"{error.reason}: {why}") from error
            await self.close()
            if self.settings.state_dir is not None:
                await asyncio.to_thread(forget_old_jobs, self.settings.state_dir)
            self._begin(loaded, asked, party)
        self._note(config.job_name, "join", None)
        examples = announced_examples(loaded.trainer)
        _log.info(
            "job %s: this is %s, client %d, with model %s, data %s, %s training examples",
            config.job_name,
            config.name,
            config.index,
            config.model.name,
            config.data.name,
            "an unknown number of" if examples is None else examples,
        )

    async def survey(self, job: Loaded, task: SurveyTask) -> SurveyView:
        """Answer the survey of tables.

        Raises:
            Refusal: ``not-found``: this client has no table.
        """
        trainer, refused = job.trainer, None
        if not isinstance(trainer, TableTrainer):
            raise Refusal(ErrorCode.NOT_FOUND, "this client has no table")
        found = await self.worker.call_trainer(partial(trainer.summary, task.question), "the survey")
        if isinstance(found, TrainerFailed):
            view = SurveyView(question=task.question, reason=found.reason, message=found.message[:MAX_MESSAGE])
            refused = found.message if found.reason is Reason.REFUSED_BY_SITE else None
        else:
            view = SurveyView(question=task.question, summary=found)
        proof: Proof | None = {"only": "the number of rows, and settings"} if job.config.privacy else None
        self._note(job.config.job_name, "survey", None, refused, len(view.model_dump_json(by_alias=True)), proof)
        return view

    async def keep_model(self, model: ModelOrigin) -> None:
        """Fetch the final model of a member's job, for predictions."""
        if self.loaded is None or not self.is_outside:
            return
        limit = self.loaded.config.max_model_bytes
        source = model.model_copy(update={"max_model_bytes": limit})
        try:
            await self.transfer.load_with_retries(source, seconds=FINAL_SECONDS)
        except TransferError as error:
            _log.warning("the final model cannot be fetched; /predict uses an earlier one: %s", error.message)

    async def close(self) -> None:
        """Stop tasks and evaluations, and refuse all waiting calls. May be called twice."""
        if self.tasks is not None:
            await self.tasks.close()
        if self.secure is not None:
            await self.secure.close()
        if self.evaluations is not None:
            await self.evaluations.close()
        self.worker.stop_waiting()
