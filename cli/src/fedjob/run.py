"""``fedjob run``, ``validate`` and ``try``: check a job, and run it on this machine."""

import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from contextlib import closing
from dataclasses import dataclass, replace
from importlib.metadata import entry_points
from pathlib import Path
from typing import Final
from uuid import uuid4

from pydantic.alias_generators import to_camel

from fedjob import EXIT_FAILED, EXIT_INTERRUPTED, EXIT_USAGE, CommandError, answer, file_errors, say, wants_json
from fedjob._flower.director import Director
from fedjob._flower.overrides import clients_in
from fedjob._flower.stages import stage_of
from fedjob._results.loading import loading_lines
from fedjob.child import run_module
from fedjob.engine import check_registration, execute, interruptible, open_address, public_url
from fedjob.folder import RunFolder, choose
from fedjob.init import FLOWER_TRAINER, LEFT_OUT_ANNOTATION, WITHOUT_SERVER, app_document
from fedjob.manifest import ManifestError, check_document, load_manifest, with_layout
from fedjob.page.serve import PageServer, open_browser
from fedjob.progress import Display
from fedjob.resumable import check_resumable
from fedjob.tracking import Tracking, check_trackers, trackers_of
from fedjob_operator.adapters.local import JobFile, LocalSettings, leader_folder, trainer_libraries
from fedjob_operator.api.problems import Problem
from fedjob_operator.api.resolve import is_newton
from fedjob_operator.api.rules import immutable_changes, local_notes, local_problems, unsupported_on_cluster
from fedjob_operator.api.status import FederatedJobStatus
from fedjob_operator.api.types import Phase
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.build.config import client_config
from fedjob_operator.core.clients import client_indices, needs_evaluator
from fedjob_operator.core.observed import PodRole
from fedjob_operator.core.rounds import training_config
from fedjob_protocol.builtin import DATA_SETS, DATA_SETS_WITH_PATH, STRATEGIES
from fedjob_protocol.config import CONFIG_VARIABLE
from fedjob_protocol.declaration import ENTRY_POINTS
from fedjob_protocol.forkserver import ForkServer
from fedjob_protocol.process import utc_now
from fedjob_protocol.registration import REGISTRATION_TOKEN_VARIABLE

MANIFEST_FOLDER_ANNOTATION = "fedjob.dev/manifest-folder"
"""Folder of the manifest, which `fedjob predict` needs for relative data paths."""
PUBLISHED: Final = ("cifar10", "mnist")
"""Data sets that the client's program can download."""
MAX_WARNINGS = 3
"""Limit of the warnings printed after a run; the logs have all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOptions:
    """Options of ``fedjob run``."""

    file: Path
    """A manifest, or the folder of a Flower app."""
    overrides: tuple[str, ...]
    folder: Path | None
    resume: bool
    events: Path | None
    """Parent folder of TensorBoard event files."""
    mlflow: str | None
    """MLflow tracking server."""
    listen: tuple[str, int] | None
    """Address of the aggregator; ``None`` means a free port of 127.0.0.1."""
    run_config: tuple[str, ...]
    """Overrides of a Flower app's own settings."""
    opens_page: bool
    """Open the page in the user's browser."""
    substitute: bool = False
    """Aggregate with the nearest strategy of fedjob instead of a Flower app's own."""


def run(options: RunOptions, forks: ForkServer) -> int:
    """Run a job with programs that `forks` starts; return the exit code: 0 Complete, 1 Failed, 130 interrupted.

    Raises:
        CommandError: If the job cannot be started.
    """
    check_trackers(options.events, options.mlflow)
    wanted = load_for_here(options.file, options.overrides, options.run_config, substitute=options.substitute)
    return run_job(wanted, options, forks)


