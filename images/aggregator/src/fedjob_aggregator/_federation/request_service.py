"""Take the requests of researchers at a federation's hub, queue them for the runner, and tie each to one job.

A ``caller`` is a researcher who has logged in, or ``coordinator`` on the coordinator's port. The sites check every
request again, so these checks only answer sooner. Each method raises `Refusal`.
"""

import secrets
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from pydantic import ValidationError

from fedjob_aggregator._federation.project_service import ProjectService
from fedjob_aggregator._federation.projects import HubProject
from fedjob_aggregator._federation.requests import (
    HubRequest,
    bar_failure,
    check_limits,
    check_time,
    is_hidden,
    title_of,
    waits_for,
)
from fedjob_aggregator._federation.views import UNTAGGED, Tagged, tagged
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.admin_api import Announcement
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import JobState, Verdict
from fedjob_protocol._federation.project_api import (
    QueuedRequest,
    RequestFailure,
    RequestList,
    RequestQueue,
    RequestState,
    RequestView,
    Submission,
)
from fedjob_protocol._federation.projects import COORDINATOR
from fedjob_protocol._federation.requested_analysis import RequestedAnalysis
from fedjob_protocol._federation.requests import Request, SignedRequest, request_subject
from fedjob_protocol._http.application import describe
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._privacy.identities import is_signed_by
from fedjob_protocol._runtime.concurrency import wait_while
from fedjob_protocol.wire import MAX_MESSAGE


