"""Run a Flower app on this machine, for ``fedjob run FOLDER`` and `FlowerApp.run`.

The app's ``ServerApp`` runs in a child process, and sends requests. Each stage is one job. When a run is resumed, the
app starts anew, and finished stages are replayed.

The app's first request describes its *project*: a name and a partial spec. The job made from these is the *outline*.
The *wanted* job is the one that the app asks for in a stage, as opposed to the one that a resumed run has stored.
"""

from collections.abc import Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO, Any

from fedjob._engine.execution import announce, caution, run_job, start_job, supervise
from fedjob._engine.listening import open_listening
from fedjob._engine.packing import packed, packed_like
from fedjob._engine.plan import Plan
from fedjob._engine.preloading import preload, trainer_libraries
from fedjob._engine.preparation import check_resumed, created, resumed, with_begun_values
from fedjob._engine.runner import Runner
from fedjob._engine.working_folders import working_folders
from fedjob._errors import FedjobError, ManifestError, ProgramError, UsageError, file_errors
from fedjob._flower.director import CHANGED, Director, replay
from fedjob._flower.overrides import clients_in, overridden, replacing_server
from fedjob._flower.process import AppError, Request, ServerProcess
from fedjob._flower.stages import SHARED, earlier, set_aside, stage_of
from fedjob._local.folder import RunFolder, choose
from fedjob._local.logs import MAX_WARNINGS
from fedjob._manifest.checks import problems_here
from fedjob._manifest.flower import app_document, app_error, check_app, document_of
from fedjob._manifest.overrides import apply_overrides
from fedjob._manifest.reading import check_document
from fedjob._observer import inform, observer, warn
from fedjob._results.progress import rounded
from fedjob._results.tracking import check_trackers
from fedjob_operator._adapters.local import LocalSettings
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import num_clients
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._validation.changes import immutable_changes
from fedjob_protocol._numerics.seeds import init_seed
from fedjob_protocol._runtime.forkserver import ForkServer
from fedjob_protocol._runtime.system import FLOWER_NEEDS_FORK, IS_UNIX


@dataclass(frozen=True, slots=True, kw_only=True)
class AppOptions:
    """A Flower app with the user's changes."""

    folder: Path
    overrides: tuple[str, ...] = ()
    run_config: tuple[str, ...] = ()
    substitute: bool = False
    """Aggregate with the nearest strategy of fedjob instead of the app's own."""
    output: IO[str] | None = None
    """Standard output of the `ServerApp`. Default: that of this process."""

    def document(self) -> dict[str, Any]:
        """Return the manifest with which the app runs without its `ServerApp`."""
        document = app_document(self.folder, self.run_config, clients_in(self.overrides), substitute=self.substitute)
        return apply_overrides(document, self.overrides)


def start_app(options: AppOptions, plan: Plan, forks: ForkServer | None = None) -> Runner:
    """Check a Flower app, and start it."""
    check_trackers(plan.events, plan.mlflow)
    if not IS_UNIX and (options.folder / "pyproject.toml").is_file():  # before the advice to install Flower
        raise app_error(options.folder, FLOWER_NEEDS_FORK)
    check_app(options.folder)
    server_fields = replacing_server(options.overrides)  # overridden fields that only work without the ServerApp
    if server_fields and not plan.resume:
        warn(f"warning: with --set {', '.join(server_fields)} the app runs as a manifest")
        return start_job(check_document(options.document()), plan, forks)
    return Runner(partial(_run_app, options, plan), forks)


def _run_app(options: AppOptions, plan: Plan, runner: Runner) -> FederatedJob:
    """Return the job of the last stage that ran."""
    try:
        with (
            closing(ServerProcess(options.folder, options.run_config, options.output, _show_initial)) as app,
            runner.stoppable(app.interrupt),
        ):
            project = app.receive()
            # The name selects the folder. Other overrides may need fields that only a stored run's whole spec has.
            metadata_overrides = [override for override in options.overrides if override.startswith("metadata.")]
            outline = check_document(document_of(project["name"], project["spec"]), metadata_overrides)
            folder = choose(outline.metadata.name, plan.folder, resume=plan.resume, parent=plan.runs)
            uses_server_app = not plan.resume or stage_of(folder.load()) != 0
            if uses_server_app:
                with ExitStack() as held:
                    return _AppRun(app, folder, options, plan, runner, project, held).serve()
    except AppError as error:
        raise _explained(error, options.folder, runner.folder) from None
    return run_job(_stored(folder.load(), outline, options), plan, runner)


def _explained(error: AppError, app: Path, folder: RunFolder | None) -> FedjobError:
    """Return the error for the user, and keep its traceback in the folder of a run that has begun."""
    if folder is None:
        return UsageError(app_error(app, error.message).message, traceback=error.traceback)
    with file_errors(folder.path), (folder.path / "logs" / "serverapp.log").open("a", encoding="utf-8") as log:
        log.write(error.traceback or f"{error.message}\n")
    remedy = f"after a correction, resume with: {observer().continuation(folder.path)}"
    return ProgramError(f"Flower app {app}: {error.message}", remedy=remedy, traceback=error.traceback)


def _stored(job: FederatedJob, outline: FederatedJob, options: AppOptions) -> FederatedJob:
    """Return the job of a run without a `ServerApp`. It keeps its spec, which a newer fedjob may write differently."""
    spec = job.spec.model_dump(mode="json", by_alias=True, exclude_defaults=True)
    spec["model"]["parameters"] |= outline.spec.model.parameters
    return check_document(document_of(outline.metadata.name, spec), options.overrides)


