"""Protect a job's pods from autoscalers while they work on a round, and release those that stay idle.

A background task does this, so the job never waits for it. A pod keeps its protection for `IDLE_SECONDS` after its last
work, so that short rounds cause no requests.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import PODS, uid_of
from fedjob_operator._adapters.kube.pod_cache import PodCache
from fedjob_operator._adapters.kube.pod_view import pod_uid
from fedjob_operator._api.resolve import evaluation_modes
from fedjob_operator._api.status import has_ended
from fedjob_operator._api.types import EvaluationMode, IntentState
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import pod_name, training_pods
from fedjob_operator._core.state.observed import PodPhase, PodRole, PodView
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError
from fedjob_protocol._kubernetes.pods.protection import protection_patch

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 5.0
IDLE_SECONDS: Final = 600.0


def working_pods(job: FederatedJob, pods: list[PodView]) -> list[PodView]:
    """Return the pods whose loss would undo work on the current round."""
    current = job.status.current_round
    if current is None or current.state is IntentState.PROVISIONING or has_ended(job.status):
        return []
    roles = {PodRole.AGGREGATOR}
    if current.state is IntentState.EVALUATING:
        roles.add(PodRole.EVALUATOR)
        if EvaluationMode.CLIENTS in evaluation_modes(job.spec):
            roles.add(PodRole.CLIENT)
    participants = set(training_pods(job, current, current.selected).values())
    return [pod for pod in pods if pod.role in roles or (pod.role is PodRole.CLIENT and pod.index in participants)]


@dataclass(slots=True, kw_only=True)
class _Activity:
    idle_since: datetime
    is_protected: bool | None = None
    """``None`` until this operator has settled the pod's annotations."""


@dataclass(eq=False)
class Protection:
    """Keeps the annotations of one job's pods."""

    api: KubeClient
    cache: PodCache
    clock: Callable[[], datetime]

    def __post_init__(self) -> None:
        self._activities: dict[str, _Activity] = {}
        """By the unique id of each pod."""
        self._has_warned = False

    async def run(self, newest: Callable[[], FederatedJob | None]) -> None:
        """Keep the annotations up to date until cancelled. ``newest`` returns the job's latest version, if known."""
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            if job := newest():
                await self.keep(job)

    async def keep(self, job: FederatedJob) -> None:
        """Annotate the pods that have begun to work, and those that have been idle for long."""
        now = self.clock()
        running = [part for pod in self.cache.pods() if pod.phase is PodPhase.READY for part in pod.parts]
        pods = {pod_uid(pod.incarnation): pod for pod in running}
        working = {pod_uid(pod.incarnation) for pod in working_pods(job, running)}
        self._activities = {uid: self._activities.get(uid) or _Activity(idle_since=now) for uid in pods}
        for uid, activity in self._activities.items():
            is_working = uid in working
            if is_working:
                activity.idle_since = now
            is_due = is_working or (now - activity.idle_since).total_seconds() >= IDLE_SECONDS
            if not is_due or activity.is_protected == is_working:
                continue
            try:
                await self._annotate(pods[uid], is_working=is_working)
            except ApiRefusedError as error:
                self._warn(error)
            except ApiError as error:
                log.debug("cannot annotate the pods of job %s: %s; trying again", self.cache.key, error)
                return
            activity.is_protected = is_working

    async def _annotate(self, pod: PodView, *, is_working: bool) -> None:
        key = self.cache.key
        name = pod_name(key.name, pod.role, pod.index, pod.ordinal, pod.node)
        document = await self.api.get(PODS, key.namespace, name)
        if document is None or uid_of(document) != pod_uid(pod.incarnation):
            return
        if patch := protection_patch(document, is_working=is_working):
            await self.api.patch(PODS, key.namespace, name, patch)

    def _warn(self, error: ApiRefusedError) -> None:
        if self._has_warned or error.is_absent:
            return
        self._has_warned = True
        remedy = "let the operator patch pods, as the chart does"
        log.warning("job %s: an autoscaler may evict its pods during a round; %s: %s", self.cache.key, remedy, error)
