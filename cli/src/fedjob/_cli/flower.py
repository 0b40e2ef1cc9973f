"""``fedjob run DIR``: run a Flower app, with one job for each start of a strategy."""

import os
import signal
import sys
from collections.abc import Mapping
from contextlib import ExitStack, closing

from fedjob import EXIT_INTERRUPTED, EXIT_USAGE, CommandError, file_errors, say
from fedjob._flower.director import CHANGED, Director, replay
from fedjob._flower.overrides import overridden, replacing_server
from fedjob._flower.process import AppError, Request, ServerProcess
from fedjob._flower.stages import SHARED, earlier, set_aside, stage_of
from fedjob.folder import RunFolder, choose
from fedjob.init import app_error, check_app, document_of
from fedjob.manifest import ManifestError, check_document
from fedjob.progress import rounded
from fedjob.run import (
    MAX_WARNINGS,
    RunOptions,
    announce,
    check_resumed,
    created,
    follow,
    home_of,
    open_listening,
    problems_here,
    resume_command,
    resumed,
    run,
    run_job,
)
from fedjob.tracking import check_trackers
from fedjob_operator.adapters.local import LocalSettings, trainer_libraries
from fedjob_operator.api.problems import Problem
from fedjob_operator.api.resolve import num_clients
from fedjob_operator.api.rules import immutable_changes
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.selection import init_seed
from fedjob_protocol.forkserver import ForkServer


def run_app(options: RunOptions, forks: ForkServer) -> int:
    """Run a Flower app; return the exit code.

    Raises:
        CommandError: If the app is refused, or fails.
    """
    check_trackers(options.events, options.mlflow)
    check_app(options.file)
    if (fields := replacing_server(options.overrides)) and not options.resume:
        say(f"warning: with --set {', '.join(fields)} the app runs as a manifest", stream=sys.stderr)
        return run(options, forks)
    _interrupt_on_signals()
    with closing(ServerProcess(options.file, options.run_config, sys.stdout, _show_initial)) as app:
        try:
            project = app.receive()
        except AppError as error:
            raise app_error(options.file, str(error)) from None
        # Other overrides may need fields that only the whole spec has.
        named = [each for each in options.overrides if each.startswith("metadata.")]
        outline = check_document(document_of(project["name"], project["spec"]), named)
        folder = choose(outline.metadata.name, options.folder, resume=options.resume)
        if not options.resume or stage_of(folder.load()):
            return _AppRun(app, folder, options, forks, project).run()
    return run_job(_stored(folder.load(), outline, options), options, forks)


def _stored(job: FederatedJob, outline: FederatedJob, options: RunOptions) -> FederatedJob:
    """Return the job of a run without a `ServerApp`. It keeps its spec, which a newer fedjob may write differently."""
    spec = job.spec.model_dump(mode="json", by_alias=True, exclude_defaults=True)
    spec["model"]["parameters"] |= outline.spec.model.parameters
    return check_document(document_of(outline.metadata.name, spec), options.overrides)


