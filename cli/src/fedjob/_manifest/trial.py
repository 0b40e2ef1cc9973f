"""Import and call the trainers of a job, without running it."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any, Final

from fedjob._errors import ManifestError, ProgramError, UsageError
from fedjob._local.processes import module_command, run_module
from fedjob._manifest.checks import missing_paths, problems_here
from fedjob._manifest.reading import with_layout
from fedjob._observer import option, warn
from fedjob_operator.adapters.kube.admission import cluster_demands
from fedjob_operator.api.problems import Problem
from fedjob_operator.api.rules import unsupported_on_cluster
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.build.config import client_config
from fedjob_operator.core.clients import client_indices
from fedjob_operator.core.observed import PodRole
from fedjob_operator.core.rounds import training_config
from fedjob_protocol.config import CONFIG_VARIABLE
from fedjob_protocol.system import UTF8_STREAMS

TRIAL: Final = "fedjob_client.checks.trial"
NOT_INSTALLED: Final = 3
"""Exit code of the trial if a module that the trainer needs is not installed."""


def validated(job: FederatedJob, home: Path, import_path: str) -> list[Problem]:
    """Import the trainers of a job, and return why it cannot run on this machine.

    Raises:
        ManifestError: If it can run neither here nor on a cluster, or a trainer cannot be imported.
    """
    here, on_cluster = problems_here(job), unsupported_on_cluster(job.spec)
    if nowhere := [problem for problem in here if problem in on_cluster]:
        raise ManifestError(nowhere)
    for demand in cluster_demands(job):
        warn(f"warning: a cluster refuses {demand}")
    here += missing_paths(job, home)
    trainers: dict[str, int] = {}
    for index, group in enumerate(job.spec.client_groups):
        if group.trainer:
            trainers.setdefault(group.trainer, index)
    for trainer, index in trainers.items():
        done = run_module(TRIAL, "import", trainer, import_path, folder=home, task=f"importing {trainer}")
        problem = Problem(f"spec.clientGroups[{index}].trainer", done.stderr)
        if done.returncode == NOT_INSTALLED:
            here.append(problem)
        elif done.returncode != 0:
            raise ManifestError([problem])
    return here


def trial_settings(job: FederatedJob, index: int, import_path: str) -> tuple[str, dict[str, str]]:
    """Return last argument and environment of a client that trains for one epoch on a few examples."""
    job = with_layout(job)
    indices = client_indices(job.status.layout)
    if index not in indices:
        raise UsageError(f"{option('--client')} {index}: the job has the clients 0 to {len(indices) - 1}")
    initial = job.spec.model.init_from.file if job.spec.model.init_from else None
    config = client_config(job, role=PodRole.CLIENT, index=index, trainer_path=import_path, model_file=initial)
    training = training_config(job, round_number=1, index=index).model_copy(update={"epochs": 1})
    few = training.batch_size * len(indices)
    data = config.data.model_copy(update={"max_train_samples": few, "max_test_samples": few})
    if data.name != "table":  # its columns and classes follow from all rows
        config = config.model_copy(update={"data": data})
    environment = {**os.environ, CONFIG_VARIABLE: config.model_dump_json(by_alias=True, exclude_none=True)}
    return training.model_dump_json(by_alias=True), environment


def run_trial(job: FederatedJob, index: int, home: Path, import_path: str) -> dict[str, Any]:
    """Return the figures of a trial.

    Raises:
        ProgramError: If the trainer fails, with its traceback.
    """
    training, environment = trial_settings(job, index, import_path)
    done = subprocess.run(  # noqa: S603 - our own program
        module_command(TRIAL, "json", training),
        cwd=home,
        env={**environment, **UTF8_STREAMS},
        encoding="utf-8",
        input="",
        capture_output=True,
        errors="replace",
        check=False,
    )
    if done.returncode:
        last = (done.stderr.strip().splitlines() or [f"exit code {done.returncode}"])[-1].removeprefix("fedjob: ")
        _, start, rest = done.stderr.partition("Traceback (most recent call last):")
        raise ProgramError(f"client {index}: {last}", traceback=start + rest)
    return dict(json.loads(done.stdout.splitlines()[-1]))
