"""Tell the operator on which device a client trains, and whether it leaves GPUs idle."""

import logging
import os
from functools import cache
from typing import Any, Literal

from fedjob_client._adapter import adapter_within
from fedjob_client._gpu import count_visible_gpus, requested_gpus
from fedjob_client._nodes.leading import are_nodes_local
from fedjob_client._tasks.gpu_check import cpu_cause
from fedjob_client._training.training import trainer_backend
from fedjob_client._training.wrappers import is_prepared
from fedjob_client.trainer import Trainer
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._runtime.gpus import ALL_VISIBLE, GPUS_VARIABLE
from fedjob_protocol.config import POD_IPS_VARIABLE, ClientConfig, Device, Role
from fedjob_protocol.wire import MAX_MESSAGE

_log = logging.getLogger(__name__)


def job_backend(config: ClientConfig, trainer: Trainer) -> Literal["cpu", "gpu"]:
    """Return the device of a trainer; before the survey of a table, the expected one."""
    only_evaluates = _uses_numpy(config) and config.role is not Role.TRAINER
    return "cpu" if only_evaluates or not config.traits.trains else trainer_backend(trainer)


def gpu_use(config: ClientConfig, trainer: Trainer) -> dict[str, Any]:
    """Return the fields of `ClientInfo` that say more about a trainer's GPUs than its device."""
    may_train_on_gpu = config.device is not Device.CPU and config.traits.trains
    is_untold = is_prepared(trainer) and trainer_backend(trainer) == "cpu" and cpu_cause(trainer) is None
    idle = idle_gpus(config, trainer)
    if trainer_backend(trainer) == "gpu" and (mismatch := _miscounted_gpus(_ranks_here(config))):
        is_in_pod_of_job = POD_IPS_VARIABLE in os.environ  # a site does not tell what its machine has
        idle = mismatch if is_in_pod_of_job else idle
    return {
        "idle_gpus": None if idle is None else idle[:MAX_MESSAGE],
        "is_backend_unknown": may_train_on_gpu and is_untold,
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
    return adapter_within(trainer).idle_gpus()


def _ranks_here(config: ClientConfig) -> int:
    """Return the number of a script's processes that run beside this client, and not in further pods."""
    nodes = config.nodes if config.nodes and are_nodes_local() else 1
    return nodes * (config.torchrun_processes or 1)


@cache  # logs once
def _miscounted_gpus(ranks: int) -> str | None:
    """Say so if this process sees other GPUs than it was told of. It cannot know whether further ones are its own."""
    visible = count_visible_gpus()
    requested = requested_gpus()
    if GPUS_VARIABLE not in os.environ and visible > ranks:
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
