"""Interfaces of the reconcile loop to its surroundings.

The loop drives one FederatedJob, "the resource", and does all its I/O through `JobStore`, `Pods`, `Hub` and `Programs`.
On a cluster the API server provides pods and status; in ``fedjob run`` processes and a file do.
"""

from typing import Protocol

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_models import Serving
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.actions import AnyCall, CreatePod, DeletePod, FindOrigin, HubCall
from fedjob_operator._core.state.observed import ModelServersSeen, OriginSeen, PodCheck, PodLog, PodView, SharedReport
from fedjob_protocol._codes.errors import FedJobError
from fedjob_protocol.wire import Message

Answer = Message | OriginSeen | PodCheck | PodLog | ModelServersSeen | SharedReport | None
"""Result of an action; ``None`` for one that only creates or deletes something."""


class StatusConflictError(FedJobError):
    """The resource changed since it was read: read it again and decide again, never write blindly."""


class StoreUnavailableError(FedJobError):
    """The resource cannot be read or written now, for example because the disk is full; retried until it can."""


class UnreadableJobError(FedJobError):
    """The resource is not a valid FederatedJob, for example after an edit while no validation was in place.

    The store reports the error in the resource's status, if it can. The job is left alone until the resource changes.
    """


class UnreadableRestingJobError(UnreadableJobError):
    """The invalid resource is finished or suspended, so it has no deadline for which it must be read again."""


class CallError(FedJobError):
    """An action failed."""

    def __init__(self, message: str, *, code: str | None = None) -> None:
        super().__init__(message)
        self.code = code
        """Error code of the answer, or the `Reason` why a pod was refused; ``None`` without a usable answer."""


class NameInUseError(CallError):
    """An object of a deleted job still has the name; usually for a few seconds."""


class JobStore(Protocol):
    """Storage of the resource; its methods raise `StoreUnavailableError` if it cannot be read or written now."""

    async def read(self) -> FederatedJob | None:
        """Return the resource, or ``None`` when it is gone; raise `UnreadableJobError` if it is invalid."""
        ...

    async def write_status(self, job: FederatedJob, status: FederatedJobStatus) -> FederatedJob:
        """Replace the status, return the new version; raise `StatusConflictError` if ``job`` is not the newest one."""
        ...

    async def delete(self, job: FederatedJob) -> None:
        """Delete the resource, unless it is gone already; raise `CallError` if that fails."""
        ...

    async def find_origin(self, action: FindOrigin) -> OriginSeen:
        """Look for a checkpoint of another job; raise `CallError` without an answer."""
        ...


class Pods(Protocol):
    """Runtime of the programs. All methods but `pods` raise `CallError` if the request fails."""

    def pods(self) -> tuple[PodView, ...]:
        """Return the pods of the job as last seen; no I/O."""
        ...

    async def create(self, job: FederatedJob, action: CreatePod) -> None:
        """Create a pod under its deterministic name, unless it exists already."""
        ...

    async def delete(self, action: DeletePod) -> None:
        """Delete exactly this pod, unless it is gone already."""
        ...

    async def keep_volumes(self, job: FederatedJob) -> None:
        """Keep the aggregators' volumes after the job, unless the spec says otherwise; called before round 1."""
        ...

    async def serve(self, job: FederatedJob, serving: Serving) -> None:
        """Scale the job's model servers."""
        ...

    async def check(self, job: FederatedJob) -> PodCheck:
        """Check in a dry run whether the job's pods would be accepted. Its status must have layout and images."""
        ...


class Hub(Protocol):
    """The hub of a job's federation: the server that the sites connect to, and that collects their approvals."""

    code_digest: str | None
    """On one machine: digest of the code that the sites get."""
    init_digest: str | None
    """On one machine: digest of ``model.initFrom.file``."""

    async def perform(self, job: FederatedJob, action: HubCall) -> Answer:
        """Make the calls of an action; raise `CallError` without a valid answer."""
        ...

    async def forget(self, job: FederatedJob) -> None:
        """Tell the hub that a job was deleted, if it answers."""
        ...


class Programs(Protocol):
    """HTTP APIs of aggregators and clients."""

    async def perform(self, action: AnyCall) -> Message:
        """Make the call of an action; raise `CallError` without a valid answer."""
        ...
