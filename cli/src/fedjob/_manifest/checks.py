"""Check whether a job can run on this machine."""

from importlib.metadata import entry_points
from pathlib import Path

from pydantic.alias_generators import to_camel

from fedjob._errors import ManifestError
from fedjob._manifest.flower import FLOWER_TRAINER
from fedjob_operator.api.problems import Problem
from fedjob_operator.api.rules import local_problems
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.clients import needs_evaluator
from fedjob_protocol.builtin import DATA_SETS_WITH_PATH, STRATEGIES
from fedjob_protocol.declaration import ENTRY_POINTS


def check_here(job: FederatedJob, home: Path) -> None:
    """Raise `ManifestError` if a job, whose relative paths start at ``home``, cannot run on this machine."""
    if problems := problems_here(job) + missing_paths(job, home):
        raise ManifestError(problems)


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


def flower_notes(job: FederatedJob) -> list[Problem]:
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
