"""The state of a running member: it takes jobs under the site's policy, and audits every message that it sends."""

import asyncio
import logging
import sys
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

import aiohttp
from typing_extensions import override

from fedjob_agent._member.answers import described
from fedjob_agent._member.auditor import Auditor
from fedjob_agent._member.final_model import keep_final_model
from fedjob_agent._member.joined import JoinedJob
from fedjob_agent._policy.listed import check_listed
from fedjob_agent._state.audit import AUDIT_FILE
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.workload import installed_data_part
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.job_policy import mandate_of
from fedjob_client._policy.outgoing import Outgoing, Proof, TaskKind
from fedjob_client._program.data_info import data_info
from fedjob_client._program.service import Service, load_job
from fedjob_client._remote.interface import watching_load
from fedjob_client._secure.job import party_of
from fedjob_client._secure.party import Party
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.training import admit
from fedjob_client._tasks.transfer.aggregator import TransferError
from fedjob_client._tasks.transfer.connection import SILENCE_SECONDS
from fedjob_client._training.training import announced_examples
from fedjob_client.errors import Cancelled, ClientError, public_message
from fedjob_client.settings import Settings
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import Dismissal, ModelOrigin
from fedjob_protocol._messages.registration import MemberAnswer, MemberRequest
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._runtime.concurrency import cancel_all
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import printable

_log = logging.getLogger(__name__)

HOLD_SECONDS: Final = 50.0
"""Longest time that a dismissal waits for the final model. The download goes on, and the operator asks again."""
MAX_REFUSAL: Final = 900
"""Longest reason for a refusal, in characters; it may quote the job."""


class MemberService(Service):
    """A client that registers with another organisation's server, which then assigns its jobs."""

    def __init__(self, settings: Settings, session: aiohttp.ClientSession, recorder: MetricsRecorder) -> None:
        super().__init__(settings, None, session, recorder)
        self.joined = JoinedJob(settings) if settings.site.serves_one_job and settings.state_dir else None
        """Refuses later jobs at a site without a policy file."""
        audit_file = settings.state_dir / AUDIT_FILE if settings.state_dir else None
        self._auditor = Auditor(audit_file, mandate_of(settings.site))
        self._job_lock = asyncio.Lock()
        self._job_to_load: str | None = None
        """The id of the job whose trainer may go on loading."""
        self._logged_refusal: tuple[str, str] | None = None
        self._final_downloads: dict[ModelOrigin, asyncio.Task[None]] = {}
        """Each download of a final model, until a dismissal has seen its end."""
        self.transfer.max_model_bytes = settings.site.limits.max_model_bytes
        self.transfer.proxies = settings.proxies or {}
        self.transfer.audit_with(self._audit, requires_tls=settings.tls is not None)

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

    @override
    async def take_job(self, asked: ClientConfig, /) -> None:
        """Load a job that the site accepts. Repeated requests are idempotent.

        Raises:
            Refusal: ``bad-request``: the site refuses the job, or its trainer or data cannot be used.
        """
        try:
            config = self._permitted(asked)
            party = party_of(config, self.settings)
        except ClientError as error:
            why = printable(str(error)[:MAX_REFUSAL])
            if self._logged_refusal != (asked.job_uid, why):  # the operator asks every few seconds
                self._logged_refusal = asked.job_uid, why
                _log.error("job %s is refused: %s: %s", asked.job_name, error.reason, printable(str(error)))
            raise self._refused(error, why) from error
        self._job_to_load = config.job_uid
        async with self._job_lock:
            if self.loaded is not None and self.loaded.config == config:
                return
            installed_data_part(config.data.name).load_libraries()
            loaded = await self._loaded_job(config)
            await self._end_job()
            self._begin(loaded, asked, party)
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

    @override
    async def dismiss(self, notice: Dismissal) -> bool:
        if notice.job_uid == self._job_to_load:
            self._job_to_load = None
        is_done = await super().dismiss(notice)
        if is_done and notice.reason != Reason.LATE_JOINER:
            if self.joined is not None and not self.joined.has_sessions:
                _log.info("this site has no policy, and so takes no further job; you can stop it")
            elif mandate_of(self.settings.site) is None:  # an agent starts a member for one job alone
                _log.info("this client waits for the server's next job; stop it if you do not want it to take part")
        return is_done

    @override
    async def close(self) -> None:
        self._job_to_load = None
        await self._stop_work()

    def _permitted(self, asked: ClientConfig) -> ClientConfig:
        """Return a job with the site's files and code; raise `ClientError` if the site refuses it."""
        if self.joined is not None:
            self.joined.check(asked)
        config = permitted(self.settings.site, asked)
        check_listed(self.settings.site, asked)
        return config

    async def _loaded_job(self, config: ClientConfig) -> Loaded:
        """Load a job in a thread; raise `Refusal`. A dismissal or another job ends a remote trainer's loading."""

        def watch() -> None:
            if self._job_to_load != config.job_uid:
                raise Cancelled("the job has ended at this site")

        try:
            with watching_load(watch):
                return await asyncio.to_thread(self._load, config)
        except Cancelled as error:
            _log.info("job %s is not loaded: %s", config.job_name, error)
            raise Refusal(ErrorCode.UNAVAILABLE, str(error)) from None
        except ClientError as error:
            _log.error("job %s cannot be loaded: %s: %s", config.job_name, error.reason, error)
            # The message may quote the client's files.
            why = (public_message(error) or "the client's log has the details")[:MAX_REFUSAL]
            raise self._refused(error, why) from error

    def _load(self, config: ClientConfig) -> Loaded:
        loaded = load_job(config, self.settings)
        admit(loaded, may_create_ledger=True)  # refuses demands on privacy before the job replaces the current one
        if self.joined is not None:
            self.joined.join(config)
        return loaded

    def _refused(self, error: ClientError, why: str) -> Refusal:
        """Return the answer for the server whose job is refused."""
        return Refusal(ErrorCode.BAD_REQUEST, f"{error.reason}: {why}")

    @override
    def _begin(self, loaded: Loaded, asked: ClientConfig, party: Party | None) -> None:
        self._auditor.begin(asked, loaded, self.settings.site)
        super()._begin(loaded, asked, party)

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

    async def _stop_work(self) -> None:
        await cancel_all(list(self._final_downloads.values()))
        self._final_downloads.clear()
        await super().close()

    @property
    @override
    def _hides_errors(self) -> bool:
        return self.settings.site.report.errors == "type"

    @override
    def _job_info(self, loaded: Loaded) -> dict[str, Any]:
        return data_info(loaded)  # the site's machine is its own affair

    def _audit(self, about: Outgoing, server: str, size: int | None = None, digest: str | None = None) -> None:
        self._auditor.write(about, server, size, digest)

    @override
    def _note(
        self, task: TaskKind, number: int | None, refused: str | None, sent: int, privacy: Proof | None = None
    ) -> None:
        about = Outgoing(task=task, round=number, refused=refused, sent_bytes=sent, privacy=privacy)
        self._auditor.write(about, self.transfer.server_url)

    @override
    async def _keep_model(self, model: ModelOrigin, /) -> bool:
        """Fetch the final model, for predictions and for the export of the site's own model.

        Return false if the download goes on. A further call waits for the same one.
        """
        if self.loaded is None:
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
