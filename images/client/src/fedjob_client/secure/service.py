"""The running parts of a party, which its routes call."""

import asyncio
import base64
import logging
from collections.abc import Callable, Collection, Coroutine
from dataclasses import replace
from functools import partial
from typing import Any

from fedjob_client.errors import ClientError
from fedjob_client.secure.inputs import Input
from fedjob_client.secure.job import SecureJob
from fedjob_client.secure.party import Session
from fedjob_client.secure.statistics import evaluation_input, survey_input
from fedjob_client.secure.training import SecureTraining
from fedjob_client.site._outgoing import STATISTICS, training_in
from fedjob_client.site.audit import Proof
from fedjob_client.tasks._giving_up import last_moment
from fedjob_client.tasks.machine import TrainerFailed
from fedjob_client.tasks.metrics import MetricsRecorder
from fedjob_client.tasks.transfer import Transfer, until_deadline
from fedjob_protocol.client_api import Destination, TaskState
from fedjob_protocol.concurrency import cancel_all
from fedjob_protocol.errors import ErrorCode, Refusal
from fedjob_protocol.privacy.party_api import PartyView, RevealTask, RosterTask, SecureEvaluateTask, SecureSurveyTask
from fedjob_protocol.privacy.secure_api import Purpose, SumName, seal_of
from fedjob_protocol.reasons import Reason
from fedjob_protocol.wire import MAX_MESSAGE

_log = logging.getLogger(__name__)


