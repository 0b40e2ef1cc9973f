"""Create a FederatedJob for each analysis that a researcher has asked a Federation's hub for.

The hub lists a request until it ends. A job's name follows from its request, so the API server refuses a second one,
whichever operator is killed when. Once a job has announced itself, the hub lets no other serve its request.
"""

import asyncio
import logging
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlencode

from pydantic import ValidationError

from fedjob_operator._adapters.hub import call_peer, parse_view
from fedjob_operator._adapters.kube.documents import JOBS, name_of, uid_of
from fedjob_operator._adapters.kube.hubs import Hubs
from fedjob_operator._api.types import ConditionType, Document
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.hub import HubObjects
from fedjob_operator._build.requested_job import UnfitRequestError, queued_job
from fedjob_operator._core.federation.projects import failure_for_researcher, request_of
from fedjob_operator._ports import CallError
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.admin_api import HubAccess
from fedjob_protocol._federation.project_api import QueuedRequest, RequestFailure, RequestQueue
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._federation.routes import QUEUE_PATH, REQUEST_FAILURE_PATH
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError

log = logging.getLogger(__name__)
POLL_SECONDS: Final = 10
"""The longest wait for a change of the queue. A job that has ended without telling the hub is noticed after it."""
RETRY_SECONDS: Final = 2.0
MAX_QUEUE_BYTES: Final = 64 << 20
_DELETED: Final = RequestFailure(reason=Reason.STOPPED, message="its job was deleted or replaced; run it again")
_NOT_CREATED: Final = RequestFailure(
    reason=Reason.POD_REFUSED, message="the cluster refuses its job; ask the coordinator to read the operator's log"
)


@dataclass(eq=False)
class RequestedJobs:
    """Follows the queue of one hub."""

    hubs: Hubs

    def __post_init__(self) -> None:
        self._hub: tuple[HubObjects, HubAccess] | None = None
        self._has_hub = asyncio.Event()

    def follow(self, objects: HubObjects, access: HubAccess | None) -> None:
        """Set the hub to ask; ``None`` while it has no projects, or does not answer."""
        self._hub = (objects, access) if access else None
        if access:
            self._has_hub.set()
        else:
            self._has_hub.clear()

    async def run(self) -> None:
        """Serve the queue until cancelled."""
        tag = ""
        while await self._has_hub.wait():
            if self._hub is None:
                continue
            objects, access = self._hub
            try:
                tag = await self._serve_queue(objects, access, tag)
            except Exception as error:
                is_bug = not isinstance(error, ApiError | CallError)
                name = objects.federation.metadata.name
                log.warning("serving the requests of federation %s failed, retrying: %s", name, error, exc_info=is_bug)
                tag = ""
                await asyncio.sleep(RETRY_SECONDS)

    async def _serve_queue(self, objects: HubObjects, access: HubAccess, tag: str) -> str:
        """Wait until the queue has another tag, give each request its job, and return the new tag."""
        session = self.hubs.session
        query = "?" + urlencode({"wait": POLL_SECONDS, "seen": tag}) if tag else ""
        raw = await call_peer(session, access, "GET", QUEUE_PATH + query, wait=POLL_SECONDS, most=MAX_QUEUE_BYTES)
        queue = parse_view(RequestQueue, raw)
        for queued in queue.requests:
            if failure := await self._keep_job(objects, queued, queue.projects[queued.project]):
                path = REQUEST_FAILURE_PATH.format(request=queued.request.id)
                await call_peer(session, access, "PUT", path, body=failure.model_dump_json(by_alias=True))
        return queue.tag

    async def _keep_job(self, objects: HubObjects, queued: QueuedRequest, project: Project) -> RequestFailure | None:
        """Create the job of a request unless it has had one; return why the request can have no result."""
        federation = objects.federation.metadata
        try:
            wanted = objects.job_for(queued_job(queued, project, federation.name))
        except UnfitRequestError as error:
            return error.failure
        if existing := await self.hubs.api.get(JOBS, federation.namespace, name_of(wanted)):
            return _failure_of(existing, queued)
        if queued.job is not None:
            return _DELETED
        try:
            await self.hubs.api.create(JOBS, federation.namespace, wanted)
        except ApiRefusedError as error:
            if error.is_conflict:  # an earlier attempt has arrived after all
                return None
            log.warning("cannot create job %s, which needs the chart's rbac.projects: %s", name_of(wanted), error)
            return _NOT_CREATED
        log.info(
            "created job %s/%s for researcher %s", federation.namespace, name_of(wanted), queued.request.researcher
        )
        return None


def _failure_of(document: Document, queued: QueuedRequest) -> RequestFailure | None:
    """Return why an existing job will not serve its request, in case that the job cannot tell the hub itself."""
    try:
        job = FederatedJob.from_document(document)
    except ValidationError:
        return _DELETED
    if request_of(job) != queued.request.id or queued.job not in (None, uid_of(document)):
        return _DELETED
    is_refused = not job.status.layout and job.status.reason in (Reason.INVALID_SPEC, Reason.INVALID_POD_TEMPLATE)
    if is_refused or job.status.holds(ConditionType.FAILED):
        log.warning("job %s of a researcher cannot run: %s", job.metadata.name, job.status.message)
        return failure_for_researcher(job.metadata.name, job.status)
    return None
