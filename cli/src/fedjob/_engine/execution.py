"""Run a job on this machine, from its options to its end, for ``fedjob run`` and `Job.run`.

`start_job` checks the job in the caller's thread. `run_job` then locks a folder, stores the job there and runs the
operator's loop, in the thread of a `Runner`. A federation's job also has a *link* to its hub.

The traits of a user's algorithm are found by importing it.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

from fedjob._engine.listening import algorithm_hints, join_command, open_listening, public_url
from fedjob._engine.loop import execute
from fedjob._engine.packing import packed
from fedjob._engine.plan import Plan
from fedjob._engine.preloading import preload
from fedjob._engine.preparation import check_resumed, created, resumed, with_begun_values, with_certificate
from fedjob._engine.runner import Runner
from fedjob._engine.security import TLS_CERT_VARIABLE, TLS_KEY_VARIABLE
from fedjob._engine.working_folders import working_folders
from fedjob._errors import UsageError, file_errors
from fedjob._local.checkout import checked_out, git_of, kept_in, working_folder
from fedjob._local.code import MODULES_FOLDER
from fedjob._local.downloads import fetch_missing
from fedjob._local.folder import RunFolder, choose
from fedjob._manifest.checks import check_here, flower_notes
from fedjob._manifest.flower import FLOWER_TRAINER, left_out
from fedjob._manifest.requirements import check_requirements
from fedjob._manifest.traits import with_traits
from fedjob._observer import inform, observer, option, warn
from fedjob._page.serve import PageServer
from fedjob._results.tracking import Tracking, check_trackers, trackers_of
from fedjob_operator._adapters.local import LocalSettings
from fedjob_operator._api.resolve import federation_of, scripts_of
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.lifecycle.reopening import obstacle
from fedjob_operator._core.state.clients import has_external
from fedjob_operator._reconcile import OnChange
from fedjob_operator._validation.rules import local_notes
from fedjob_protocol._runtime.forkserver import ForkServer
from fedjob_protocol._runtime.system import retry_while_busy

MAX_CLAIMS: Final = 100
"""Attempts to get a new folder while other runs of the job start."""


def start_job(job: FederatedJob, plan: Plan, forks: ForkServer | None = None) -> Runner:
    """Check a job, download its data, and return its runner, which the caller attends."""
    job, plan = checked(job, plan)
    return Runner(partial(run_job, job, plan), forks)


def checked(job: FederatedJob, plan: Plan) -> tuple[FederatedJob, Plan]:
    """Check a job and download its data; return it with its traits, and the plan with its link to a hub."""
    check_trackers(plan.events, plan.mlflow)
    federation = federation_of(job.spec)
    link = None
    if federation and plan.listen:
        raise UsageError(f"the sites of {federation} reach this job through their hub; remove {option('--listen')}")
    if plan.include and not federation:
        raise UsageError(f"{option('--include')} adds files for the sites of a federation, but the job has none")
    resumed_run = choose(job.metadata.name, plan.folder, resume=True, parent=plan.runs) if plan.resume else None
    if resumed_run:
        job = with_begun_values(job, resumed_run)
    if federation and resumed_run:
        from fedjob._engine.federation import kept_link  # noqa: PLC0415 - only for a federation
        from fedjob._federation.folder import find_folder  # noqa: PLC0415 - only for a federation

        link = kept_link(resumed_run, find_folder(federation, plan.home))
        job = _with_kept_traits(job, resumed_run.load())
    # A resumed run of a federation keeps the code that its sites approved, so the user's present files do not count.
    keeps_traits = link is not None and job.spec.strategy.traits is not None
    job, code = checked_out(job, plan.code, plan.home, resumed_run)
    plan = replace(plan, code=code)
    check_requirements(job, code)
    if not keeps_traits:
        job = with_traits(job, code, working_folder(job, code, plan.home))
    begun = job.model_copy(update={"status": resumed_run.load().status}) if resumed_run else job
    check_here(begun, working_folder(job, code, plan.home), code)
    if scripts_of(job.spec):
        from fedjob._cluster.code.script_reading import warn_of_missing_lines  # noqa: PLC0415 - only for a script

        warn_of_missing_lines(job.spec, plan.code)
    if federation and not plan.resume:
        from fedjob._engine.federation import new_link  # noqa: PLC0415 - only for a federation

        link = new_link(job, plan.home, plan.code, plan.include, sends_code=plan.sends_code)
    fetch_missing(job)
    return job, replace(plan, link=link)


def _with_kept_traits(job: FederatedJob, stored: FederatedJob) -> FederatedJob:
    strategy = job.spec.strategy.model_copy(update={"traits": job.spec.strategy.traits or stored.spec.strategy.traits})
    return job.model_copy(update={"spec": job.spec.model_copy(update={"strategy": strategy})})


def create_run(wanted: FederatedJob, plan: Plan) -> RunFolder:
    """Write a checked job to a new folder, for another process to resume."""
    with _claimed(wanted, plan) as folder:
        _store(wanted, plan, folder)
    return folder


def _store(wanted: FederatedJob, plan: Plan, folder: RunFolder) -> tuple[FederatedJob, str, Path]:
    """Write a job and its code to a locked folder; return it as it runs, its import path and its working folder."""
    link = plan.link
    if git_of(wanted.spec):
        plan = replace(plan, code=kept_in(folder, plan.code))
    start = working_folder(wanted, plan.code, plan.home)
    code_path = plan.code.write(folder.path / MODULES_FOLDER)
    has_certificate = link.has_tls if link else bool(plan.listen and plan.environment.get(TLS_CERT_VARIABLE))
    wanted = with_certificate(wanted, has_one=has_certificate)
    if link:
        wanted = link.noted_in(wanted)
        code_path = link.store(folder, code_path)
        link.warn_of_edits(plan.code)
    stored = folder.load() if plan.resume else None
    wanted = packed(wanted, stored, code_path, start)  # chooses how many clients share a process
    with file_errors(folder.job_file):
        if plan.resume:
            resumed(wanted, folder, retries=plan.retries)
        else:
            created(wanted, folder, plan.home, plan.code.folder)
    return wanted, code_path, start


def run_job(wanted: FederatedJob, plan: Plan, runner: Runner) -> FederatedJob:
    """Run a valid job to its end."""
    listening = open_listening(wanted, plan.listen, plan.environment)
    with listening or nullcontext(), _claimed(wanted, plan) as folder:
        wanted, code_path, start = _store(wanted, plan, folder)
        preload(runner.forks, wanted, code_path)
        announce(wanted, folder)
        is_flower_app = wanted.spec.client_groups[0].trainer == FLOWER_TRAINER
        omitted_parts = left_out(wanted.metadata.annotations) if is_flower_app else []
        caution(omitted_parts)
        if has_external(wanted) and listening is not None:
            inform(f"clients join with: {join_command(wanted, public_url(listening, plan.environment))}")
            for line in algorithm_hints(wanted):
                inform(line)
        with working_folders(wanted, folder, start, code_path) as variables:
            settings = LocalSettings(
                folder=folder.path.resolve(),
                trainer_path=str(start),
                code_path=code_path,
                forks=runner.forks,
                listening=listening,
                environment={**_environment(plan), **variables},
            )
            job = supervise(folder, plan, runner, partial(execute, settings, runs=plan.runs, link=plan.link))
        caution(omitted_parts)  # again, so that they stand beside the result
        return job


def _environment(plan: Plan) -> Mapping[str, str]:
    """Return the programs' environment, in a federation without the certificate.

    A hub calls its aggregators on loopback, where a certificate for the public address would not match.
    """
    unwanted = (TLS_CERT_VARIABLE, TLS_KEY_VARIABLE) if plan.link else ()
    return {name: value for name, value in plan.environment.items() if name not in unwanted}


@contextmanager
def _claimed(wanted: FederatedJob, plan: Plan) -> Iterator[RunFolder]:
    """Choose and lock the folder of a run. If another run takes a default folder first, choose the next one."""
    name = wanted.metadata.name
    for attempt in count(1):
        folder = choose(name, plan.folder, resume=plan.resume, parent=plan.runs)
        check_is_free = partial(choose, name, folder.path, resume=False)  # raises if the folder has a run
        try:
            lock = folder.prepare(partial(check_resumed, wanted, folder) if plan.resume else check_is_free)
            break
        except UsageError:
            is_taken = folder.is_running() or folder.job_file.exists()
            may_choose_another = plan.folder is None and not plan.resume
            if not is_taken or not may_choose_another or attempt == MAX_CLAIMS:
                raise
    try:
        yield folder
    finally:
        lock.release()


def announce(job: FederatedJob, folder: RunFolder) -> None:
    """Report the settings without an effect, and the folder."""
    for note in [*local_notes(job), *flower_notes(job)]:
        inform(f"note: {note}")
    inform(f"{job.metadata.name}: {folder.path}")


def caution(lines: Iterable[str]) -> None:
    """Report warnings that are part of a run's result. A command prints them with it, on standard output."""
    report = inform if observer().has_terminal else warn
    for line in lines:
        report(f"warning: {line}")


def supervise(
    folder: RunFolder,
    plan: Plan,
    runner: Runner,
    train: Callable[[OnChange], Awaitable[FederatedJob]],
    *,
    suffix: str = "",
) -> FederatedJob:
    """Call ``train`` with the page and the trackers beside it; ``suffix`` extends the run's name for these."""
    trackers = trackers_of(folder.load(), folder.path.name + suffix, plan.events, plan.mlflow)
    with closing(PageServer([folder], stop=runner.stop)) as page, ExitStack() as at_end:
        at_end.callback(page.audience.see_end)
        with file_errors(folder.path):
            folder.page_file.write_text(page.url, encoding="ascii")
            folder.continuation_file.write_text(observer().continuation(folder.path), encoding="utf-8")
        runner.begin(folder)
        if plan.opens_page:
            page.open_in_browser()
        with observer().training(folder.path) as on_change, closing(Tracking(folder, trackers)) as tracking:
            job = runner.drive(lambda: train(on_change))
            if obstacle(job.status, job.spec) or job.status.phase is Phase.COMPLETE:  # nothing is left to resume
                retry_while_busy(lambda: folder.continuation_file.unlink(missing_ok=True))
            with runner.stoppable(tracking.abandon):
                tracking.wait()
    return job