class _AppRun:
    def __init__(
        self, app: ServerProcess, folder: RunFolder, options: RunOptions, forks: ForkServer, project: Request
    ) -> None:
        self._app, self._folder, self._options, self._forks, self._project = app, folder, options, forks, project
        self._home, self._shared = home_of(options.file), folder.path.resolve() / SHARED
        self._held = ExitStack()
        self._has_begun = False

    def run(self) -> int:
        resume = f"resume with: {resume_command(self._options, self._folder)}"
        try:
            with self._held:
                return self._serve()
        except KeyboardInterrupt:
            say(f"interrupted; {resume}" if self._has_begun else "interrupted")
            return EXIT_INTERRUPTED
        except AppError as error:
            if error.traceback:
                say(error.traceback.rstrip(), stream=sys.stderr)
            if not self._has_begun:
                raise app_error(self._options.file, str(error)) from None
            with (
                file_errors(self._folder.path),
                (self._folder.path / "logs" / "serverapp.log").open("a", encoding="utf-8") as log,
            ):
                log.write(error.traceback or f"{error}\n")
            raise CommandError(f"Flower app {self._options.file}: {error}\nafter a correction, {resume}") from None

    def _serve(self) -> int:
        outline, options = self._job(self._project["spec"], self._options.overrides), self._options
        clients = num_clients(outline.spec)
        if not self._project["names_clients"] and overridden(options.overrides, "clientGroups") == [{}]:
            say(f"note: the app names no number of clients; using --set 'spec.clientGroups[0].replicas={clients}'")
        if not options.resume and self._shared.exists():
            raise CommandError(
                f"{self._shared} exists; remove it, or use --dir for another folder", exit_code=EXIT_USAGE
            )
        libraries = trainer_libraries(outline, self._home)
        self._app.answer(
            folder=str(self._shared),
            clients=clients,
            seed=outline.spec.seed,
            init_seed=init_seed(seed=outline.spec.seed),
            rounds=overridden(options.overrides, "rounds") and outline.spec.rounds,
            substitute=options.substitute,
            libraries=libraries,
        )
        while (request := self._app.receive())["kind"] != "end":
            if request["kind"] == "stage" and (code := self._stage(request)):
                return code
            _interrupt_on_signals()  # the engine's event loop has reset them
            self._app.answer()
        self._app.answer()
        self._app.wait()
        if not self._has_begun:
            raise AppError(
                "the ServerApp ended without a round; it has to start a strategy with num_rounds of at least 1"
            )
        return 0

    def _stage(self, request: Request) -> int:
        folder, options = self._folder, self._options
        # The app has derived the seed of this stage from the given one.
        wanted = self._job(request["spec"], (*options.overrides, f"spec.seed={request['spec']['seed']}"))
        stage = stage_of(wanted)
        if self._has_begun:
            self._check(wanted)
        else:
            self._held.enter_context(folder.prepare(lambda: self._check(wanted)))
        self._has_begun = True
        if earlier(folder, stage).job_file.exists():
            say(f"stage {stage} is finished: {earlier(folder, stage).path}")
            self._app.answer()
            replay(self._app)
            return 0
        listening = open_listening(wanted, options)
        self._write(wanted)
        announce(wanted, folder)
        _warn(request["warnings"])
        self._app.answer()
        director = Director(self._app, folder, needs_all=request["needs_all"])
        settings = LocalSettings(
            folder=folder.path.resolve(),
            trainer_path=str(self._home),
            forks=self._forks,
            listening=listening,
            environment={**os.environ, "FEDJOB_FLOWER_DIR": str(self._shared)},
        )
        with listening or ExitStack():
            code = follow(options, folder, settings, director)
        failures = director.failures
        counted = [f"the strategy went on without {len(failures)} of its replies"] if failures else []
        _warn([*request["warnings"], *counted, *failures[:MAX_WARNINGS]])
        return code

    def _job(self, spec: Request, overrides: tuple[str, ...]) -> FederatedJob:
        job = check_document(document_of(self._project["name"], spec), overrides)
        problems = [Problem(field, "the ServerApp of this run decides that") for field in replacing_server(overrides)]
        if problems := problems + problems_here(job):
            raise ManifestError(problems)
        return job

    def _check(self, wanted: FederatedJob) -> None:
        """Check that the stored job of a stage, if there is one, is the same."""
        folder, finished = self._folder, earlier(self._folder, stage_of(wanted))
        if not self._options.resume:
            if not self._has_begun:  # another run may have taken the folder while the app started
                choose(wanted.metadata.name, folder.path, resume=False)
        elif finished.job_file.exists():
            if problems := immutable_changes(finished.load().spec, wanted.spec, complete=True):
                raise ManifestError(problems)
        elif stage_of(folder.load()) == stage_of(wanted):
            check_resumed(wanted, folder)
        elif stage_of(folder.load()) > stage_of(wanted):
            raise AppError(CHANGED)

    def _write(self, wanted: FederatedJob) -> None:
        folder = self._folder
        before = stage_of(folder.load()) if folder.job_file.exists() else 0
        with file_errors(folder.job_file):
            if before == stage_of(wanted):
                resumed(wanted, folder)
                return
            if before:
                say(f"stage {stage_of(wanted)} begins; stage {before} is now in {set_aside(folder).path}")
            created(wanted, folder, self._home)


def _interrupt_on_signals() -> None:
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)


def _show_initial(metrics: Mapping[str, float]) -> None:
    if metrics:
        say("  ".join(["initial model", *(f"{name} {rounded(value)}" for name, value in sorted(metrics.items()))]))


def _warn(lines: list[str]) -> None:
    for line in lines:
        say(f"warning: {line}")
