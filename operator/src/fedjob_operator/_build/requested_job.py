"""Build the job for an analysis that a researcher asks for in a project.

The researcher's machine builds it first, and signs its *subject*: a digest of all that the job may ask of the sites.
``fedjob federation serve``, or the operator, builds it again from the hub's queue, and runs it. The sites refuse the
job unless both have the same subject, so nothing here may depend on the machine.
"""

from collections.abc import Mapping
from typing import Any, Final

from pydantic import ValidationError

from fedjob_operator._api.problems import problems_of
from fedjob_operator._api.resolve import layout
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import Document, dump
from fedjob_operator._api.v1alpha1 import API_VERSION, KIND, REQUEST_ANNOTATION, FederatedJob
from fedjob_operator._build.job_scope import Pins, analysis_of
from fedjob_operator._validation.contradictions import spec_problems
from fedjob_operator._validation.rules import unsupported_on_cluster
from fedjob_protocol._codes.errors import FedJobError, shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.analyses import analysis_in
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.project_api import MAX_FAILURE, QueuedRequest, RequestFailure
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._federation.requested_analysis import RequestedAnalysis
from fedjob_protocol._federation.requests import request_subject
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol.wire import integral

MAX_STEM: Final = 28
"""The characters of a job's name before its number. The rest is room for that, and for a suffix on a cluster."""
MAX_PROBLEMS: Final = 5


class UnfitRequestError(FedJobError):
    """No job can be built for a request."""

    @property
    def failure(self) -> RequestFailure:
        """The error as the researcher gets it from the hub."""
        return RequestFailure(reason=Reason.INVALID_SPEC, message=str(self)[:MAX_FAILURE])


def parse_analysis(document: Mapping[str, Any]) -> RequestedAnalysis:
    """Return the analysis of a request, or raise `UnfitRequestError`."""
    try:
        return RequestedAnalysis.model_validate(document)
    except ValidationError as error:
        raise UnfitRequestError(shortened(problems_of(error, RequestedAnalysis), MAX_PROBLEMS, "; ")) from None


def requested_job(analysis: RequestedAnalysis, project: Project, federation: str) -> FederatedJob:
    """Return the valid job for an analysis, or raise `UnfitRequestError`."""
    if analysis.workload not in project.workloads:
        problem = f"project {project.name} allows {', '.join(project.workloads)}, but not {analysis.workload}"
        raise UnfitRequestError(f"{problem}; ask the coordinator to propose an amendment")
    spec = _as_stored(_spec(analysis, project, federation))
    metadata = {"name": analysis.name or project.name}
    try:
        job = FederatedJob.from_document({"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": spec})
    except ValidationError as error:
        raise UnfitRequestError(shortened(problems_of(error, FederatedJob), MAX_PROBLEMS, "; ")) from None
    if problems := spec_problems(job.spec) or unsupported_on_cluster(job.spec):
        raise UnfitRequestError(shortened(problems, MAX_PROBLEMS, "; "))
    return job


def subject_of(job: FederatedJob) -> str:
    """Return the digest that a researcher signs for a job of `requested_job`."""
    return request_subject(_scope_of(job))


def may_wait_for_people(queued: QueuedRequest, project: Project, federation: str) -> bool:
    """Return whether the sites may ask their stewards about a request. Only they know what these have approved."""
    if queued.request.exception is not None:
        return True
    if queued.is_trusted:
        return False
    try:
        job = requested_job(parse_analysis(queued.analysis), project, federation)
        return project.listed_as(analysis_in(_scope_of(job))) is None
    except (UnfitRequestError, ValueError):  # it fails at once
        return False


def _scope_of(job: FederatedJob) -> JobScope:
    metadata = job.metadata.model_copy(update={"uid": "requested"})  # the subject leaves it out
    accepted = job.model_copy(update={"metadata": metadata, "status": FederatedJobStatus(layout=layout(job.spec))})
    return analysis_of(accepted, Pins(job.spec.rounds, code=None, init_from=None))


def queued_job(queued: QueuedRequest, project: Project, federation: str) -> FederatedJob:
    """Return the job for a request in the hub's queue, or raise `UnfitRequestError`."""
    job = requested_job(parse_analysis(queued.analysis), project, federation)
    if subject_of(job) != queued.request.subject:
        remedy = "install the version of fedjob that the hub has, and run it again"
        raise UnfitRequestError(f"the signature is for another job than this analysis gives at the hub; {remedy}")
    name = queued.label if queued.request.trial else f"{job.metadata.name[:MAX_STEM]}-{queued.number}"
    metadata = job.metadata.model_copy(update={"name": name, "annotations": {REQUEST_ANNOTATION: queued.request.id}})
    return job.model_copy(update={"metadata": metadata})


def _spec(analysis: RequestedAnalysis, project: Project, federation: str) -> Document:
    external = {"federation": federation, "project": project.name, "members": list(project.sites)}
    spec: Document = {
        "rounds": analysis.rounds,
        "model": dump(analysis.model),
        "strategy": dump(analysis.strategy),
        "data": {"name": project.data, "parameters": analysis.table},
        "clientGroups": [{"name": "sites", "external": external}],
    }
    if len(project.sites) >= MIN_PARTIES:
        spec["privacy"] = {"secureAggregation": {}, "columns": [dump(column) for column in analysis.columns] or None}
    if analysis.patience_rounds:
        spec["objective"] = {"metric": "loss", "mode": "Min"}
        spec["stop"] = {"patienceRounds": analysis.patience_rounds}
    return spec


def _as_stored(value: Any) -> Any:
    """Return JSON that an API server stores unchanged. It would write 30.0 as 30, which has another digest."""
    if isinstance(value, Mapping):
        return {name: _as_stored(item) for name, item in value.items() if item is not None}
    if isinstance(value, list):
        return [_as_stored(item) for item in value]
    return integral(value)
