"""Run each analysis that a researcher has asked the hub for, in ``fedjob federation serve``.

A request becomes an ordinary run in the federation's folder. The hub lists it until it ends, and the run's folder
follows from it, so a restart resumes that run. The runs of a project follow each other, and so share a fork server.
"""

import os
import threading
from contextlib import nullcontext, suppress
from functools import partial
from typing import Final
from urllib.parse import urlencode

from pydantic import ValidationError
from typing_extensions import override

from fedjob._engine.execution import run_job
from fedjob._engine.federation import HubLink
from fedjob._engine.fork_pool import borrowed_fork_server
from fedjob._engine.plan import Plan
from fedjob._engine.runner import Runner
from fedjob._errors import FedjobError, JobStoppedError
from fedjob._federation.folder import FederationFolder
from fedjob._federation.hub import LocalHub
from fedjob._local.code import Code
from fedjob._local.folder import RunFolder
from fedjob._observer import Observer, inform, observed_by, observed_thread, observer, warn
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.requested_job import UnfitRequestError, may_wait_for_people, queued_job
from fedjob_operator._core.federation.projects import failure_for_researcher
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.project_api import QueuedRequest, RequestFailure, RequestQueue
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._federation.routes import QUEUE_PATH, REQUEST_FAILURE_PATH

POLL_SECONDS: Final = 10
RETRY_SECONDS: Final = 0.5
_STOPPED: Final = RequestFailure(reason=Reason.STOPPED, message="the coordinator has stopped or deleted its run")
_BROKEN: Final = RequestFailure(
    reason=Reason.CRASHED, message="the hub's machine cannot run it; the coordinator's terminal shows why"
)


class _WarningsOnly(Observer):
    """Passes on the warnings of a run, without its steps and rounds."""

    def __init__(self) -> None:
        self._outer = observer()

    @override
    def warn(self, text: str) -> None:
        self._outer.warn(text)


class RequestedRuns:
    """Follows the hub's queue in a thread, until `close`. ``has_tls`` says whether the sites reach the hub by HTTPS."""

    def __init__(self, federation: FederationFolder, *, has_tls: bool) -> None:
        self._federation = federation
        self._link = HubLink(federation, archive=None, has_tls=has_tls)
        self._hub = LocalHub(federation)
        self._closing = threading.Event()
        self._lock = threading.Lock()
        """Keeps a runner from starting while `close` stops the others."""
        self._runners: set[Runner] = set()
        self._threads: dict[str, threading.Thread] = {}  # by request
        self._newest: dict[str, threading.Thread] = {}  # by project
        observed_thread(self._follow_queue).start()

    def close(self) -> None:
        """Interrupt all runs. The next start resumes them."""
        with self._lock:
            self._closing.set()
            runners = list(self._runners)
        for runner in runners:
            runner.stop()
        for runner in runners:
            runner.join()

    def _follow_queue(self) -> None:
        query = ""
        while not self._closing.is_set():
            # A request that is still listed after its thread has ended did not reach the hub, and gets another.
            self._threads = {request: thread for request, thread in self._threads.items() if thread.is_alive()}
            try:
                queue = RequestQueue.model_validate_json(self._hub.request("GET", QUEUE_PATH + query, None))
            except (FedjobError, ValidationError):  # `serve` reports a hub that has ended, and starts it again
                self._closing.wait(RETRY_SECONDS)
                continue
            query = "?" + urlencode({"wait": POLL_SECONDS, "seen": queue.tag})
            for queued in queue.requests:
                if queued.request.id not in self._threads:
                    self._start(queued, queue.projects[queued.project])

    def _start(self, queued: QueuedRequest, project: Project) -> None:
        # That can take days, so such a run stays out of the line.
        waits_for_people = may_wait_for_people(queued, project, self._federation.name)
        before = None if waits_for_people else self._newest.get(project.name)
        thread = observed_thread(partial(self._serve, queued, project, before, is_in_line=not waits_for_people))
        self._threads[queued.request.id] = thread
        if not waits_for_people:
            self._newest[project.name] = thread
        thread.start()

    def _serve(
        self, queued: QueuedRequest, project: Project, before: threading.Thread | None, *, is_in_line: bool
    ) -> None:
        if before:
            before.join()
        failure = self._outcome(queued, project, is_in_line=is_in_line)
        if failure and not self._closing.is_set():
            path = REQUEST_FAILURE_PATH.format(request=queued.request.id)
            with suppress(FedjobError):  # then the request stays listed
                self._hub.request("PUT", path, failure.model_dump_json(by_alias=True).encode())

    def _outcome(self, queued: QueuedRequest, project: Project, *, is_in_line: bool) -> RequestFailure | None:
        """Run the job of a request to its end, and return its failure."""
        run = RunFolder(self._federation.path / "analyses" / project.name / f"{queued.label}-{queued.request.id[:8]}")
        try:
            job = self._run(queued_job(queued, project, self._federation.name), run, queued, is_in_line=is_in_line)
        except UnfitRequestError as error:
            return error.failure
        except JobStoppedError:
            return _STOPPED
        except Exception as error:  # noqa: BLE001 - the researcher must not wait for ever
            warn(f"warning: {run.path} cannot run: {error!r}")
            return _BROKEN
        inform(f"{run.path}, for {queued.request.researcher}: {job.status.phase}: {job.status.message}")
        return failure_for_researcher(job.metadata.name, job.status) if job.status.phase is Phase.FAILED else None

    def _run(self, job: FederatedJob, run: RunFolder, queued: QueuedRequest, *, is_in_line: bool) -> FederatedJob:
        exists = run.job_file.exists()
        if queued.job is not None and not exists:
            raise JobStoppedError("its run is gone")
        plan = Plan(
            home=run.path,
            code=Code(run.path),
            folder=run.path,
            runs=run.path.parent,
            resume=exists,
            environment=dict(os.environ),
            link=self._link,
        )
        # A runner without a fork server starts its own, once the sites have approved.
        with borrowed_fork_server() if is_in_line else nullcontext() as forks:
            with self._lock, observed_by(_WarningsOnly()):
                if self._closing.is_set():
                    raise JobStoppedError("interrupted")
                runner = Runner(partial(run_job, job, plan), forks)
                self._runners.add(runner)
                runner.start()
            try:
                return runner.result()
            finally:
                with self._lock:
                    self._runners.remove(runner)