def run_job(wanted: FederatedJob, options: RunOptions, forks: ForkServer) -> int:
    """Run a valid job; as `run`."""
    listening = open_listening(wanted, options)
    _fetch_missing(wanted)
    folder = choose(wanted.metadata.name, options.folder, resume=options.resume)
    with folder.prepare(lambda: check_resumed(wanted, folder) if options.resume else None):
        with file_errors(folder.job_file):
            if options.resume:
                resumed(wanted, folder)
            else:
                created(wanted, folder, home_of(options.file))
        announce(wanted, folder)
        _warn_of_manifest(wanted)
        if any(group.external is not None for group in wanted.spec.client_groups) and listening is not None:
            token = "FEDJOB_REGISTRATION_TOKEN=… " if _needs_token(wanted) else ""
            say(f"clients join with: {token}SERVER_URL={public_url(listening)} fedjob-client{_own_data(wanted)}")
        settings = LocalSettings(
            folder=folder.path.resolve(), trainer_path=str(home_of(options.file)), forks=forks, listening=listening
        )
        code = follow(options, folder, settings)
        _warn_of_manifest(wanted)
        return code


def announce(job: FederatedJob, folder: RunFolder) -> None:
    """Print the settings without an effect, and the folder."""
    for note in [*local_notes(job), *_flower_notes(job)]:
        say(f"note: {note}")
    say(f"{job.metadata.name}: {folder.path}")


def _warn_of_manifest(job: FederatedJob) -> None:
    """Print what the manifest of a Flower app leaves out."""
    if job.spec.client_groups[0].trainer == FLOWER_TRAINER:
        for line in [WITHOUT_SERVER, *job.metadata.annotations.get(LEFT_OUT_ANNOTATION, "").splitlines()]:
            say(f"warning: {line}")


def _own_data(job: FederatedJob) -> str:
    """Return the options for the data that external clients of a job have to name."""
    groups = [group for group in job.spec.client_groups if group.external is not None]
    data = [group.data if group.data is not None and group.data.name else job.spec.data for group in groups]
    names = {found.name for found in data if found is not None and found.name}
    if is_newton(job.spec) or "table" in names:  # only a policy can allow statistics
        return " --site site.yaml"
    return "".join(f" --data {name}=FILE" for name in sorted(names - {*DATA_SETS}))


def fetch_data(name: str, folder: Path | None = None, *, base: str | None = None, is_quiet: bool = False) -> Path:
    """Download the files of a data set that are missing, or exit with the error.

    Args:
        name: Name of the data set.
        folder: Folder for the files. Default: the one that jobs without ``data.path`` use.
        base: URL of a mirror's folder.
        is_quiet: Print nothing if all files are there.

    Returns:
        The folder.
    """
    given = {"--dir": folder, "--from": base, "--quiet": is_quiet or None}
    options = [f"{option}={value}" for option, value in given.items() if value is not None]
    command = [sys.executable, "-P", "-m", "fedjob_client.data.published", name, *options]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)  # noqa: S603 - our own program
    if done.returncode:
        sys.exit(done.returncode)
    return Path(done.stdout)


def _fetch_missing(job: FederatedJob) -> None:
    """Download the data that the job reads, so that its clients find them."""
    sources = (job.spec.data, job.spec.evaluation.data, *(group.data for group in job.spec.client_groups))
    for name in sorted({source.name for source in sources if source and source.name and source.path is None}):
        if name in PUBLISHED:
            fetch_data(name, is_quiet=True)


def _needs_token(job: FederatedJob) -> bool:
    has_members = any(group.external and group.external.members for group in job.spec.client_groups)
    return has_members or bool(os.environ.get(REGISTRATION_TOKEN_VARIABLE))


