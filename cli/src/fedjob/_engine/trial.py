"""Import and call the trainers of a job in a child process, without running the job.

``fedjob try`` runs a *trial*: one client trains for one epoch on a few examples. A trial can include a *leak check*,
which trains two clients in both orders, to find state that would pass between the clients of a host.
"""

import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from fedjob._engine.packing import choose_here
from fedjob._engine.preloading import libraries_of
from fedjob._errors import ProgramError, UsageError
from fedjob._local.machine import this_machine
from fedjob._local.processes import child_environment, module_command
from fedjob._manifest.coverage import data_at_sites
from fedjob._manifest.reading import with_layout
from fedjob._manifest.validation import TRIAL
from fedjob._observer import option, warn
from fedjob_operator._api.resolve import (
    clients_per_round,
    evaluation_modes,
    federation_group,
    group_size,
    num_clients,
)
from fedjob_operator._api.types import EvaluationMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._core.diagnostics.round_faults import must_train
from fedjob_operator._core.state.clients import client_group, client_indices, clients_per_pod, indexed_title
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.steps.tasks import training_config
from fedjob_operator._validation.training import why_not_vectorized
from fedjob_protocol._messages.trial import LeakCheck, TrialOptions
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._runtime.gpu_pool import trial_variables
from fedjob_protocol._runtime.long_variables import as_variables
from fedjob_protocol._runtime.system import UTF8_STREAMS
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import SURVEYED, TABLE
from fedjob_protocol.config import CONFIG_VARIABLE, ClientConfig, PartitionScheme
from fedjob_protocol.training import TrainingConfig

MAX_LIMITED_CLIENTS: Final = 32
"""The most clients for which a trial samples the examples. With more, a sample would leave some parts empty."""
MAX_MEASURED_CLIENTS: Final = 32


def trial_settings(
    job: FederatedJob, index: int, home: Path, import_path: str, preparation: Preparation | None = None
) -> tuple[list[str], dict[str, str]]:
    """Return the last arguments and the environment of the trial's process.

    The arguments are the names of two environment variables, whose JSON may be too long for a command line.
    """
    job = with_layout(job)
    check_index(job, index)
    group = client_group(job, index)
    if group == federation_group(job.spec) and (problem := data_at_sites(job)):
        if group.trainer is None:
            raise UsageError(problem)
        warn(f"warning: {problem}")  # a custom trainer may not need those data
    has_custom_trainer = any(group.trainer for group in job.spec.client_groups)
    # Without a home, no client's memory is measured, which saves seconds.
    chosen, _ = choose_here(job, this_machine(), import_path, home if has_custom_trainer else None)
    config = _sampled_client(job, index, import_path).model_dump_json(by_alias=True, exclude_none=True)
    clients_evaluate = EvaluationMode.CLIENTS in evaluation_modes(job.spec)
    options = TrialOptions(
        clients_evaluate=clients_evaluate,
        evaluates=bool(evaluation_modes(job.spec)),
        evaluator_has_data=job.spec.evaluation.data is not None,
        evaluator=_evaluator(job, import_path),
        must_train=must_train(job.spec),
        last_round=job.spec.rounds,
        whole_training=training_config(job, round_number=1, index=index),
        neighbour=_neighbour(job, index, import_path),
        leaks=_leak_check(job, index, import_path, chosen),
        host=_host_to_measure(job, index, import_path, chosen),
        preparation=preparation,
    )
    environment = {
        **child_environment(),
        **trial_variables(os.environ, group.gpus, group.torchrun_processes, group.nodes),
        **as_variables(CONFIG_VARIABLE, config),
    }
    documents = {"FEDJOB_TRIAL_TRAINING": _short_training(job, index), "FEDJOB_TRIAL_OPTIONS": options}
    for name, document in documents.items():
        environment |= as_variables(name, document.model_dump_json(by_alias=True))
    return [*documents], environment


def check_index(job: FederatedJob, index: int) -> None:
    """Raise `UsageError` unless the job's layout has a client with this index."""
    indices = client_indices(job.status.layout)
    if index not in indices:
        raise UsageError(f"{option('--client')} {index}: the job has the clients 0 to {len(indices) - 1}")


def _short_training(job: FederatedJob, index: int) -> TrainingConfig:
    config = training_config(job, round_number=1, index=index)
    steps = config.local_steps and min(config.local_steps, 2)
    return config.model_copy(update={"epochs": 1, "local_steps": steps})


def _sampled_client(job: FederatedJob, index: int, import_path: str) -> ClientConfig:
    """Return the settings of a client, limited to about one batch of examples where a sample is enough."""
    initial_model = job.spec.model.init_from.file if job.spec.model.init_from else None
    config = client_config(job, role=PodRole.CLIENT, index=index, trainer_path=import_path, model_file=initial_model)
    if is_script(config.trainer):  # it has its own batch size, and may wait in a debugger
        return config.model_copy(update={"startup_seconds": None})
    data = config.data
    clients = len(client_indices(job.status.layout))
    if data.name == TABLE:  # its columns and classes follow from all rows
        return config
    if data.partition and clients > MAX_LIMITED_CLIENTS:
        return config
    if data.partition and data.partition.scheme is PartitionScheme.BY_USER:
        return config  # a sample would not have a user for each client
    shards = data.partition.shards_per_client if data.partition else 1
    sample_size = max(_short_training(job, index).batch_size, shards) * clients
    limits = {
        "max_train_samples": _at_most(data.max_train_samples, sample_size),
        "max_test_samples": _at_most(data.max_test_samples, sample_size),
    }
    return config.model_copy(update={"data": data.model_copy(update=limits)})