class RequestService:
    """Serves researchers, the coordinator and the runner."""

    def __init__(self, projects: ProjectService) -> None:
        self.projects = projects
        self._state = projects.state
        self._store = projects.state.store

    def submit(self, name: str, caller: str, submission: Submission) -> RequestView:
        """Queue a request. Its repetition returns the first one, and runs nothing again."""
        project = self.projects.project(name, caller)
        signed = self._signed(project, caller, submission.request, submission.signature)
        known = self._store.requests.get(signed.id)
        if known is None:
            analysis = _parsed(submission)
            now = self._state.timing.wall_clock()
            check_time(signed, now)
            check_limits(caller, name, self._store.requests.values(), now)
            request = self._new(project, signed, title_of(analysis))
            self._state.save_request(replace(request, analysis=submission.analysis))
        elif known.signed != signed or known.project != name:
            raise Refusal(ErrorCode.BAD_REQUEST, "the request's id was used for another one; ask again")
        self._state.reconcile_jobs()
        return self.view(name, caller, signed.id)

    def view(self, name: str, caller: str, request_id: str) -> RequestView:
        """Describe a request."""
        return tagged(self._view(self._request(name, caller, request_id)))

    def listing(self, name: str, caller: str) -> RequestList:
        """Describe the requests of all researchers of a project; for a barred one, of the others only the earlier."""
        project = self.projects.project(name, caller)
        requests = [
            _as_readable(project, caller, request)
            for request in self._store.requests_of(project.name)
            if request.signed.researcher == caller or not is_hidden(request, project, caller)
        ]
        return RequestList(requests=tuple(map(self._view, requests)))

    def cancel(self, name: str, caller: str, request_id: str) -> None:
        """End the caller's request, unless it has ended. The coordinator may end anybody's."""
        request = self._request(name, caller, request_id)
        if caller not in (COORDINATOR, request.signed.researcher):
            allowed = f"only {request.signed.researcher}, who has asked for it, or the coordinator"
            raise Refusal(ErrorCode.FORBIDDEN, f"{allowed} can cancel analysis {request.number}")
        self.fail(request_id, RequestFailure(reason=Reason.CANCELLED, message=f"{caller} has cancelled the analysis"))

    def file(self, name: str, caller: str, request_id: str, file: str) -> Path:
        """Return a result of a request."""
        request = self._request(name, caller, request_id)
        if all(info.name != file for info in request.files):
            raise Refusal(ErrorCode.NOT_FOUND, f"analysis {request.number} has no file {quote(file)} for researchers")
        return self._store.file(request, file)

    def queue(self) -> RequestQueue:
        """Return the requests that are to have a job."""
        projects = self._store.projects
        queued = [
            QueuedRequest(
                request=request.signed,
                project=request.project,
                number=request.number,
                analysis=request.analysis,
                job=request.job,
                is_trusted=self._is_trusted(projects[request.project]),
            )
            for request in self._store.open_requests()
            if request.analysis is not None
            and (request.job or projects[request.project].is_approved(self._state.members))
        ]
        documents = {request.project: projects[request.project].document for request in queued}
        return tagged(RequestQueue(tag=UNTAGGED, requests=tuple(queued), projects=documents))

    def fail(self, request_id: str, failure: RequestFailure) -> None:
        """End a request, unless it has ended."""
        request = self._store.requests.get(request_id)
        if request and request.is_open:
            self._state.save_request(replace(request, failure=failure, analysis=None))
        self._state.reconcile_jobs()

    async def changed(self, current: Callable[[], Tagged], seen: str | None, seconds: float) -> Tagged:
        """Return the ``current`` view once its tag is not ``seen``, or the time is over."""

        def has_no_news() -> bool:
            self._state.check_running()
            return current().tag == seen

        await wait_while(has_no_news, self._state.requests_changed, seconds)
        return current()

    def request_for(self, uid: str, announcement: Announcement) -> SignedRequest | None:
        """Return the request that an announced job serves, and keep every other job from serving it."""
        scope = announcement.analysis
        if scope.config.project is None and announcement.request is None:
            return None
        job = self._state.jobs.get(uid)
        if job and job.request and job.digest == scope.digest:
            is_resumed = job.has_ended and announcement.state is JobState.ACTIVE
            if not is_resumed:
                return job.request
        try:
            if announcement.request:
                return self._assign(announcement.request, uid, scope)
            return self._sign_manifest(uid, scope)
        except Refusal as refusal:
            if announcement.state is JobState.FAILED and not refusal.code.retryable:
                return None  # this refusal has failed the job, and its operator must be able to say so
            raise

    def _assign(self, request_id: str, uid: str, scope: JobScope) -> SignedRequest:
        request = self._store.requests.get(request_id)
        if request is None or request.project != scope.config.project:
            raise Refusal(ErrorCode.BAD_REQUEST, f"the job's project has no request {request_id}; delete the job")
        if request.job not in (None, uid):
            raise Refusal(ErrorCode.BAD_REQUEST, f"the job {request.job} serves this request; delete this one")
        if request.signed.subject != request_subject(scope):
            problem = f"the job differs from the one that {request.signed.researcher} has signed"
            message = f"{problem}; researcher and coordinator need the same version of fedjob"
            self.fail(request_id, RequestFailure(reason="InvalidSpec", message=message))
            raise Refusal(ErrorCode.BAD_REQUEST, message)
        self._state.save_request(replace(request, job=uid))
        return request.signed

    def _sign_manifest(self, uid: str, scope: JobScope) -> SignedRequest:
        """Add the coordinator's request for a job from a manifest."""
        project = self.projects.project(scope.config.project or "", COORDINATOR)
        subject = request_subject(scope)
        for earlier in self._store.open_requests():
            if earlier.job != uid:
                continue
            if earlier.signed.subject == subject:  # the hub was killed before it had stored the job
                return earlier.signed
            failure = RequestFailure(reason=Reason.CANCELLED, message="the job's manifest has changed")
            self.fail(earlier.signed.id, failure)
        asked = Request(
            id=secrets.token_hex(16),
            project=project.digest,
            researcher=COORDINATOR,
            signed_at=self._state.timing.wall_clock(),
            subject=subject,
        )
        signed = self._signed(project, COORDINATOR, asked, None)
        title = policy_of(scope.config).log_line(scope.config) or scope.config.job_name
        self._state.save_request(replace(self._new(project, signed, title), job=uid))
        return signed

    def _signed(self, project: HubProject, caller: str, request: Request, signature: str | None) -> SignedRequest:
        """Return a request with its verified signature. The hub signs for the coordinator."""
        if caller not in project.document.keys:
            remedy = "add that name to researchers in the project's file, and propose it again"
            raise Refusal(ErrorCode.FORBIDDEN, f"{caller} is not a researcher of {project.name}; {remedy}")
        if request.researcher != caller:
            raise Refusal(ErrorCode.FORBIDDEN, f"{caller} cannot ask in the name of {request.researcher}")
        if caller == COORDINATOR:
            signature = self._store.coordinator_key.sign(request.statement)
        if signature is None or not is_signed_by(project.document.keys[caller], request.statement, signature):
            raise Refusal(ErrorCode.FORBIDDEN, f"the request is not signed by the key of {caller} in {project.name}")
        return SignedRequest(**request.model_dump(), signature=signature)

    def _new(self, project: HubProject, signed: SignedRequest, title: str) -> HubRequest:
        now = self._state.timing.wall_clock()
        if project.has_ended(now):
            raise Refusal(ErrorCode.FORBIDDEN, f"the project {project.name} has ended; its earlier reports remain")
        numbers = [0, *(request.number for request in self._store.requests_of(project.name))]
        number = min(numbers) - 1 if signed.trial else max(numbers) + 1
        return HubRequest(
            signed=signed, project=project.name, number=number, received_at=now, title=title[:MAX_MESSAGE]
        )

    def _request(self, name: str, caller: str, request_id: str) -> HubRequest:
        project = self.projects.project(name, caller)
        request = self._store.requests.get(request_id)
        if request is None or request.project != project.name:
            raise Refusal(ErrorCode.NOT_FOUND, f"{project.name} has no request {quote(request_id)}")
        return _as_readable(project, caller, request)

    def _view(self, request: HubRequest) -> RequestView:
        lines = self._waits_for(request) if request.is_open else []
        if request.is_open:
            progress = RequestState.WAITING if lines else RequestState.RUNNING
        else:
            progress = RequestState.FAILED if request.failure else RequestState.COMPLETE
        return RequestView(
            tag=UNTAGGED,
            id=request.signed.id,
            number=request.number,
            trial_of=request.signed.project if request.signed.trial else None,
            researcher=request.signed.researcher,
            received_at=request.received_at,
            title=request.title,
            exception=request.signed.exception,
            state=progress,
            waits_for=tuple(lines),
            awaits_person=self._awaits_person(request),
            failure=request.failure,
            files=request.files,
        )

    def _waits_for(self, request: HubRequest) -> list[str]:
        state = self._state
        sites = self._store.projects[request.project].sites(state.members, state.connected)
        job = state.job_of(request)
        in_line = (other for other in self._store.open_requests() if not self._awaits_person(other))
        return waits_for(request, sites, state.job_view(job.uid) if job else None, in_line)

    def _awaits_person(self, request: HubRequest) -> bool:
        job = self._state.job_of(request) if request.is_open else None
        sites = self._state.job_view(job.uid).sites if job else ()
        return any(site.verdict is Verdict.AWAITING_APPROVAL for site in sites)

    def _is_trusted(self, project: HubProject) -> bool:
        return all(offer and offer.trusts_researchers for offer in map(self._state.offer_of, project.document.sites))


