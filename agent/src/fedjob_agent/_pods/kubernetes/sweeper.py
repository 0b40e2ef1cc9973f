"""Delete the Jobs that no member waits for. A member that is killed cannot delete its own.

While any Job remains, the agent's pod is protected from autoscalers.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from typing import Self

from fedjob_agent._pods.kubernetes.api import NamespaceApi
from fedjob_agent._pods.kubernetes.documents import JOB_LABEL, AgentPod
from fedjob_agent._pods.kubernetes.protection import protect
from fedjob_agent._pods.kubernetes.template import check_template
from fedjob_client._policy.pod_settings import read_pod_settings

_log = logging.getLogger("fedjob_client.agent")


class Sweeper:
    """Sweeps the agent's namespace. The chart allows only one site in it."""

    def __init__(self, api: NamespaceApi, agent: AgentPod) -> None:
        self._api = api
        self._agent = agent
        self._is_protected: bool | None = None

    @classmethod
    def of(cls, environment: Mapping[str, str]) -> Self | None:
        """Return ``None`` at a site without pods; raise `SettingsError` if its members could not start any."""
        settings = read_pod_settings(environment)
        if settings is None:
            return None
        check_template(settings)
        agent = AgentPod.of(environment)
        return cls(NamespaceApi(settings.service_account, environment), agent)

    async def sweep(self, running: Callable[[], Collection[str]]) -> None:
        """Delete the Jobs of all but the ``running`` jobs, also queued ones; raise `ApiError`."""
        jobs = await asyncio.to_thread(self._api.find, "jobs", labelSelector=JOB_LABEL)
        kept = running()  # only now, since a member may have started during the request
        for metadata in (job["metadata"] for job in jobs):
            if metadata["labels"][JOB_LABEL] not in kept:
                await asyncio.to_thread(self._api.delete, "jobs", metadata["name"])
                _log.info("deleted the Job %s, whose client has ended", metadata["name"])
        is_working = any(job["metadata"]["labels"][JOB_LABEL] in kept for job in jobs)
        if is_working != self._is_protected:
            await asyncio.to_thread(protect, self._api, self._agent.name, is_working=is_working)
            self._is_protected = is_working
