"""Check a job for ``fedjob validate``: its features, pod templates and files, and whether its trainers import."""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from fedjob._errors import ManifestError
from fedjob._local.processes import run_module
from fedjob._manifest.checks import copy_problems, invalid_scripts, missing_paths, problems_here, workspace_of
from fedjob._observer import warn
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._validation.rules import unsupported_on_cluster
from fedjob_protocol._registry.references import is_script

TRIAL: Final = "fedjob_client._checks.trial"
NOT_INSTALLED: Final = 3
"""Exit code of the trial if a module that the trainer needs is not installed."""


def validated(job: FederatedJob, home: Path, import_path: str) -> list[Problem]:
    """Import the trainers of a job, and return why it cannot run on this machine.

    Raises:
        ManifestError: If it can run neither here nor on a cluster, or a template or a trainer is invalid.
    """
    local_problems = problems_here(job)
    cluster_problems = unsupported_on_cluster(job.spec)
    fatal_problems = [problem for problem in local_problems if problem in cluster_problems]
    faults, demands = _template_problems(job)
    fatal_problems += faults
    fatal_problems += invalid_scripts(job, home)
    if fatal_problems:
        raise ManifestError(fatal_problems)
    for demand in demands:
        warn(f"warning: a cluster refuses {demand}")
    local_problems += missing_paths(job, home)
    if problems := copy_problems(job, home, import_path):
        return [*local_problems, *problems]
    (workspace,) = workspace_of(job, home, import_path).variables().values()
    first_group_by_trainer: dict[str, int] = {}
    for index, group in enumerate(job.spec.client_groups):
        if group.trainer and not is_script(group.trainer):  # importing a script would run it
            first_group_by_trainer.setdefault(group.trainer, index)
    for trainer, index in first_group_by_trainer.items():
        process = run_module(TRIAL, "import", trainer, folder=home, task=f"importing {trainer}", text=workspace)
        problem = Problem(f"spec.clientGroups[{index}].trainer", process.stderr)
        if process.returncode == NOT_INSTALLED:
            local_problems.append(problem)
        elif process.returncode != 0:
            raise ManifestError([problem])
    return local_problems


def _template_problems(job: FederatedJob) -> tuple[Iterable[Problem], Iterable[Problem]]:
    """Return the mistakes in a job's pod templates, and the changes that the chart's defaults demand of them."""
    spec = job.spec
    templates = [spec.aggregator.template, spec.evaluation.template, *(group.template for group in spec.client_groups)]
    if not any(templates):
        return (), ()
    from fedjob_operator._adapters.kube import admission  # noqa: PLC0415 - imports most of the operator

    return admission.template_faults(job), admission.cluster_demands(job)
