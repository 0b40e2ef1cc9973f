"""Pass jobs from ``fedjob submit --federation`` to ``fedjob federation serve``, which runs them.

The submitter creates an ordinary run, and puts a *ticket*, a small file that names the run, into the federation's
folder. The ticket stays until the job ends or is stopped, so ``serve`` resumes the job after a restart.
"""

import os
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from pydantic import ValidationError
from typing_extensions import override

from fedjob._engine.execution import checked, create_run, run_job
from fedjob._engine.federation import kept_link
from fedjob._engine.plan import Plan
from fedjob._engine.runner import Runner
from fedjob._errors import FedjobError, JobStoppedError, ProgramError, UsageError, file_errors
from fedjob._federation.folder import FederationFolder
from fedjob._federation.hub import POLL_SECONDS, START_SECONDS
from fedjob._local.folder import MANIFEST_FOLDER_ANNOTATION, RunFolder
from fedjob._observer import Observer, inform, observed_by, observer, warn
from fedjob_operator._api.resolve import federation_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.wire import Answer


class Ticket(Answer):
    """The file ``UID.json`` in the queue of a federation."""

    folder: Path
    continuation: str
    """The command or Python call with which its submitter resumes the run after stopping it."""
    problem: str = ""
    """Why `serve` could not run it. The next `serve` tries again."""

    def save(self, file: Path) -> None:
        """Write it durably."""
        with file_errors(file):
            write_durably(file, [self.model_dump_json(by_alias=True).encode()])


def check_federation(job: FederatedJob, name: str) -> None:
    """Raise `UsageError` unless a job is for this federation."""
    stated = federation_of(job.spec)
    if stated != name:
        target = f"the federation {stated}" if stated else "no federation"
        problem = f"job {job.metadata.name} is for {target}, not {name}"
        raise UsageError(f"{problem}; give its client group `external: {{federation: {name}}}`")


def hand_over(job: FederatedJob, plan: Plan, continuation: Callable[[Path], str]) -> RunFolder:
    """Create the run of a federation's job, and wait until `serve` has taken it."""
    job, plan = checked(job, plan)
    assert plan.link is not None
    federation = plan.link.folder
    if not federation.is_served():
        raise UsageError(f"the hub of {federation.name} runs without `fedjob federation serve`; use `fedjob run`")
    run = create_run(job, plan)
    file = federation.ticket_file(run.load().metadata.uid)
    Ticket(folder=run.path.resolve(), continuation=continuation(run.path)).save(file)
    deadline = time.monotonic() + START_SECONDS
    # A run has its page file once it has started, and loses its ticket once it has ended.
    while not run.page_file.exists() and (ticket := _read(file)):
        if ticket.problem:
            file.unlink(missing_ok=True)
            raise ProgramError(f"`fedjob federation serve` cannot run {run.path}: {ticket.problem}")
        if time.monotonic() > deadline or not federation.is_served():
            warn(f"warning: {run.path} has not started; it does once `fedjob federation serve {federation.name}` runs")
            break
        time.sleep(POLL_SECONDS)
    return run


def _read(file: Path) -> Ticket | None:
    try:
        return Ticket.model_validate_json(file.read_bytes())
    except (OSError, ValidationError):
        return None


class _TicketObserver(Observer):
    """Passes on the reports of one run without its rounds."""

    def __init__(self, ticket: Ticket) -> None:
        self._ticket = ticket
        self._outer = observer()

    @override
    def inform(self, text: str) -> None:
        if not text.startswith("note: "):  # a stored job has all defaults written out, which would cause false notes
            self._outer.inform(text)

    @override
    def warn(self, text: str) -> None:
        self._outer.warn(f"{self._ticket.folder}: {text}")

    @override
    def continuation(self, folder: Path) -> str:
        return self._ticket.continuation


class SubmittedJobs:
    """Runs the job of each ticket in a thread, until `close`."""

    def __init__(self, federation: FederationFolder) -> None:
        self._federation = federation
        self._is_closing = False
        self._runners: dict[Path, Runner | None] = {}  # by ticket file; None if that cannot be read

    def start_new(self) -> None:
        """Start the jobs that this process has not seen."""
        files = {*self._federation.queue.glob("*.json")}
        for file in sorted(files - self._runners.keys()):
            runner = self._runners[file] = self._runner_of(file)
            if runner:
                runner.start()
        for file in self._runners.keys() - files:
            if (runner := self._runners[file]) is None or runner.has_ended():
                del self._runners[file]

    def close(self) -> None:
        """Interrupt all jobs, and keep their tickets."""
        self._is_closing = True
        runners = [*filter(None, self._runners.values())]
        for runner in runners:
            runner.stop()
        for runner in runners:
            runner.join()

    def _runner_of(self, file: Path) -> Runner | None:
        if (ticket := _read(file)) is None:
            warn(f"warning: {file} cannot be read; delete it, and resume its run with `fedjob resume`")
            return None
        with observed_by(_TicketObserver(ticket)):
            return Runner(partial(self._work, file, ticket))

    def _work(self, file: Path, ticket: Ticket, runner: Runner) -> FederatedJob:
        try:
            job = self._run(RunFolder(ticket.folder), file.stem, runner)
        except JobStoppedError as error:
            if not self._is_closing:
                file.unlink(missing_ok=True)
                inform(f"{ticket.folder}: {error.message}")
            raise
        except Exception as error:  # nobody asks this runner for its result
            warn(f"{error}; the next start of `serve` tries again")
            with suppress(FedjobError):
                ticket.model_copy(update={"problem": str(error) or repr(error)}).save(file)
            raise
        # If the hub knows the job but not yet its end, the ticket stays, so that the next start tells it.
        at_hub = job.status.federation
        if at_hub and at_hub.analysis and at_hub.is_published is None:
            warn(f"{at_hub.message}; the next start of `serve` does that too")
        else:
            file.unlink(missing_ok=True)
        inform(f"{ticket.folder}: {job.status.phase}: {job.status.message}")
        return job

    def _run(self, run: RunFolder, uid: str, runner: Runner) -> FederatedJob:
        job = run.load() if run.job_file.exists() else None
        if job is None or job.metadata.uid != uid:
            raise JobStoppedError("the submitted run is gone; if you have moved it, use `fedjob resume`")
        if run.is_running():
            raise JobStoppedError("another process has taken over the submitted run")
        plan = Plan(
            home=Path(job.metadata.annotations[MANIFEST_FOLDER_ANNOTATION]),
            code=run.code(),
            folder=run.path,
            runs=run.path.parent,
            resume=True,
            retries=False,
            environment=dict(os.environ),
            link=kept_link(run, self._federation),
        )
        return run_job(job, plan, runner)
