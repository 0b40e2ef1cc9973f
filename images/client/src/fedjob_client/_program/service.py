"""The state of a running client, which its HTTP routes call: the loaded job, its steps, and the connection.

A client in a pod or a local run gets its job at its start. A member, which takes jobs from another organisation's
server, is a subclass in the site's agent. A party's *handshake* is the exchange of masks with the others.
"""

import logging
import os
import uuid
from typing import Any, Literal

import aiohttp

from fedjob_client._cuda.choice import simple_backend
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.outgoing import Proof, TaskKind
from fedjob_client._program.backend import gpu_use, job_backend
from fedjob_client._program.data_info import data_info
from fedjob_client._program.hosted import LoadedHost
from fedjob_client._program.loading import JobLoader
from fedjob_client._program.pulse import Pulse
from fedjob_client._program.steps import Steps
from fedjob_client._secure.handshake import Handshake
from fedjob_client._secure.job import SecureJob, party_of
from fedjob_client._secure.party import Party
from fedjob_client._secure.rosters import needed_peers
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client._tasks.transfer.aggregator import Transfer
from fedjob_client._tasks.turns import Turns
from fedjob_client.settings import Settings
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import ClientInfo, Dismissal, ModelOrigin
from fedjob_protocol.config import TERMINATION_LOG_VARIABLE, ClientConfig, Role

_log = logging.getLogger(__name__)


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
        self.worker = Worker(hides_details=self._hides_errors)
        self.transfer = Transfer(session, job_uid="none", roots=settings.server_urls, recorder=recorder)
        self.loaded: Loaded | None = None
        self.host: LoadedHost | None = None
        self._steps: Steps | None = None
        self._last_info: ClientInfo | None = None
        """It stays valid while a new trainer is created."""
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

    def backend(self) -> Literal["cpu", "gpu"]:
        """Return the device that the trainer computes on, or that of simple trainings if there is no job."""
        if self.host is not None:
            return self.host.info.backend
        if self.loaded is None:
            return simple_backend(self.settings.device)
        return job_backend(self.loaded.config, self.loaded.trainer)

    def info(self) -> ClientInfo:
        """Describe this client, or the first one of a host."""
        if self.host is not None:
            return self.host.info.model_copy(update={"has_pulse": self.pulse is not None})
        loaded = self.loaded
        is_replacing_trainer = loaded is not None and loaded.current_trainer is None
        if is_replacing_trainer and self._last_info is not None:
            return self._last_info
        index = self.settings.index or 0
        config = None if loaded is None else loaded.config
        self._last_info = ClientInfo(
            job_uid=config.job_uid if config else None,
            role=config.role if config else Role.TRAINER,
            index=config.index if config else index,
            name=config.name if config else f"client-{index}",
            backend=self.backend(),
            identity=self.handshake.job.party.identity.public if self.handshake else None,
            has_pulse=self.pulse is not None,
            needed_peers=needed_peers(self.settings.site.require.secure_aggregation),
            **({} if loaded is None else self._job_info(loaded)),
        )
        return self._last_info

    async def take_job(self, _config: ClientConfig, /) -> None:
        """Raise `Refusal`: only a member is assigned a job."""
        raise Refusal(ErrorCode.FORBIDDEN, "this client got its job when it was started")

    async def dismiss(self, notice: Dismissal) -> bool:
        """Take the notice that the job has ended or goes on without this client; return false to be asked again."""
        is_late = notice.reason == Reason.LATE_JOINER
        if not is_late:
            await self._release_job()
        if notice.model is not None and not await self._keep_model(notice.model):
            _log.info("the job is finished; still fetching its final model")
            return False
        if is_late:
            _log.warning("dismissed: %s: %s", notice.reason, quote(notice.message))
        else:
            _log.info("the job is finished: %s: %s", quote(notice.reason), quote(notice.message))
        return True

    async def close(self) -> None:
        """Stop all steps, and refuse all waiting calls. May be called twice."""
        if self._steps is not None:
            await self._steps.close()
        self.worker.stop_waiting()

    def _begin_host(self, host: LoadedHost) -> None:
        self.host = host
        turns = Turns(host.clients, os.environ.get(TERMINATION_LOG_VARIABLE), worker=self.worker)
        self._take_steps(turns, config=host.config, asked=host.config, party=host.party)
        self.steps.observe = host.observe

    def _begin(self, loaded: Loaded, asked: ClientConfig, party: Party | None) -> None:
        """Start to work for a job; ``asked`` is its configuration before the site's policy was applied."""
        self.loaded = loaded
        self.transfer.model = loaded.model
        self._take_steps(Turns(loaded, termination_log=None, worker=self.worker), loaded.config, asked, party)

    def _take_steps(self, turns: Turns, config: ClientConfig, asked: ClientConfig, party: Party | None) -> None:
        """Get ready for a job's steps. ``turns`` runs the code of its clients, one at a time."""
        self.worker.hides_details = self._hides_errors or config.privacy is not None
        self.transfer.job_uid = config.job_uid
        site = self.settings.site
        handshake = None
        if party is not None:
            order = self.loaded.context.column_order if self.loaded else None
            handshake = Handshake(SecureJob(config=asked, party=party, site=site, note=self._note, order=order))
        self._steps = self._new_steps(config, turns, handshake)

    def _new_steps(self, config: ClientConfig, turns: Turns, handshake: Handshake | None) -> Steps:
        site = self.settings.site
        return Steps(config, turns, self.transfer, self.recorder, site, handshake, is_member=self.is_outside)

    @property
    def _hides_errors(self) -> bool:
        """True if the server learns only the type of a trainer's exception, whose message may quote the data."""
        return False

    def _job_info(self, loaded: Loaded) -> dict[str, Any]:
        """Return the fields of `info` about a job's data and machine."""
        return {**data_info(loaded), **gpu_use(loaded.config, loaded.trainer)}

    def _note(
        self, task: TaskKind, number: int | None, refused: str | None, sent: int, privacy: Proof | None = None
    ) -> None:
        """Record what belongs to no message, such as the spending of a budget. Only a member has an audit log."""

    async def _release_job(self) -> None:
        """Free what a finished job holds."""
        if self.loaded is not None:
            self.loaded.end_script()  # it would hold its GPU until the next job
        if self.handshake is not None:
            await self.handshake.end()

    async def _keep_model(self, _model: ModelOrigin, /) -> bool:
        """Return false while the final model is being fetched. Only a member keeps it."""
        return True
