"""Save the end of a pod's log in a Secret before the pod is deleted.

Keeping ended pods would not do: they block the deletion of their claims, and vanish with their nodes. The aggregator's
volume would not do either, since a token for the model can read it. A Secret is readable only for those who may also
read the job's credentials.

The operator may not read Secrets, so it remembers what it has written, and its successor begins new ones. A *program*
is a role with an index, such as client 3; the logs of its successive pods share one key of a Secret.
"""

import asyncio
import logging
import secrets
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from datetime import datetime
from http import HTTPStatus
from typing import Final

from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import SECRETS
from fedjob_operator._adapters.kube.pod_logs import LogRefusedError, logged_container
from fedjob_operator._adapters.kube.pod_view import one_line, pod_uid
from fedjob_operator._api.saved_logs import PROGRAMS_PER_SECRET, SECRET_TYPE, SavedLog, newest, packed, unpacked
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.common_metadata import ObjectMetadata
from fedjob_operator._build.names import owned, unique_name
from fedjob_operator._core.state.clients import node_suffix, pod_name
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.observed import PodLog, PodPhase, PodRole, PodView
from fedjob_operator._ports import CallError
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError

log = logging.getLogger(__name__)

READS_AT_ONCE: Final = 16
READ_SECONDS: Final = 5.0
"""Limit for one log; a node that has vanished never answers."""
QUEUE_SECONDS: Final = 20.0
"""Limit for one log, including the wait for those of other pods."""
WRITE_SECONDS: Final = 10.0
MAX_PROBLEM: Final = 400
_WITHOUT_LOG: Final = (HTTPStatus.NO_CONTENT, HTTPStatus.BAD_REQUEST, HTTPStatus.NOT_FOUND)
"""Answers about a container that has never started, or is gone."""


@dataclass(eq=False)
class _Secret:
    """The wanted content of one Secret with logs, which the API server may not have yet."""

    suffix: str = field(default_factory=lambda: f"logs-{secrets.token_hex(4)}")
    data: dict[str, str] = field(default_factory=dict)
    changes: int = 0
    stored: int = 0
    """Number of changes that the API server has."""
    writing: asyncio.Lock = field(default_factory=asyncio.Lock)


@dataclass(eq=False)
class LogSaver:
    """Saves the logs of one job's pods."""

    api: KubeClient
    read: Callable[[PodView], Awaitable[PodLog]]
    clock: Callable[[], datetime]
    settings: JobSettings = field(default_factory=JobSettings)

    def __post_init__(self) -> None:
        self._secrets: list[_Secret] = []
        self._reading = asyncio.Semaphore(READS_AT_ONCE)
        self._saves_in_progress = 0
        self._has_job_finished = self._was_forbidden = self._has_warned = False

    async def save(self, job: FederatedJob, pod: PodView) -> None:
        """Save the log of each pod, or why it cannot be read. A failure must not keep a pod, so none is raised."""
        await asyncio.gather(*(self._save(job, part) for part in pod.parts))

    async def _save(self, job: FederatedJob, pod: PodView) -> None:
        if pod.role is PodRole.AGGREGATOR and is_finished(job.status):
            self._has_job_finished = True
            if job.status.completion_time and pod.since > job.status.completion_time:
                return  # it only served the model, and would push the log of the rounds out
        self._saves_in_progress += 1
        try:
            if pod_log := await self._log(job, pod):
                async with asyncio.timeout(WRITE_SECONDS):
                    await self._write(job, self._add(pod_log, pod.node))
        except (ApiError, TimeoutError) as error:
            level = logging.DEBUG if self._has_warned else logging.WARNING
            self._has_warned = True
            log.log(level, "cannot save the logs of deleted pods: %s", str(error) or "the API server is too slow")
        finally:
            self._saves_in_progress -= 1
            # A finished job may stay for years, so free the memory of all that has been stored.
            if self._has_job_finished and not self._saves_in_progress:
                self._secrets = [secret for secret in self._secrets if secret.stored < secret.changes]

    async def _log(self, job: FederatedJob, pod: PodView) -> SavedLog | None:
        """Return the entry of a pod; ``None`` if there is nothing to tell."""
        text = problem = ""
        try:
            async with asyncio.timeout(QUEUE_SECONDS), self._reading, asyncio.timeout(READ_SECONDS):
                text = (await self.read(pod)).text
        except LogRefusedError as error:
            is_forbidden = error.status == HTTPStatus.FORBIDDEN
            is_reported_already = is_forbidden and self._was_forbidden
            if error.status in _WITHOUT_LOG or is_reported_already:
                return None
            self._was_forbidden |= is_forbidden
            problem = "it may not get pods/log; see the chart's value rbac.podLogs" if is_forbidden else str(error)
        except (CallError, TimeoutError) as error:
            problem = str(error) or "the pod's node did not answer in time"
        if not text and not problem:
            return None
        return SavedLog(
            role=pod.role.value,
            index=pod.index,
            pod=pod_name(job.metadata.name, pod.role, pod.index, pod.ordinal, pod.node),
            uid=pod_uid(pod.incarnation),
            container=logged_container(pod),
            at=pod.since if pod.phase is PodPhase.EXITED else self.clock(),
            text=text,
            problem=one_line(problem, MAX_PROBLEM),
        )

    def _add(self, entry: SavedLog, node: int) -> _Secret:
        """Add an entry to the earlier ones of its program; return their Secret."""
        key = f"{entry.role}-{entry.index}{node_suffix(node)}"
        secret = next((secret for secret in self._secrets if key in secret.data), None)
        if secret is None:
            if not self._secrets or len(self._secrets[-1].data) >= PROGRAMS_PER_SECRET:
                self._secrets.append(_Secret())
            secret = self._secrets[-1]
        earlier_entries = unpacked(secret.data[key]) if key in secret.data else ()
        secret.data[key] = packed(newest([*earlier_entries, entry]))
        secret.changes += 1
        return secret

    async def _write(self, job: FederatedJob, secret: _Secret) -> None:
        """Store a Secret. One request serves all pods that have waited for the previous one."""
        needed = secret.changes
        namespace = job.metadata.namespace
        async with secret.writing:
            if secret.stored >= needed:
                return
            changes = secret.changes
            name = unique_name(job, secret.suffix)
            document = owned(job, "v1", "Secret", name, type=SECRET_TYPE, data=dict(secret.data))
            document = ObjectMetadata.of_job(job, self.settings).added_to(document)
            should_exist = secret.stored > 0
            write = self.api.replace if should_exist else self.api.create
            write_otherwise = self.api.create if should_exist else self.api.replace
            try:
                await write(SECRETS, namespace, document)
            except ApiRefusedError as error:
                if not (error.is_absent or error.is_conflict):  # somebody has deleted it, or an answer was lost
                    raise
                await write_otherwise(SECRETS, namespace, document)
            secret.stored = changes