def load_for_here(
    file: Path, overrides: tuple[str, ...], run_config: tuple[str, ...] = (), *, substitute: bool = False
) -> FederatedJob:
    """Return a job that can run on this machine.

    Args:
        file: A manifest, or the folder of a Flower app.
        overrides: Overrides of fields of the manifest.
        run_config: Overrides of settings of the Flower app.
        substitute: Leave out what the manifest of the Flower app cannot do.

    Raises:
        ManifestError: If the job cannot run here, with all problems.
        CommandError: If the Flower app cannot be read.
    """
    if file.is_dir():
        job = check_document(app_document(file, run_config, clients_in(overrides), substitute=substitute), overrides)
    elif substitute:
        raise CommandError(f"{file} is a manifest; --replace-aggregation is for Flower apps", exit_code=EXIT_USAGE)
    elif run_config:
        raise CommandError(f"{file} is a manifest; use --set, as --run-config is for Flower apps", exit_code=EXIT_USAGE)
    else:
        job = load_manifest(file, overrides)
    if problems := problems_here(job) + missing_paths(job, home_of(file)):
        raise ManifestError(problems)
    return job


def problems_here(job: FederatedJob) -> list[Problem]:
    """Return the features that this machine does not support. Strategies may be installed as packages."""
    is_built_in = job.spec.strategy.name in STRATEGIES
    installed = [] if is_built_in else [entry.name for entry in entry_points(group=ENTRY_POINTS)]
    return local_problems(job, [*STRATEGIES, *installed])


def missing_paths(job: FederatedJob, folder: Path) -> list[Problem]:
    """Return the paths of data and models that do not exist.

    Args:
        job: A valid job.
        folder: Start of relative paths.
    """
    spec = job.spec
    data = {"spec.data": spec.data, "spec.evaluation.data": spec.evaluation.data}
    data |= {f"spec.clientGroups[{index}].data": group.data for index, group in enumerate(spec.client_groups)}
    paths = {f"{field}.path": source.path for field, source in data.items() if source}
    paths["spec.model.initFrom.file"] = spec.model.init_from.file if spec.model.init_from else None
    problems = [
        Problem(field, f"there is no {folder / path}")
        for field, path in paths.items()
        if path is not None and not (folder / path).exists()
    ]
    readers = [group.data for group in spec.client_groups] + ([spec.evaluation.data] if needs_evaluator(job) else [])
    needs_path = any(own is None or (own.name is None and own.path is None) for own in readers)
    if spec.data and spec.data.path is None and spec.data.name in DATA_SETS_WITH_PATH and needs_path:
        problems.append(Problem("spec.data.path", f"missing; {spec.data.name} needs the path of a file or folder"))
    return problems


def _flower_notes(job: FederatedJob) -> list[Problem]:
    """Return the settings that a Flower app ignores."""
    if job.spec.client_groups[0].trainer != FLOWER_TRAINER:
        return []
    given = sorted(job.spec.training.model_dump(exclude_defaults=True, by_alias=False).keys() - {"parameters"})
    message = "has no effect on a Flower app; change the app's own settings with --run-config"
    return [Problem(f"spec.training.{to_camel(name)}", message) for name in given]


def home_of(file: Path) -> Path:
    """Return the folder from which trainers are imported, and at which relative data paths start."""
    path = file.resolve()
    return path if path.is_dir() else path.parent


def open_listening(job: FederatedJob, options: RunOptions) -> socket.socket | None:
    """Open the address at which clients register themselves, if it is given.

    Raises:
        CommandError: If it is missing, not safe or in use.
    """
    external = {index: group.external for index, group in enumerate(job.spec.client_groups) if group.external}
    if options.listen is None:
        if not external:
            return None
        message = "its clients register at the aggregator; set its address with --listen 127.0.0.1:9000"
        raise ManifestError([Problem(f"spec.clientGroups[{min(external)}].external", message)])
    if external:
        check_registration(options.listen[0], [*external.values()])
    return open_address(*options.listen, option="--listen")


def created(wanted: FederatedJob, folder: RunFolder, home: Path) -> FederatedJob:
    """Write a new job to its folder.

    Args:
        wanted: The job.
        folder: The folder.
        home: Start of relative data paths; trainers are imported from here.

    Raises:
        OSError: If it cannot be written.
    """
    annotations = {**wanted.metadata.annotations, MANIFEST_FOLDER_ANNOTATION: str(home)}
    metadata = wanted.metadata.model_copy(
        update={"uid": str(uuid4()), "creation_timestamp": utc_now(), "annotations": annotations}
    )
    fresh = wanted.model_copy(update={"metadata": metadata, "status": FederatedJobStatus()})
    return JobFile(folder.job_file).create(fresh)


