"""Check whether a valid job can run on this machine: its features are supported, and its files and objects exist.

``fedjob run`` raises these problems before it starts anything. ``fedjob validate`` only lists them, since the job may
be meant for a cluster. A job's *home* is the folder of its manifest, at which relative paths start.
"""

import warnings
from collections.abc import Iterable, Iterator
from importlib.metadata import entry_points
from pathlib import Path

from pydantic.alias_generators import to_camel

from fedjob._errors import EXIT_USAGE, ManifestError, StorageError
from fedjob._local.checkout import checked_out, git_of, title_of, working_folder
from fedjob._local.code import Code
from fedjob._local.data_paths import claimed_sections, local_sections, unmounted_claims
from fedjob._local.locations import remote
from fedjob._manifest.flower import FLOWER_TRAINER
from fedjob._manifest.requirements import check_requirements
from fedjob._manifest.traits import with_traits
from fedjob._manifest.unlisted import warn_of_unlisted
from fedjob._manifest.workload import drafting_of
from fedjob_operator._api.code import has_whole_folder, local_inputs
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import declared_paths, scripts_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import needs_evaluator
from fedjob_operator._validation.rules import local_problems
from fedjob_protocol._registry.builtin import DATA_SETS_WITH_PATH, STRATEGIES
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._runtime.connection_strings import NO_DATABASE, is_connection_string
from fedjob_protocol._storage.object_urls import TEST_PATHS, is_object_url, url_problem
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_protocol._user_code.listing import TooLargeError, matches
from fedjob_protocol._user_code.scripts import find_script
from fedjob_protocol._user_code.workspace import Workspace
from fedjob_protocol.declaration import ENTRY_POINTS


def runnable(job: FederatedJob, code: Code, home: Path) -> tuple[FederatedJob, Code, Path]:
    """Return a job with its traits, its code and its working folder; raise `FedjobError` if it cannot run here."""
    job, code = checked_out(job, code, home)
    folder = working_folder(job, code, home)
    check_requirements(job, code)
    job = with_traits(job, code, folder)
    check_here(job, folder, code)
    return job, code, folder


def check_here(job: FederatedJob, home: Path, code: Code) -> None:
    """Raise `ManifestError` if a job, whose relative paths start at ``home``, cannot run on this machine."""
    if problems := problems_here(job) + _missing_files(job, home) + invalid_scripts(job, home):
        raise ManifestError(problems)
    if problems := copy_problems(job, home, str(code.folder)):
        raise ManifestError(problems)
    if is_copied(job):
        warn_of_unlisted(job.spec, code, workspace_of(job, home, str(code.folder)))
    check_objects(filter(is_object_url, _locations(job).values()))


def is_copied(job: FederatedJob) -> bool:
    """Return whether a process on this machine runs the user's code, and so gets a copy of the job's folder."""
    groups = job.spec.client_groups
    has_trainer = any(group.trainer and not group.external for group in groups)
    return has_trainer or bool(module_of(job.spec.strategy.name) or (groups[0].trainer and needs_evaluator(job)))


def workspace_of(job: FederatedJob, home: Path, import_path: str) -> Workspace:
    """Return the workspace from which the processes of a job make their copies."""
    return Workspace(
        home=str(home.resolve()),
        import_path=import_path,
        inputs=local_inputs(job.spec),
        data=declared_paths(job.spec),
        is_bundle=has_whole_folder(job),
    )


def copy_problems(job: FederatedJob, home: Path, import_path: str) -> list[Problem]:
    """Return why the processes of a job cannot get copies of its folder."""
    if not is_copied(job):
        return []
    for position, pattern in enumerate(job.spec.inputs or ()):
        if not matches(home, [pattern]):
            return [Problem(f"spec.inputs[{position}]", f"there is no {home / pattern}; correct or remove the path")]
    try:
        workspace_of(job, home, import_path).entries()
    except TooLargeError as error:
        return [Problem("spec.inputs", str(error))]
    return []


def check_objects(urls: Iterable[str]) -> None:
    """Raise `StorageError` unless there is an object or a folder at each URL. Nothing is downloaded."""
    for url in dict.fromkeys(urls):
        with remote(url, exit_code=EXIT_USAGE) as stored:
            stored.files()


def problems_here(job: FederatedJob) -> list[Problem]:
    """Return the features that this machine does not support. Strategies may be installed as packages."""
    is_built_in = job.spec.strategy.name in STRATEGIES
    installed = [] if is_built_in else [entry.name for entry in entry_points(group=ENTRY_POINTS)]
    return [*local_problems(job, [*STRATEGIES, *installed]), *unmounted_claims(job)]


