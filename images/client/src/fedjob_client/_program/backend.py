"""Tell the operator on which device a client trains, why that is not a GPU, and whether it leaves GPUs idle.

The device and that reason are the client's *placement*, which the job's status shows. A trainer of tables exists only
after the survey. Until then, its placement is a forecast.
"""

import logging
import os
from functools import cache
from typing import Any, Final, Literal, TypeAlias

from fedjob_client._cuda.choice import expected_problem, simple_problem
from fedjob_client._gpu import count_visible_gpus, requested_gpus
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client._training.training import trainer_backend
from fedjob_client._training.wrappers import table_of
from fedjob_client.builtin import WEIGHTS_NEED_CPU, make_model
from fedjob_client.trainer import Trainer
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._runtime.gpu_driver import may_have_gpus
from fedjob_protocol._runtime.gpus import ALL_VISIBLE, GPUS_VARIABLE
from fedjob_protocol.config import POD_IPS_VARIABLE, ClientConfig, Device, Role
from fedjob_protocol.wire import MAX_MESSAGE

Placement: TypeAlias = tuple[Literal["cpu", "gpu"], str | None]
"""The backend, and the reason if it is the CPU although ``device`` allows a GPU."""

UNTOLD: Final = 'the trainer does not say that it uses a GPU; if it does, give it the attribute backend = "gpu"'
NO_DEVICE: Final = "the container has no device of a GPU; check its runtimeClassName, and the node's device plugin"

_log = logging.getLogger(__name__)


def lab_placement(device: Device) -> Placement:
    """Return the placement of a client without a job, which trains only on synthetic data."""
    return ("cpu", None) if device is Device.CPU else _gpu_unless(simple_problem(device))


def job_placement(config: ClientConfig, trainer: Trainer) -> Placement:
    """Return the placement of a trainer; before the survey of a table, the expected one."""
    if config.device is Device.CPU:
        return trainer_backend(trainer), None
    if not config.traits.trains:
        return "cpu", f"the strategy {config.site_algorithm.name} runs on the CPU only"
    if _uses_numpy(config) and config.role is not Role.TRAINER:
        return "cpu", "built-in models evaluate and predict on the CPU only"
    table = table_of(trainer)
    if table is not None and table.preparation is None:
        return _gpu_unless(_expected_gpu_problem(config, table))
    if trainer_backend(trainer) == "gpu":
        return "gpu", None
    if problem := getattr(trainer, "device_problem", None):
        return "cpu", str(problem)
    reason = UNTOLD if may_have_gpus() else NO_DEVICE
    return "cpu", reason


def gpu_use(config: ClientConfig, trainer: Trainer) -> dict[str, Any]:
    """Return the fields of `ClientInfo` that say more about a trainer's GPUs than its placement."""
    inner = trainer
    table = table_of(trainer)
    if table is not None and table.preparation is not None:
        inner = table.prepared
    may_train_on_gpu = config.device is not Device.CPU and config.traits.trains
    names_no_backend = may_train_on_gpu and not hasattr(inner, "backend")
    idle = idle_gpus(config, trainer)
    if trainer_backend(trainer) == "gpu" and (mismatch := _miscounted_gpus(config.torchrun_processes)):
        is_in_pod_of_job = POD_IPS_VARIABLE in os.environ  # a site does not tell what its machine has
        idle = mismatch if is_in_pod_of_job else idle
    return {
        "idle_gpus": None if idle is None else idle[:MAX_MESSAGE],
        "is_backend_unknown": names_no_backend and may_have_gpus(),
    }


def idle_gpus(config: ClientConfig, trainer: Trainer) -> str | None:
    """Say how many of several requested GPUs a trainer uses, and the remedy; ``None`` if it may use them all."""
    if (count := requested_gpus()) < 2:
        return None
    if config.trainer is None and config.role is not Role.TRAINER:
        return f"uses 1 of {count} GPUs; set evaluation.gpus: 1"
    if _uses_numpy(config):
        return f"uses 1 of {count} GPUs, as the model {config.model.name} always does; set gpus: 1"
    if differential(config.privacy, PrivacyUnit.RECORD):
        return f"uses 1 of {count} GPUs, as differential privacy for records always does; set gpus: 1"
    # Our PyTorch trainers know how many they use.
    trainer_report: str | None = getattr(trainer, "_fedjob_idle_gpus", lambda: None)()
    return trainer_report


@cache  # logs once
def _miscounted_gpus(torchrun_processes: int | None) -> str | None:
    """Say so if this process sees other GPUs than it was told of. It cannot know whether further ones are its own."""
    visible = count_visible_gpus()
    requested = requested_gpus()
    if GPUS_VARIABLE not in os.environ and visible > (torchrun_processes or 1):
        remedy = f"if they are its own, set the variable {GPUS_VARIABLE}={ALL_VISIBLE}"
        problem = f"sees {visible} GPUs, but has not asked for them all; {remedy}"
    elif POD_IPS_VARIABLE in os.environ and 0 < visible < requested:
        problem = f"sees only {visible} of {requested} GPUs, as with several slices of one card; request {visible}"
    else:
        return None
    _log.warning("this client %s", problem)
    return problem


def _uses_numpy(config: ClientConfig) -> bool:
    """Return whether a job has a built-in model, other than the pretrained ones for images and texts."""
    return config.trainer is None and not model_traits(config.model.name).data_set


def _expected_gpu_problem(config: ClientConfig, trainer: TableTrainer) -> str | None:
    """Return why the trainer that follows the survey will not use a GPU; ``None`` if it should."""
    if not _uses_numpy(config):
        return expected_problem(None)  # without a model, this only looks for a usable GPU
    if trainer.site.design.class_weights or trainer.site.design.is_balanced:
        return WEIGHTS_NEED_CPU
    return expected_problem(make_model(config.model.name, config.model.parameters))


def _gpu_unless(problem: str | None) -> Placement:
    if problem is None:
        return "gpu", None
    return "cpu", problem
