"""End a job of a project at the first refusal, and word its failure for the researcher who waits for it.

A refusal follows from the project and the rules, which no approval of the job changes, so waiting would not help.
"""

import re
from datetime import timedelta
from typing import Final

from fedjob_operator._api.resolve import project_of
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.v1alpha1 import REQUEST_ANNOTATION, FederatedJob
from fedjob_operator._core.state.actions import Announce
from fedjob_operator._core.state.clients import site_name
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.inventory import refusal_of
from fedjob_operator._core.state.observed import Cause
from fedjob_operator._core.state.sites import lacks
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.admin_api import JobView
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._federation.project_api import MAX_FAILURE, RequestFailure

_FINAL_ERRORS: Final = frozenset({ErrorCode.BAD_REQUEST, ErrorCode.FORBIDDEN, ErrorCode.NOT_FOUND, ErrorCode.WRONG_JOB})
_ABOUT_THE_ANALYSIS: Final = frozenset(
    {
        Reason.CLIENTS_DISAGREE,
        Reason.COLLINEAR_COLUMNS,
        Reason.DATA_ERROR,
        Reason.DIVERGED,
        Reason.INVALID_SPEC,
        Reason.NOT_CONVERGED,
        Reason.REFUSED_BY_PROJECT,
        Reason.REFUSED_BY_SITE,
        Reason.REJECTED_BY_SITE,
        Reason.SEPARATION,
        Reason.SITE_REMOVED,
        Reason.STRATEGY_FAILED,
        Reason.TABLE_MISMATCH,
        Reason.TRIAL_PASSED,
    }
)
"""The failures that a researcher can act on. The messages of others describe the coordinator's machine or cluster."""


def request_of(job: FederatedJob) -> str | None:
    """Return the id of the researcher's request that a job serves. The hub verifies that claim."""
    request = job.metadata.annotations.get(REQUEST_ANNOTATION, "")
    return request if project_of(job.spec) and re.fullmatch("[0-9a-f]{32}", request) else None


def hub_refusal(context: Context) -> Cause | None:
    """Return why the hub does not take a project's job at all."""
    failure = context.seen.failures.get(Announce.KEY)
    if failure is None or failure.code not in _FINAL_ERRORS or not project_of(context.spec):
        return None
    return Cause(reason=Reason.INVALID_SPEC, message=f"the hub refuses the job: {_without_call(failure.message)}")


def site_refusal(context: Context, view: JobView) -> Cause | None:
    """Return the refusals of a project's job that the hub knows, or its cancellation."""
    if view.cancellation:
        return Cause(reason=Reason.CANCELLED, message=view.cancellation)
    refusing = [site for site in view.sites if site.verdict is Verdict.REFUSED]
    if not refusing or not project_of(context.spec):
        return None
    return Cause(reason=Reason.REFUSED_BY_SITE, message=lacks(refusing))


def member_refusal(context: Context) -> tuple[Reason, str] | None:
    """Return reason and message if a member cannot load a project's job. The hub would learn that only later."""
    if context.status.start_time is not None or not project_of(context.spec):
        return None
    for index in sorted(context.pods.joining):
        if cause := refusal_of(context.pods.clients[index], context.seen, context.now, patience=timedelta()):
            detail = _without_call(cause.message.removeprefix(f"{cause.reason}: "))
            return cause.reason, f"{site_name(context.job, index)}: {detail}"
    return None


def _without_call(message: str) -> str:
    """Remove the method and address with which the error of a call ends."""
    return re.sub(r" \([A-Z]+ \S+: [a-z-]+\)$", "", message)


def failure_for_researcher(job_name: str, status: FederatedJobStatus) -> RequestFailure:
    """Return what the researchers of a project may read about a job that has failed, or cannot be accepted."""
    reason = Reason(status.reason or "") if status.reason in frozenset(Reason) else Reason.STOPPED
    if reason in _ABOUT_THE_ANALYSIS and status.message:
        return RequestFailure(reason=reason, message=status.message[:MAX_FAILURE])
    return RequestFailure(reason=reason, message=f"{reason.description} Ask the coordinator about job {job_name}.")