@dataclass(slots=True)
class _AppRun:
    """Answers the requests of one start of a ServerApp. ``held`` keeps the folder's lock from the first stage on."""

    app: ServerProcess
    folder: RunFolder
    options: AppOptions
    plan: Plan
    runner: Runner
    project: Request
    held: ExitStack
    _has_begun: bool = False

    @property
    def _shared(self) -> Path:
        return self.folder.path.resolve() / SHARED

    def serve(self) -> FederatedJob:
        """Give the app its settings, run each stage that it asks for, and return the last job."""
        outline = self._job(self.project["spec"], self.options.overrides)
        options = self.options
        clients = num_clients(outline.spec)
        if not self.project["names_clients"] and clients_in(options.overrides) is None:
            inform(f"note: the app names no number of clients; using --set 'spec.clientGroups[0].replicas={clients}'")
        if not self.plan.resume and self._shared.exists():
            raise UsageError(f"{self._shared} exists; remove it, or use --dir for another folder")
        libraries = trainer_libraries(outline, self.plan.home)
        self.app.answer(
            folder=str(self._shared),
            clients=clients,
            seed=outline.spec.seed,
            init_seed=init_seed(seed=outline.spec.seed),
            rounds=outline.spec.rounds if overridden(options.overrides, "rounds") else None,
            substitute=options.substitute,
            libraries=libraries,
        )
        while (request := self.app.receive())["kind"] != "end":
            if request["kind"] == "stage":
                job = self._run_stage(request)
                if job.status.phase is Phase.FAILED:
                    return self.folder.load()
            self.app.answer()
        self.app.answer()
        self.app.wait()
        if not self._has_begun:
            raise AppError(
                "the ServerApp ended without a round; it has to start a strategy with num_rounds of at least 1"
            )
        return self.folder.load()

    def _run_stage(self, request: Request) -> FederatedJob:
        folder = self.folder
        options = self.options
        # The app has derived this stage's seed from the user's, so a `--set spec.seed` must not replace it.
        wanted = self._job(request["spec"], (*options.overrides, f"spec.seed={request['spec']['seed']}"))
        stage = stage_of(wanted)
        if self._has_begun:
            self._check(wanted)
        else:
            lock = folder.prepare(lambda: self._check(wanted))
            self.held.callback(lock.release)
        self._has_begun = True
        finished = earlier(folder, stage)
        if finished.job_file.exists():
            inform(f"stage {stage} is finished: {finished.path}")
            self.app.answer()
            self.runner.begin(folder)
            replay(self.app)
            return finished.load()
        listening = open_listening(wanted, self.plan.listen, self.plan.environment)
        self._write(wanted)
        preload(self.runner.forks, wanted, str(self.plan.home))
        announce(wanted, folder)
        caution(request["warnings"])
        self.app.answer()
        director = Director(self.app, folder, needs_all=request["needs_all"])
        with listening or ExitStack(), working_folders(wanted, folder, self.plan.home, "") as variables:
            settings = LocalSettings(
                folder=folder.path.resolve(),
                trainer_path=str(self.plan.home),
                forks=self.runner.forks,
                listening=listening,
                environment={**self.plan.environment, "FEDJOB_FLOWER_DIR": str(self._shared), **variables},
            )
            suffix = f"-stage-{stage}" if stage > 1 else ""
            job = supervise(folder, self.plan, self.runner, partial(director.execute, settings), suffix=suffix)
        failures = director.failures
        counted = [f"the strategy went on without {len(failures)} of its replies"] if failures else []
        caution([*request["warnings"], *counted, *failures[:MAX_WARNINGS]])
        return job

    def _job(self, spec: Request, overrides: tuple[str, ...]) -> FederatedJob:
        job = check_document(document_of(self.project["name"], spec), overrides)
        if self.folder.job_file.exists():
            job = with_begun_values(job, self.folder)
        problems = [Problem(field, "the ServerApp of this run decides that") for field in replacing_server(overrides)]
        problems += problems_here(job)
        if problems:
            raise ManifestError(problems)
        return job

    def _check(self, wanted: FederatedJob) -> None:
        """Check that the stored job of a stage, if there is one, is the same."""
        folder = self.folder
        finished = earlier(self.folder, stage_of(wanted))
        if not self.plan.resume:
            if not self._has_begun:  # another run may have taken the folder while the app started
                choose(wanted.metadata.name, folder.path, resume=False)  # raises in that case
        elif finished.job_file.exists():
            stored = finished.load()
            problems = immutable_changes(stored.spec, packed_like(wanted, stored).spec)
            if wanted.spec.rounds > stored.spec.rounds:
                problems.append(Problem("spec.rounds", "cannot be raised in a stage that another one has followed"))
            if problems:
                raise ManifestError(problems)
        elif stage_of(folder.load()) == stage_of(wanted):
            check_resumed(wanted, folder)
        elif stage_of(folder.load()) > stage_of(wanted):
            raise AppError(CHANGED)

    def _write(self, wanted: FederatedJob) -> None:
        """Store the job of a stage: resume it, or move the previous stage to a subfolder and create it."""
        folder = self.folder
        stored_stage = stage_of(folder.load()) if folder.job_file.exists() else 0
        is_same_stage = stored_stage == stage_of(wanted)
        stored = folder.load() if is_same_stage else None
        wanted = packed(wanted, stored, str(self.plan.home))  # chooses how many clients share a process
        with file_errors(folder.job_file):
            if is_same_stage:
                resumed(wanted, folder)
                return
            if stored_stage:
                moved = set_aside(folder)
                inform(f"stage {stage_of(wanted)} begins; stage {stored_stage} is now in {moved.path}")
            created(wanted, folder, self.plan.home)


def _show_initial(metrics: Mapping[str, float]) -> None:
    if metrics:
        inform("  ".join(["initial model", *(f"{name} {rounded(value)}" for name, value in sorted(metrics.items()))]))