class SecureService:
    """Answers the requests of secure sums for one job."""

    def __init__(self, job: SecureJob, transfer: Transfer, recorder: MetricsRecorder) -> None:
        self.job = job
        self._transfer, self._recorder = transfer, recorder
        self._steps = asyncio.Lock()
        """Held during a step of the party."""
        self.training = SecureTraining(job, transfer, recorder, self._steps)
        self._question: tuple[object, asyncio.Task[Input | TrainerFailed]] | None = None
        self._upload: tuple[object, asyncio.Task[None]] | None = None
        self.proofs: dict[str, Proof] = {}
        """For the audit log: the protection of the last masked answer or seed, by the public key of its attempt."""

    def check(self, job_uid: str, clients: Collection[int] = ()) -> None:
        """Refuse a request for another job, for clients of another party, or that would count a client twice."""
        own = self.job.config.job_uid
        if job_uid != own:
            raise Refusal(ErrorCode.WRONG_JOB, f"this party belongs to job {own}, not to {job_uid}")
        if foreign := [index for index in clients if index not in self.job.indices]:
            raise Refusal(ErrorCode.BAD_REQUEST, f"client {foreign[0]} does not belong to this party")
        if len(set(clients)) < len(clients):
            raise Refusal(ErrorCode.BAD_REQUEST, "a client is listed twice")

    def check_init(self) -> None:
        """Refuse to create an initial model after a training: a trainer might return its trained weights."""
        if self.training.task is not None:
            raise Refusal(ErrorCode.FORBIDDEN, "this party has trained for a secure sum, and sends no plain model")

    async def survey(self, task: SecureSurveyTask, seconds: float) -> PartyView:
        """Summarise the tables; the view is ready when that is done.

        Raises:
            Refusal: ``forbidden``: the job has differential privacy, whose budget does not cover exact totals.
        """
        if self.job.config.privacy and self.job.config.privacy.differential:
            raise Refusal(ErrorCode.FORBIDDEN, "this job has differential privacy, so no figures come from its tables")
        name = SumName(purpose=Purpose.SURVEY, round=0, attempt=task.attempt)
        return await self._answer(name, task.clients, partial(survey_input, self.job, task), seconds)

    async def evaluate(self, task: SecureEvaluateTask, seconds: float) -> PartyView:
        """Evaluate a model; the view is ready when that is done."""
        name = SumName(purpose=Purpose.EVALUATION, round=task.base.round, attempt=task.attempt)
        question = task.model_copy(update={"attempt": 1})
        return await self._answer(name, question, partial(evaluation_input, self.job, self._transfer, task), seconds)

    async def mask(self, task: RosterTask) -> PartyView:
        """Mask the input for a roster. An update is uploaded afterwards; statistics are in the answer.

        Raises:
            Refusal: ``not-found``: this process has not begun the attempt.
        """
        session = await self._step(task.sum, partial(self.job.party.accept, task.sum, task.roster))
        if isinstance(session, PartyView):
            return session
        view = PartyView(sum=task.sum, ready=session.ready, blank=session.input.blank, is_masked=True)
        if task.destination is None:
            masked = await asyncio.to_thread(session.masked)
            self.proofs = {session.ready.key: _proof(session)}
            return view.model_copy(update={"masked": base64.b64encode(masked).decode()})
        wanted = task.sum, task.destination.term, session.ready.key
        if self._upload is None or self._upload[0] != wanted:
            if self._upload is not None:
                self._upload[1].cancel()
            self._upload = wanted, asyncio.create_task(self._send(session, task.destination))
        return view

    async def reveal(self, task: RevealTask) -> PartyView:
        """Return the seed of the self mask, once the seal is durable.

        Raises:
            Refusal: ``not-found``: this process has not begun the attempt.
        """
        session = await self._step(task.sum, partial(self.job.party.reveal, task.sum, task.seal))
        if isinstance(session, PartyView):
            return session
        self.proofs = {session.ready.key: _proof(session)}
        return PartyView(sum=task.sum, ready=session.ready, is_masked=True, seed=session.seed.hex())

    async def close(self) -> None:
        """Cancel everything."""
        await self.training.close()
        await cancel_all([each[1] for each in (self._question, self._upload) if each])

    async def _answer(
        self,
        name: SumName,
        question: object,
        ask: Callable[[], Coroutine[Any, Any, Input | TrainerFailed]],
        wait: float,
    ) -> PartyView:
        if self._question is None or self._question[0] != question:
            self._question = question, asyncio.create_task(ask())
        running = self._question[1]
        await asyncio.wait([running], timeout=wait)
        if not running.done():
            return PartyView(sum=name)
        if isinstance(found := running.result(), TrainerFailed):
            self._question = None  # the next attempt may succeed
            return self._refusal(name, found.reason, found.message)
        async with self._steps:
            ready = self.job.party.ready(name, found)
        return PartyView(sum=name, ready=ready, blank=found.blank)

    async def _step(self, name: SumName, step: Callable[[], Session]) -> Session | PartyView:
        """Return the session after a step of the party, or the view with its refusal."""
        try:
            async with self._steps:
                return await asyncio.to_thread(step)
        except ClientError as error:
            return self._refusal(name, error.reason, str(error))
        except OSError as error:
            _log.error("round %d: the state folder cannot be used: %s", name.round, error)
            detail = f"the party's state folder cannot be used: {error.strerror}; free some space there"
            raise Refusal(ErrorCode.STORAGE_FULL, detail) from error

    def _refusal(self, name: SumName, reason: Reason, message: str) -> PartyView:
        _log.error("round %d: %s: %s", name.round, reason, message)
        return PartyView(sum=name, reason=reason, message=message[:MAX_MESSAGE])

    async def _send(self, session: Session, target: Destination) -> None:
        deadline = last_moment(asyncio.get_running_loop().time() + target.deadline_seconds, target)
        about = replace(training_in(self.job.config, session.name.round), privacy=_proof(session))
        about = replace(about, task=STATISTICS.get(session.name.purpose, about.task))
        try:
            masked = await asyncio.to_thread(session.masked)
            await until_deadline(partial(self._transfer.upload_masked, target, masked, about=about), deadline)
            self._recorder.tasks.labels(outcome=TaskState.REPORTED.value).inc(len(session.input.examples))
        except Exception as error:  # noqa: BLE001 - a bug of the client must not stop the round
            await self.training.give_up(session.input.examples, error, target)


def _proof(session: Session) -> Proof:
    """Return the protection of an input, for the audit log."""
    proof: Proof = {"masked": session.name.purpose.value, "parties": len(session.roster)}
    proof |= {"listed": [*session.peers]} if session.peers else {}
    proof |= {"epsilon": session.input.spending.epsilon} if session.input.spending else {}
    return proof | {"seal": seal_of(session.roster)}
