"""The state of a member that a site's agent has started for one job of its federation.

Beyond the site's policy, the job and each of its steps pass the guard of the mandate, and the agent learns of refusals.
If the mandate says so, the job's code runs in a training pod.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Literal

import aiohttp
from typing_extensions import override

from fedjob_agent._member.guarded_steps import GuardedSteps
from fedjob_agent._member.mandate_guard import MandateGuard
from fedjob_agent._member.refusal_reporter import RefusalReporter
from fedjob_agent._member.service import MemberService
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.job_policy import mandate_of
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._program.loading import JobLoader
from fedjob_client._program.steps import Steps
from fedjob_client._secure.handshake import Handshake
from fedjob_client._secure.party import Party
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.training import admit
from fedjob_client._tasks.turns import Turns
from fedjob_client._tasks.work import Work
from fedjob_client.errors import ClientError
from fedjob_client.settings import Settings
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.client_api import ModelOrigin
from fedjob_protocol._runtime.concurrency import cancel_all
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.config import ClientConfig

if TYPE_CHECKING:
    from fedjob_agent._pods.training_pod import TrainingPod

POD_SECONDS: Final = 45.0
"""Longest time that a job's assignment waits for its training pod. The pod goes on starting, as a download does."""


class MandatedService(MemberService):
    """A member that refuses whatever differs from its mandate."""

    def __init__(
        self, mandate: Mandate, settings: Settings, session: aiohttp.ClientSession, recorder: MetricsRecorder
    ) -> None:
        super().__init__(settings, session, recorder)
        assert settings.state_dir is not None
        self.guard = MandateGuard(mandate, settings.state_dir)
        self._reporter = RefusalReporter(mandate, settings.site)
        self._mandate = mandate
        self._pod: TrainingPod | None = None
        """Set by the first assignment."""
        self._pod_work: Callable[[StepTask], Work] | None = None
        self._loading: asyncio.Task[Loaded] | None = None

    @override
    def backend(self) -> Literal["cpu", "gpu"]:
        if self._pod is None or self.loaded is None:
            return super().backend()
        return self._pod.facts.backend

    @override
    async def close(self) -> None:
        await super().close()
        await cancel_all([self._loading] if self._loading else [])
        if self._pod is not None:
            await asyncio.to_thread(self._pod.close)

    @override
    def _permitted(self, asked: ClientConfig) -> ClientConfig:
        self._reporter.begin_loading()
        return self.guard.permitted(self.settings.site, asked)

    @override
    async def _loaded_job(self, config: ClientConfig) -> Loaded:
        """Load the job. A pod's queue may take hours, so this raises ``unavailable`` meanwhile."""
        if self._mandate.pods is None:
            return await super()._loaded_job(config)
        loading = self._loading = self._loading or asyncio.create_task(super()._loaded_job(config))
        await asyncio.wait([loading], timeout=POD_SECONDS)
        if not loading.done():
            raise Refusal(ErrorCode.UNAVAILABLE, "the site's training pod is not ready yet")
        self._loading = None
        return loading.result()

    @override
    def _load(self, config: ClientConfig) -> Loaded:
        """Load the job.

        A site may keep a history of the rows that jobs have used, to refuse nearly equal sets. An analysis enters it
        only with its first task, since another site may still refuse it. A training enters it at once, because it
        announces its number of rows.
        """
        if self._mandate.pods:
            return self._load_in_pod(config)
        self.guard.install()
        if config.traits.trains:
            return super()._load(config)
        self.guard.pending_rows.writes.clear()  # of an earlier try, which has failed
        loaded = JobLoader(config, self.settings, pending=self.guard.pending_rows).load(config)
        admit(loaded, may_create_ledger=True)
        return loaded

    def _load_in_pod(self, config: ClientConfig) -> Loaded:
        # Other members start faster without these modules.
        from fedjob_agent._member.pod_loading import load_in_pod, pod_of  # noqa: PLC0415
        from fedjob_agent._pods.work import pod_work  # noqa: PLC0415

        self._pod = self._pod or pod_of(self._mandate)
        self._pod_work = partial(pod_work, self._pod, self.settings.site, self.recorder)
        return load_in_pod(config, self.settings, self._mandate, self._pod)

    @override
    def _refused(self, error: ClientError, why: str) -> Refusal:
        self._reporter.job_refused(error, why)
        return super()._refused(error, why)

    @override
    def _begin(self, loaded: Loaded, asked: ClientConfig, party: Party | None) -> None:
        self.guard.watch(loaded)
        super()._begin(loaded, asked, party)
        self._reporter.job_accepted()

    @override
    def _new_steps(self, config: ClientConfig, turns: Turns, handshake: Handshake | None) -> Steps:
        parts = (config, turns, self.transfer, self.recorder, self.settings.site, handshake)
        return GuardedSteps(*parts, is_member=True, guard=self.guard, pod_work=self._pod_work)

    @override
    def _job_info(self, loaded: Loaded) -> dict[str, Any]:
        fields = super()._job_info(loaded)
        if self.guard.pending_rows.writes:
            # The site has not yet recorded this job's rows, so nothing stops another job on nearly the same rows. Their
            # two counts could reveal one patient.
            fields["examples"] = None
        return fields

    @override
    def _audit(self, about: Outgoing, server: str, size: int | None = None, digest: str | None = None) -> None:
        super()._audit(about, server, size, digest)
        self._reporter.observe(about)

    @override
    async def _release_job(self) -> None:
        if self._pod is not None:
            self._pod.cancel()
        await super()._release_job()

    @override
    async def _keep_model(self, _model: ModelOrigin, /) -> bool:
        return True  # the agent fetches it


def member_service(settings: Settings, session: aiohttp.ClientSession, recorder: MetricsRecorder) -> MemberService:
    """Return the service of a member, which its mandate guards if it has one."""
    if mandate := mandate_of(settings.site):
        return MandatedService(mandate, settings, session, recorder)
    return MemberService(settings, session, recorder)