def missing_paths(job: FederatedJob, folder: Path) -> list[Problem]:
    """Return the paths of data and models that do not exist, and the objects that cannot be read.

    Args:
        job: A valid job.
        folder: Start of relative paths.
    """
    problems = _missing_files(job, folder)
    for field, path in _locations(job).items():
        if not is_object_url(path):
            continue
        try:
            check_objects([path])
        except StorageError as error:
            problems.append(Problem(field, error.message))
    return problems


def _locations(job: FederatedJob) -> dict[str, str]:
    """Return the paths and URLs of a job by field."""
    spec = job.spec
    data = local_sections(spec)
    paths = {f"{field}.path": source.path for field, source in data.items()}
    paths["spec.model.initFrom.file"] = spec.model.init_from.file if spec.model.init_from else None
    for field, source in data.items():
        # Parameters may name the test data. Only their URLs are checked here.
        for key, value in (source.parameters or {}).items():
            if key in TEST_PATHS and isinstance(value, str) and is_object_url(value):
                paths[f"{field}.parameters.{key}"] = value
    return {field: path for field, path in paths.items() if path is not None}


def _missing_files(job: FederatedJob, folder: Path) -> list[Problem]:
    problems = []
    for field, path in _locations(job).items():
        if not is_object_url(path) and not (folder / path).exists():
            problem = NO_DATABASE if is_connection_string(path, folder) else f"there is no {folder / path}"
            problems.append(Problem(field, url_problem(path) or problem))
    data = job.spec.data
    if data and data.name in DATA_SETS_WITH_PATH:
        lacks_path = data.path is None and not claimed_sections(job.spec) and _reads_default_path(job, data.name)
        if lacks_path:
            problems.append(Problem("spec.data.path", f"missing; {data.name} needs the path of a file or folder"))
    other_files = drafting_of(job.spec).missing_here(job, folder)  # such as a pretrained model
    return [*problems, *other_files, *_missing_scripts(job, folder)]


def _missing_scripts(job: FederatedJob, folder: Path) -> Iterator[Problem]:
    for position, command in scripts_of(job.spec).items():
        is_evaluated = position == 0 and needs_evaluator(job)  # the evaluator runs the first group's script
        runs_here = is_evaluated or job.spec.client_groups[position].external is None
        field = f"spec.clientGroups[{position}].trainer"
        if git := git_of(job.spec):
            if not (folder / command.script).is_file():
                remedy = "name a commit that has it, and give its path from spec.code.git.path"
                yield Problem(field, f"{title_of(git)} has no {command.script}; {remedy}")
        elif runs_here and find_script(command.script, str(folder)) is None:
            yield Problem(
                field, f"there is no {folder / command.script}; give the script's path from the manifest's folder"
            )


def invalid_scripts(job: FederatedJob, folder: Path) -> list[Problem]:
    """Return a problem for each script here that Python cannot compile. None is run or imported."""
    problems = []
    for position, command in scripts_of(job.spec).items():
        if (file := find_script(command.script, str(folder))) is None:
            continue
        try:
            with warnings.catch_warnings(action="ignore"):
                compile(file.read_bytes(), command.script, "exec", dont_inherit=True)
        except (OSError, SyntaxError, ValueError) as error:
            message = f"Python cannot read {command.script}: {error}; correct the file"
            problems.append(Problem(f"spec.clientGroups[{position}].trainer", message))
    return problems


def _reads_default_path(job: FederatedJob, data_set: str) -> bool:
    """Return whether a client or the evaluator relies on ``spec.data.path``, as it names no data of its own."""
    groups = job.spec.client_groups
    sources = [group.data for group in groups]
    if needs_evaluator(job):
        sources.append(job.spec.evaluation.data)
    inherits_data = any(source is None or (source.name is None and source.path is None) for source in sources)
    if not inherits_data:
        return False
    if data_set not in (IMAGES, TEXTS):
        return True
    # A custom trainer or an external client may mean other data by these two names.
    built_in_sources = [group.data for group in groups if group.trainer is None and group.external is None]
    return any(source is None or not (source.name or source.path) for source in built_in_sources)


def flower_notes(job: FederatedJob) -> list[Problem]:
    """Return the settings that a Flower app ignores."""
    if job.spec.client_groups[0].trainer != FLOWER_TRAINER:
        return []
    settings = job.spec.training.model_dump(exclude_defaults=True, by_alias=False)
    changed = sorted(settings.keys() - {"parameters"})  # only the parameters reach the app
    message = "has no effect on a Flower app; change the app's own settings with --run-config"
    return [Problem(f"spec.training.{to_camel(name)}", message) for name in changed]


def own_modules(job: FederatedJob) -> list[str]:
    """Return the modules of a job's trainers and of its algorithm."""
    names = [*(group.trainer or "" for group in job.spec.client_groups), job.spec.strategy.name]
    return [module for name in names if (module := module_of(name))]


def home_of(file: Path) -> Path:
    """Return the folder from which trainers are imported, and at which relative data paths start."""
    path = file.resolve()
    return path if path.is_dir() else path.parent
