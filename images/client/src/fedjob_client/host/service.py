"""The running parts of a host, which its routes call."""

import logging
import os
import time
import uuid
from collections.abc import Iterable
from functools import partial

import aiohttp

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client.host.answers import Answers
from fedjob_client.host.clients import HostedClients
from fedjob_client.host.runner import HostRunner
from fedjob_client.host.turns import Turns
from fedjob_client.local import training
from fedjob_client.program.backend import job_placement
from fedjob_client.program.routes import data_info
from fedjob_client.secure.job import SecureJob, party_of
from fedjob_client.secure.service import SecureService
from fedjob_client.settings import Settings
from fedjob_client.site import NO_SITE
from fedjob_client.tables.trainer import TableTrainer
from fedjob_client.tasks.evaluations import FETCH_SECONDS, evaluation_of, failed_evaluation
from fedjob_client.tasks.machine import TrainerFailed
from fedjob_client.tasks.metrics import MetricsRecorder
from fedjob_client.tasks.transfer import Transfer, TransferError
from fedjob_protocol.client_api import ClientInfo, EvaluationView, SurveyView
from fedjob_protocol.config import TERMINATION_LOG_VARIABLE, ClientConfig
from fedjob_protocol.errors import ErrorCode, Refusal
from fedjob_protocol.host_api import ClientCount, CountRequest, HostEvaluateTask, HostSurveyTask
from fedjob_protocol.reasons import Reason
from fedjob_protocol.tables.summary import SiteSummary
from fedjob_protocol.wire import MAX_MESSAGE


class LoadedHost:
    """A host's clients, and the description of the first one, whose trainer shows errors at the start.

    Raises:
        ClientError: The trainer, the data or the model file cannot be used.
    """

    def __init__(self, config: ClientConfig, settings: Settings) -> None:
        if not logging.getLogger().isEnabledFor(logging.DEBUG):  # several lines for each of thousands of trainings
            logging.getLogger(training.__name__).setLevel(logging.WARNING)
        self.config = config
        self.clients = HostedClients(config, settings)
        self.party = party_of(config, settings)
        identity = self.party.identity.public if self.party else None
        self.info = self.clients.call(config.index, _info).model_copy(update={"identity": identity})

    def observe(self, job: Loaded) -> None:
        """Note the device of a client that has trained. With a table, it was only expected before."""
        if self.info.has_table:
            self.info = self.info.model_copy(update=_device(job))


class Host:
    """Answers for a range of clients; the caller closes the session."""

    def __init__(self, loaded: LoadedHost, session: aiohttp.ClientSession, recorder: MetricsRecorder) -> None:
        self.loaded = loaded
        self.boot_id = uuid.uuid4().hex
        self._recorder = recorder
        is_private = loaded.config.privacy is not None
        self._turns = Turns(loaded.clients, os.environ.get(TERMINATION_LOG_VARIABLE), hides_details=is_private)
        self._transfer = Transfer(session, job_uid=loaded.config.job_uid, recorder=recorder)
        self.tasks = HostRunner(self._turns, self._transfer, recorder, loaded.observe)
        self.secure: SecureService | None = None
        if loaded.party is not None:
            job = SecureJob(
                config=loaded.config, party=loaded.party, clients=self._turns, site=NO_SITE, note=lambda *_: None
            )
            self.secure = SecureService(job, self._transfer, recorder)
        self._counted: dict[int, ClientCount] = {}
        self._counts = Answers[ClientCount]()
        self._evaluations = Answers[EvaluationView]()
        self._summaries = Answers[SurveyView]()

    def check(self, job_uid: str, clients: Iterable[int] = ()) -> None:
        """Refuse a request for another job, or for clients of another host."""
        own, indices = self.loaded.config.job_uid, self.loaded.clients.indices
        if job_uid != own:
            raise Refusal(ErrorCode.WRONG_JOB, f"this host belongs to job {own}, not to {job_uid}")
        if foreign := [index for index in clients if index not in indices]:
            raise Refusal(
                ErrorCode.BAD_REQUEST, f"this host has clients {indices[0]} to {indices[-1]}, not {foreign[0]}"
            )

    async def count(self, request: CountRequest, seconds: float) -> dict[int, ClientCount]:
        """Count examples. A client whose trainer fails announces none; its training will report the failure."""

        async def ask(client: int) -> ClientCount:
            if client not in self._counted:
                found = await self._turns.call(client, "counting the examples", data_info)
                fields = {} if isinstance(found, TrainerFailed) else found
                self._counted[client] = ClientCount(examples=fields.get("examples"), labels=fields.get("labels"))
            return self._counted[client]

        began = time.monotonic()
        if request.is_ahead and not await self.tasks.idle(seconds):
            return {}
        return await self._counts.collect(None, request.clients, ask, max(began + seconds - time.monotonic(), 1))

    async def evaluate(self, task: HostEvaluateTask, seconds: float) -> dict[int, EvaluationView]:
        """Evaluate a committed model."""
        number = task.base.round
        try:
            model = await self._transfer.load_with_retries(task.origin, seconds=FETCH_SECONDS)
        except TransferError as error:
            return dict.fromkeys(task.clients, failed_evaluation(task, Reason.TRANSFER_FAILED, error.message))
        work = partial(evaluation_of, site=NO_SITE, model=model, task=task)

        async def ask(client: int) -> EvaluationView:
            what = f"evaluation of round {number}"
            view = await self._turns.call(
                client, what, work, step=(number, 1), columns=task.columns, preparation=model.preparation
            )
            view = failed_evaluation(task, view.reason, view.message) if isinstance(view, TrainerFailed) else view
            self._recorder.evaluations.labels(outcome=view.state.value).inc()
            return view

        return await self._evaluations.collect(task.base, task.clients, ask, seconds)

    async def survey(self, task: HostSurveyTask, seconds: float) -> dict[int, SurveyView]:
        """Answer the survey of tables.

        Raises:
            Refusal: ``not-found``: the clients have no table.
        """
        if not self.loaded.info.has_table:
            raise Refusal(ErrorCode.NOT_FOUND, "the clients of this host have no table")

        def summary(job: Loaded) -> SiteSummary:
            assert isinstance(job.trainer, TableTrainer)
            return job.trainer.summary(task.question)

        async def ask(client: int) -> SurveyView:
            found = await self._turns.call(client, "the survey", summary)
            if isinstance(found, TrainerFailed):
                return SurveyView(question=task.question, reason=found.reason, message=found.message[:MAX_MESSAGE])
            return SurveyView(question=task.question, summary=found)

        return await self._summaries.collect(task.question, task.clients, ask, seconds)

    async def close(self) -> None:
        """Stop the task, and refuse all waiting calls. May be called twice."""
        await self.tasks.close()
        if self.secure is not None:
            await self.secure.close()
        self._turns.close()


def _info(job: Loaded) -> ClientInfo:
    config = job.config
    identity = {"job_uid": config.job_uid, "role": config.role, "index": config.index, "name": config.name}
    return ClientInfo.model_validate(identity | _device(job) | data_info(job))


def _device(job: Loaded) -> dict[str, str | None]:
    backend, problem = job_placement(job.config, job.trainer)
    return {"backend": backend, "device_problem": problem[:MAX_MESSAGE] if problem else None}