def _as_readable(project: HubProject, caller: str, request: HubRequest) -> HubRequest:
    """Return as much of a request as the caller may read."""
    _check_is_approved(project, caller, request)
    if not is_hidden(request, project, caller):
        return request
    failure = bar_failure(project, caller)
    if request.signed.researcher != caller:
        raise Refusal(ErrorCode.FORBIDDEN, failure.message)
    return replace(request, failure=failure, files=())


def _check_is_approved(project: HubProject, caller: str, request: HubRequest) -> None:
    """Until all sites have approved a researcher, allow only that person's own requests that have not run."""
    if caller == COORDINATOR or project.is_agreed_on(caller):
        return
    if request.signed.researcher != caller or request.job is not None:
        problem = f"{caller} can read the analyses of {project.name} once all its sites have approved {caller}'s key"
        raise Refusal(ErrorCode.FORBIDDEN, f"{problem}; project.sites() says who has yet to approve")


def _parsed(submission: Submission) -> RequestedAnalysis:
    try:
        return RequestedAnalysis.model_validate(submission.analysis)
    except ValidationError as error:
        remedy = "use the same version of fedjob as the coordinator"
        raise Refusal(ErrorCode.BAD_REQUEST, f"the analysis is not valid ({describe(error)}); {remedy}") from None