def check_resumed(wanted: FederatedJob, folder: RunFolder) -> None:
    """Check that an existing run can continue with the manifest.

    Raises:
        ManifestError: If the manifest changes what has to stay the same.
        CommandError: If the folder cannot be read.
    """
    job = folder.load()
    status = job.status
    problems = immutable_changes(
        job.spec,
        wanted.spec,
        committed=status.rounds.committed,
        complete=status.phase is Phase.COMPLETE,
        layout=status.layout,
    )
    if status.phase is Phase.FAILED and wanted.spec != job.spec:
        problems.append(Problem("spec", "cannot change after the run has failed; start a new run"))
    if wanted.metadata.name != job.metadata.name:
        problems.append(Problem("metadata.name", f"the folder has a run of {job.metadata.name}"))
    if problems:
        raise ManifestError(problems)
    if status.phase is not Phase.FAILED:
        check_resumable(folder.path, job)


def resumed(wanted: FederatedJob, folder: RunFolder) -> FederatedJob:
    """Return the job of an existing run, with the changes of the manifest."""
    job = folder.load()
    if job.status.phase is Phase.FAILED:
        say("note: a failed run is not resumed; this was its result", stream=sys.stderr)
    if wanted.spec == job.spec:
        return job
    if wanted.spec.rounds != job.spec.rounds:
        say(f"note: spec.rounds: changed from {job.spec.rounds} to {wanted.spec.rounds}", stream=sys.stderr)
    metadata = job.metadata.model_copy(update={"generation": job.metadata.generation + 1})
    return JobFile(folder.job_file).create(job.model_copy(update={"spec": wanted.spec, "metadata": metadata}))


def follow(options: RunOptions, folder: RunFolder, settings: LocalSettings, director: Director | None = None) -> int:
    """Run the job in a prepared folder, show its progress and its result, and return the exit code."""
    started = time.monotonic()
    stage = stage_of(folder.load()) if director else 0
    name = folder.path.name + (f"-stage-{stage}" if stage > 1 else "")
    trackers = trackers_of(folder.load(), name, options.events, options.mlflow)
    page = PageServer([folder], stop=lambda: os.kill(os.getpid(), signal.SIGINT))
    folder.page_file.write_text(page.url, encoding="ascii")
    resume = resume_command(options, folder)
    folder.continuation_file.write_text(resume, encoding="utf-8")
    say(f"page: {page.url}")
    if options.opens_page:
        open_browser(page.url)
    try:
        with closing(page), closing(Tracking(folder, trackers)), closing(Display(has_bar=director is None)) as display:
            job = interruptible(lambda: (director.execute if director else execute)(settings, display.update))
    except KeyboardInterrupt:
        say(f"interrupted; resume with: {resume}")
        answer(folder.load())
        return EXIT_INTERRUPTED
    continuation = _continuation(job, folder, options) if stage <= 1 else None
    folder.continuation_file.write_text(continuation or "", encoding="utf-8")
    for line in _summary(job, folder, seconds=time.monotonic() - started):
        say(line)
    if continuation:
        say(f"continue from round {job.status.rounds.committed} in a new run: {continuation}")
    answer(job)
    return 0 if job.status.phase is Phase.COMPLETE else EXIT_FAILED


def _summary(job: FederatedJob, folder: RunFolder, *, seconds: float) -> list[str]:
    """Return the result of a finished job, and the next commands."""
    status, has_failed = job.status, job.status.phase is Phase.FAILED
    lines = [f"{status.phase}: {status.message} ({seconds:.1f} s)"]
    warnings = [] if has_failed else _warnings(folder.path)
    lines += [f"warning: {warning}" for warning in warnings[:MAX_WARNINGS]]
    if has_failed or len(warnings) > MAX_WARNINGS:
        lines.append(f"logs: {folder.path / 'logs'}")
    if status.model is None or status.model.path is None or (has_failed and status.rounds.committed <= 0):
        return lines
    model = folder.path / leader_folder(job) / status.model.path
    lines += [f"model: {model}", f"digest: {status.model.digest}"]
    lines += [f"page: {shlex.join([_program(), 'open', str(folder.path)])}", "next:", *_next_steps(job, folder)]
    return lines