def _at_most(user_limit: int | None, sample_size: int) -> int:
    return min(user_limit, sample_size) if user_limit else sample_size


def _evaluator(job: FederatedJob, import_path: str) -> ClientConfig | None:
    """Return the evaluator with one batch of examples, if it has its own data and needs no survey of all clients."""
    if job.spec.evaluation.data is None or EvaluationMode.EVALUATOR not in evaluation_modes(job.spec):
        return None
    config = client_config(job, role=PodRole.EVALUATOR, index=0, trainer_path=import_path)
    if is_script(config.trainer):
        return config.model_copy(update={"startup_seconds": None})
    if config.data.name in SURVEYED:
        return None
    batch_size = job.spec.training.batch_size
    data = config.data.model_copy(update={"max_test_samples": _at_most(config.data.max_test_samples, batch_size)})
    return config.model_copy(update={"data": data})


def _neighbour(job: FederatedJob, index: int, import_path: str) -> ClientConfig | None:
    """Return the last other client that runs the same script on this machine."""
    trainer = client_group(job, index).trainer
    if not is_script(trainer):
        return None
    for other in reversed(client_indices(job.status.layout)):
        group = client_group(job, other)
        if other != index and group.trainer == trainer and group.external is None:
            return _sampled_client(job, other, import_path)
    return None


def _leak_check(job: FederatedJob, index: int, import_path: str, chosen: Mapping[str, int]) -> LeakCheck | None:
    """Pair a client with a neighbour, if they have their own trainer and could share a process."""
    group = client_group(job, index)
    if group.trainer is None or is_script(group.trainer) or group.external is not None or group_size(group) < 2:
        return None
    entry = next(entry for entry in job.status.layout if entry.group == group.name)
    first = max(index - 1, entry.first)
    packing = None  # why the group's clients would share a process, for the message about a leak
    if clients_per_pod(group) > 1:
        packing = f"group {group.name} has {clients_per_pod(group)}"
    elif group.name in chosen:
        packing = f"a run on this machine would choose {chosen[group.name]}, to fit into its memory"
    return LeakCheck(
        host=_sampled_client(job, first, import_path).model_copy(update={"hosts": 2}),
        trainings=(_short_training(job, first), _short_training(job, first + 1)),
        libraries=tuple(libraries_of(job, import_path)),
        packing=packing,
    )


def _host_to_measure(job: FederatedJob, index: int, import_path: str, chosen: Mapping[str, int]) -> ClientConfig | None:
    """Return a host of a client's group, to measure whether ``training.vectorize`` would save time.

    With that setting, a host's selected clients train together, so this one has as many as a host has in an average
    round. The result is ``None`` if no two clients would train together.
    ``chosen`` has the ``clientsPerPod`` that a run on this machine would choose for groups that set none.
    """
    spec = job.spec
    group = client_group(job, index)
    if group.external is not None or group.trainer or why_not_vectorized(spec):
        return None
    clients_per_host = chosen.get(group.name, clients_per_pod(group))
    hosted = min(clients_per_host, group_size(group))
    in_average_round = round(hosted * clients_per_round(spec) / num_clients(spec))
    selected = min(in_average_round, MAX_MEASURED_CLIENTS)
    if selected < 2:
        return None
    first_client = next(entry.first for entry in job.status.layout if entry.group == group.name)
    config = client_config(job, role=PodRole.CLIENT, index=first_client, trainer_path=import_path)
    training = training_config(job, round_number=1, index=first_client)
    # The field "hosts" is the number of clients that the process hosts.
    return config.model_copy(update={"hosts": selected, "training": training, "baseline": None})


def run_trial(
    job: FederatedJob, index: int, home: Path, import_path: str, preparation: Preparation | None = None
) -> dict[str, Any]:
    """Return the figures of a trial.

    Raises:
        ProgramError: If the trainer fails, with its traceback; or if it leaks state in a job with hosts.
    """
    arguments, environment = trial_settings(job, index, home, import_path, preparation)
    process = subprocess.run(  # noqa: S603 - our own program
        module_command(TRIAL, "json", *arguments),
        cwd=home,
        env={**environment, **UTF8_STREAMS},
        encoding="utf-8",
        input="",
        capture_output=True,
        errors="replace",
        check=False,
    )
    if process.returncode:
        lines = process.stderr.strip().splitlines()
        last = lines[-1].removeprefix("fedjob: ") if lines else f"exit code {process.returncode}"
        _, start, rest = process.stderr.partition("Traceback (most recent call last):")
        raise ProgramError(f"{indexed_title(with_layout(job), index)}: {last}", traceback=start + rest)
    figures = dict(json.loads(process.stdout.splitlines()[-1]))
    if "warning" in figures:
        warn(figures["warning"])
    return figures
