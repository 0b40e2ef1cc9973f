"""``fedjob run``: run a manifest or a Flower app on this machine, and print its progress and result.

The options become a `Plan` for the engine, which runs the job in another thread. This module waits for it, stops it on
Ctrl-C, and prints the command that continues an interrupted or failed run.
"""

import shlex
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from typing_extensions import override

from fedjob._cli.output import EXIT_INTERRUPTED, answer, say
from fedjob._cli.progress import Display
from fedjob._cli.run_options import RunOptions
from fedjob._cli.signals import interrupt_on_signals
from fedjob._cli.summary import program_name, summary
from fedjob._cli.terminal import Terminal
from fedjob._engine.execution import start_job
from fedjob._engine.plan import Plan
from fedjob._engine.runner import Runner
from fedjob._errors import EXIT_FAILED, JobStoppedError, UsageError, file_errors
from fedjob._flower.stages import stage_of
from fedjob._local.code import Code
from fedjob._local.folder import RunFolder
from fedjob._manifest.checks import home_of
from fedjob._manifest.reading import load_manifest
from fedjob._observer import observed_by
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._reconcile import OnChange
from fedjob_protocol._runtime.forkserver import ForkServer
from fedjob_protocol._runtime.process import host_and_port


def run(
    options: RunOptions,
    forks: ForkServer,
    *,
    folder: Path | None,
    resume: bool,
    opens_page: bool = False,
    stored: FederatedJob | None = None,
) -> int:
    """Run a job with programs that `forks` starts; return the exit code: 0 Complete, 1 Failed, 130 interrupted.

    ``stored`` is the job of a resumed run, which is used instead of the manifest.
    """
    interrupt_on_signals()
    home = home_of(options.file)
    plan = Plan(
        home=home,
        code=Code(home),
        folder=folder,
        runs=options.runs,
        resume=resume,
        events=options.events,
        mlflow=options.mlflow,
        opens_page=opens_page,
        listen=options.listen,
        include=options.include,
        environment=options.security.environment(),
    )
    with observed_by(_RunTerminal(options)):
        runner = _start(options, plan, stored, forks)
    try:
        with runner.attended():  # on Ctrl-C, stops the job and waits for its end
            runner.join()
    except KeyboardInterrupt:
        runner.stop()  # Ctrl-C may have come just before the block
    try:
        return 0 if runner.result().status.phase is Phase.COMPLETE else EXIT_FAILED
    except JobStoppedError as error:
        say(error.message)
        if runner.folder:
            answer(runner.folder.load())
        return EXIT_INTERRUPTED


def _start(options: RunOptions, plan: Plan, stored: FederatedJob | None, forks: ForkServer) -> Runner:
    file = options.file
    is_flower_app = file.is_dir()
    if is_flower_app:
        from fedjob._flower.app import AppOptions, start_app  # noqa: PLC0415 - only for a Flower app

        app = AppOptions(
            folder=file,
            overrides=options.overrides,
            run_config=options.run_config,
            substitute=options.substitute,
            output=sys.stdout,
        )
        return start_app(app, plan, forks)
    if options.substitute:
        raise UsageError(f"{file} is a manifest; --replace-aggregation is for Flower apps")
    if options.run_config:
        raise UsageError(f"{file} is a manifest; use --set, as --run-config is for Flower apps")
    return start_job(stored or load_manifest(file, options.overrides), plan, forks)


class _RunTerminal(Terminal):
    """Prints the page, the progress and the result of each job."""

    def __init__(self, options: RunOptions) -> None:
        self._options = options
        has_credentials = "@" in (options.mlflow or "")  # they must not outlast the run
        self._record = None if has_credentials else options.record()

    @override
    def continuation(self, folder: Path) -> str:
        if self._record:
            return shlex.join([program_name(), "resume", str(folder)])
        return _command(self._options, "--dir", str(folder), "--resume")

    @override
    @contextmanager
    def training(self, path: Path, /) -> Iterator[OnChange]:
        started = time.monotonic()
        folder = RunFolder(path)
        # A Flower app's ServerApp may train several times. Each time is a job, its stage, numbered from 1.
        stage = stage_of(folder.load()) if self._options.file.is_dir() else 0
        has_server_app = stage != 0
        if self._record:
            self._record.save(folder)
        else:
            with file_errors(path):
                folder.options_file.unlink(missing_ok=True)
        say(f"page: {folder.page_file.read_text(encoding='ascii')}")
        with closing(Display(folder, has_bar=not has_server_app)) as display:  # the app's output would break the bar
            yield display.update
        job = folder.load()
        for line in summary(job, folder, seconds=time.monotonic() - started):
            say(line)
        if job.status.rounds.committed > 0 and (continuation := folder.continuation()):
            say(f"continue after round {job.status.rounds.committed} with: {continuation}")
        answer(job)


def _command(options: RunOptions, *arguments: str) -> str:
    """Return the command line of a run, with further arguments."""
    words = [program_name(), "run", str(options.file)]
    if options.listen:
        words += ["--listen", host_and_port(*options.listen)]
    for option, variable in (("--tls-cert", "FEDJOB_TLS_CERT"), ("--tls-key", "FEDJOB_TLS_KEY")):
        if file := options.security.environment().get(variable):
            words += [option, file]
    if options.events:
        words += ["--tensorboard", str(options.events)]
    if options.mlflow is not None:
        words += ["--mlflow", options.mlflow]
    if options.substitute:
        words.append("--replace-aggregation")
    repeated = {"--include": options.include, "--run-config": options.run_config, "--set": options.overrides}
    for option, values in repeated.items():
        words += [word for value in values for word in (option, value)]
    return shlex.join([*words, *arguments])