def _continuation(job: FederatedJob, folder: RunFolder, options: RunOptions) -> str | None:
    """Return the command that trains the remaining rounds of a failed job in a new run, if there is a trained model."""
    status = job.status
    if status.phase is not Phase.FAILED or status.rounds.committed <= 0 or not (status.model and status.model.path):
        return None
    if is_newton(job.spec):  # its message says what to change
        return None
    model = (folder.path / leader_folder(job) / status.model.path).resolve()
    kept = tuple(item for item in options.overrides if not item.startswith(("spec.model.initFrom", "spec.rounds=")))
    changes = [] if job.spec.model.init_from is None else ["spec.model.initFrom=null"]
    changes.append(f"spec.model.initFrom.file={model}")
    changes.append(f"spec.rounds={max(job.spec.rounds - status.rounds.committed, 1)}")
    return _command(replace(options, overrides=(*kept, *changes)))


def resume_command(options: RunOptions, folder: RunFolder) -> str:
    """Return the command that resumes a run."""
    return _command(options, "--dir", str(folder.path), "--resume")


def _command(options: RunOptions, *arguments: str) -> str:
    """Return the command line of a run, with further arguments."""
    words = [_program(), "run", str(options.file)]
    if options.listen:
        words += ["--listen", f"{options.listen[0]}:{options.listen[1]}"]
    for option, variable in (("--tls-cert", "FEDJOB_TLS_CERT"), ("--tls-key", "FEDJOB_TLS_KEY")):
        if file := os.environ.get(variable):
            words += [option, file]
    if options.events:
        words += ["--tensorboard", str(options.events)]
    if options.mlflow is not None:
        words += ["--mlflow", options.mlflow]
    if options.substitute:
        words.append("--replace-aggregation")
    for setting in options.run_config:
        words += ["--run-config", setting]
    for override in options.overrides:
        words += ["--set", override]
    return shlex.join([*words, *arguments])


def _next_steps(job: FederatedJob, folder: RunFolder) -> list[str]:
    """Return commands that show the rounds and use the model."""
    commands = [["rounds"], ["model", "show"]]
    if job.status.survey and job.status.phase is Phase.COMPLETE:
        commands.insert(0, ["report"])
    load: list[str] = []
    trainer = job.spec.client_groups[0].trainer
    home = Path(job.metadata.annotations[MANIFEST_FOLDER_ANNOTATION])
    description = next((record.description for record in folder.rounds(job, limit=1)), None) if trainer else None
    is_module = description is not None and description.loading is not None
    has_torch = is_module or (trainer is not None and "torch" in trainer_libraries(job, home))
    has_data = needs_evaluator(job) or job.spec.client_groups[0].external is None
    if trainer is None and has_data:
        commands.append(["predict"])
    elif trainer is None or trainer == FLOWER_TRAINER or not has_torch:
        commands.append(["model", "pull", *(["--format", "pt"] if has_torch else [])])
    else:
        file = f"{job.metadata.name}.pt"
        file = f"{folder.path.resolve().name}-{job.metadata.uid[:8]}.pt" if Path(file).exists() else file
        commands.append(["model", "pull", "--format", "pt", "--file", file])
        load = ["then in PyTorch, with your module as net:"]
        load += [f"  {line}" for line in loading_lines(job.spec, description, file)]
    return [*(f"  {shlex.join([_program(), *command, str(folder.path)])}" for command in commands), *load]


