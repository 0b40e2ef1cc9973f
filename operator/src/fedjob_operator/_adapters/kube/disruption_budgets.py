"""Create and delete the PodDisruptionBudgets of a job's aggregators and model servers.

A background task does this, so the job never waits for them. A *leftover* is a budget with this job's name in its
labels that has lost its owner, as after a restore from a backup.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import DISRUPTION_BUDGETS, EVENTS, JobKey, job_of, meta, name_of, uid_of
from fedjob_operator._adapters.kube.events import Change, event
from fedjob_operator._adapters.kube.volumes import is_leftover
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.types import Document, as_object
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.common_metadata import ObjectMetadata
from fedjob_operator._build.disruption import covers, disruption_budgets
from fedjob_operator._build.names import MANAGER, SERVER_ROLE
from fedjob_operator._build.pods import build_pod, server_deployment
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError
from fedjob_protocol._runtime.concurrency import wait_while

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 60.0
"""Interval at which a deleted budget, or a new one of the user, is noticed."""
RETRY_SECONDS: Final = 2.0
NO_BUDGET: Final = "NoDisruptionBudget"
"""Reason of the Event about a budget that the API server refuses."""


@dataclass(eq=False)
class DisruptionBudgets:
    """Keeps the budgets of one job."""

    api: KubeClient
    key: JobKey
    settings: JobSettings
    clock: Callable[[], datetime]

    def __post_init__(self) -> None:
        self._kept: dict[str, Document] | None = None
        """The budgets that were wanted at the last success; ``None`` before it."""
        self._changed = asyncio.Event()
        self._has_warned = False
        """True while the API server refuses the budgets. They are then tried only every `CHECK_SECONDS`."""

    def notice(self, job: FederatedJob) -> None:
        """Start a check if a new status needs other budgets."""
        if disruption_budgets(job) != (self._kept or {}) and not self._has_warned:
            self._changed.set()

    async def run(self, newest: Callable[[], FederatedJob | None]) -> None:
        """Keep the budgets up to date until cancelled. ``newest`` returns the job's latest version, if it is known."""
        while True:
            self._changed.clear()
            if (job := newest()) is None or not await self.keep(job):
                await asyncio.sleep(RETRY_SECONDS)
                continue
            # The job may have changed during the requests, and then needs another pass at once.
            if self._has_warned or disruption_budgets(newest() or job) == self._kept:
                await wait_while(lambda: not self._changed.is_set(), self._changed, CHECK_SECONDS)

    async def keep(self, job: FederatedJob) -> bool:
        """Bring the budgets up to date; return false if that is worth another try soon."""
        wanted = disruption_budgets(job)
        may_have_had_budgets = job.spec.aggregator.replicas > 1 or job.status.serving is not None
        may_be_left = self._kept is None and may_have_had_budgets  # by an earlier operator
        try:
            if wanted or self._kept or may_be_left:
                await self._write(job, wanted)
        except ApiRefusedError as error:
            if wanted or self._kept:
                await self._warn(job, error)
                return True
        except ApiError as error:
            log.warning("cannot keep the PodDisruptionBudgets of job %s: %s; trying again", self.key, error)
            return False
        self._kept = wanted
        self._has_warned = False
        return True

    async def _write(self, job: FederatedJob, wanted: dict[str, Document]) -> None:
        existing = await self.api.list(DISRUPTION_BUDGETS, self.key.namespace)
        user_budgets = [
            budget for budget in existing if job_of(budget) is None and not is_leftover(budget, self.key.name)
        ]
        # The API server refuses to evict a pod with two budgets, so that of the user takes the place of ours.
        needed = {
            name_of(budget): budget
            for role, budget in wanted.items()
            if not any(covers(user_budget, self._pod_labels(job, role)) for user_budget in user_budgets)
        }
        for budget in existing:
            is_ours = job_of(budget) == self.key or is_leftover(budget, self.key.name)
            if name_of(budget) in needed:
                del needed[name_of(budget)]  # it need not be created
            elif is_ours:
                await self.api.delete(DISRUPTION_BUDGETS, self.key.namespace, name_of(budget), uid=uid_of(budget))
        common = ObjectMetadata.of_job(job, self.settings)
        for budget in needed.values():
            try:
                await self.api.create(DISRUPTION_BUDGETS, self.key.namespace, common.added_to(budget))
            except ApiRefusedError as error:
                if error.reason != "AlreadyExists":  # the first answer may have been lost
                    raise

    def _pod_labels(self, job: FederatedJob, role: str) -> Document:
        with suppress(ValueError):  # an invalid template has no pods
            if role == SERVER_ROLE and job.status.serving:
                pod = server_deployment(job, job.status.serving, self.settings)["spec"]["template"]
            else:
                pod = build_pod(job, CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=0), self.settings)
            pod = ObjectMetadata.of_job(job, self.settings).added_to(pod)
            return as_object(meta(pod).get("labels"))
        return {}

    async def _warn(self, job: FederatedJob, error: ApiRefusedError) -> None:
        if self._has_warned:
            return
        self._has_warned = True
        remedy = "let the operator list, create and delete poddisruptionbudgets.policy, as the chart does"
        if "denied" in str(error):  # the word of admission policies and webhooks
            remedy = "if a policy demands a label or an annotation, add it to spec.commonMetadata"
        message = (
            "the job continues, but the operator cannot manage its PodDisruptionBudget, which limits evictions; "
            f"{remedy}: {error}"
        )
        log.warning("job %s: %s", self.key, message)
        change = Change(reason=NO_BUDGET, message=message, is_warning=True)
        with suppress(ApiError):
            await self.api.create(EVENTS, self.key.namespace, event(job, change, MANAGER, self.clock()))