def _warnings(path: Path) -> list[str]:
    """Return the warnings in the clients' logs, each once, with the first client that logged it."""
    found: dict[str, str] = {}
    for file in sorted([*path.glob("logs/client-*.log"), *path.glob("logs/evaluator*.log")]):
        for line in file.read_text(encoding="utf-8", errors="replace").splitlines():
            _, is_warning, warning = line.partition(" WARNING ")
            if is_warning:
                found.setdefault(warning.partition(": ")[2], file.stem)
    return [f"{client}: {warning}" for warning, client in found.items()]


def _program() -> str:
    """Return the command that runs this program."""
    called = Path(sys.argv[0])
    found = shutil.which("fedjob")
    if called.name != "fedjob" or (found and Path(found).resolve() == called.resolve()):
        return "fedjob"
    return str(called)


TRIAL: Final = "fedjob_client.checks.trial"
NOT_INSTALLED: Final = 3
"""Exit code of the trial if a module that the trainer needs is not installed."""


def try_client(file: Path, overrides: tuple[str, ...], *, index: int) -> None:
    """Replace this process by a client that trains for one epoch on a few examples.

    Raises:
        CommandError: If the manifest is wrong, or has no such client.
    """
    job = with_layout(load_for_here(file, overrides, substitute=file.is_dir()))  # a trial aggregates nothing
    indices = client_indices(job.status.layout)
    if index not in indices:
        raise CommandError(f"--client {index}: the job has the clients 0 to {len(indices) - 1}", exit_code=EXIT_USAGE)
    folder = home_of(file)
    initial = job.spec.model.init_from.file if job.spec.model.init_from else None
    config = client_config(job, role=PodRole.CLIENT, index=index, trainer_path=str(folder), model_file=initial)
    training = training_config(job, round_number=1, index=index).model_copy(update={"epochs": 1})
    few = training.batch_size * len(indices)
    data = config.data.model_copy(update={"max_train_samples": few, "max_test_samples": few})
    if data.name != "table":  # its columns and classes follow from all rows
        config = config.model_copy(update={"data": data})
    environment = {**os.environ, CONFIG_VARIABLE: config.model_dump_json(by_alias=True, exclude_none=True)}
    program = [sys.executable, "-P", "-m", TRIAL, "json" if wants_json() else "text"]
    program.append(training.model_dump_json(by_alias=True))
    sys.stdout.flush()
    os.chdir(folder)
    os.execve(sys.executable, program, environment)  # noqa: S606 - our own program


def validate(file: Path, overrides: tuple[str, ...]) -> None:
    """Check a manifest, and import its trainers.

    Raises:
        ManifestError: If the job can run neither here nor on a cluster, or a trainer cannot be imported.
    """
    try:
        job, notes = _validated(file, overrides)
    except ManifestError as error:
        answer({"problems": error.problems})
        raise
    answer(
        {"job": job.metadata.name, "problems": [], "notes": notes},
        f"{file}: {job.metadata.name} is valid",
        *(f"note: cannot be used with `fedjob run`: {note}" for note in notes),
    )


def _validated(file: Path, overrides: tuple[str, ...]) -> tuple[FederatedJob, list[Problem]]:
    """Return the job of a valid manifest, and why it cannot run on this machine."""
    job = load_manifest(file, overrides)
    here, on_cluster = problems_here(job), unsupported_on_cluster(job.spec)
    if nowhere := [problem for problem in here if problem in on_cluster]:
        raise ManifestError(nowhere)
    here += missing_paths(job, home_of(file))
    trainers: dict[str, int] = {}
    for index, group in enumerate(job.spec.client_groups):
        if group.trainer:
            trainers.setdefault(group.trainer, index)
    for trainer, index in trainers.items():
        done = run_module(
            TRIAL, "import", trainer, str(home_of(file)), folder=home_of(file), task=f"importing {trainer}"
        )
        problem = Problem(f"spec.clientGroups[{index}].trainer", done.stderr)
        if done.returncode == NOT_INSTALLED:
            here.append(problem)
        elif done.returncode != 0:
            raise ManifestError([problem])
    return job, here
