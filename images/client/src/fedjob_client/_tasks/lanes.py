"""Train many clients of a built-in model at once, for ``training.vectorize``.

A round takes a lane from each client's trainer with `lane_of`, and then passes them all to `train_lanes`. Around each
call, ``named`` turns errors of the GPU's driver into ours.
"""

import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from fedjob_client._gpu import named
from fedjob_client._training.training import announced_examples
from fedjob_client._training.wrappers import inner_trainer, personal_of
from fedjob_client._vectorize.cuda.groups import descent_on_gpu
from fedjob_client._vectorize.group import DenseGroup
from fedjob_client._vectorize.interface import Group, StackedUpdates
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import Cancelled, ClientError, GpuFailedError, SettingsError
from fedjob_client.trainer import Params, TrainConfig, Trainer
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class Lane:
    """A client's input to its group."""

    content: object
    """The result of `Group.lane`."""
    seconds: float
    """The time that it took to collect."""


def has_groups(config: ClientConfig, training: TrainingConfig | None) -> bool:
    """Return whether a job's clients train together. A custom trainer has its ordinary loop, also with the setting."""
    return config.trainer is None and bool(training and training.vectorize)


def refusal(cause: str) -> SettingsError:
    """Return the error for a job that cannot be vectorized."""
    return SettingsError(f"training.vectorize: {cause}; remove the setting")


def group_of(trainer: Trainer, params: Params, config: TrainConfig) -> Group:
    """Return a trainer's group; raise `SettingsError` if it has none."""
    with named("training on the GPU"):
        inner = _vectorizable(trainer)
        model, _examples, _class_weights = inner.problem(params)
        return DenseGroup(model, params, config, descent_on_gpu(model) if inner.backend == "gpu" else None)


def lane_of(group: Group, trainer: Trainer, config: TrainConfig) -> Lane | None:
    """Return a client's lane; ``None`` if that fails for a lack of examples."""
    inner = _vectorizable(trainer)
    began = time.perf_counter()
    try:
        with named("training on the GPU"):
            content = group.lane(inner, config)
    except (Cancelled, GpuFailedError):
        raise
    except Exception:
        # Most libraries raise on empty data, which is no failure of the client.
        with suppress(ClientError):
            if announced_examples(trainer) == 0:
                return None
        raise
    return Lane(content=content, seconds=time.perf_counter() - began)


def train_lanes(group: Group, lanes: Sequence[Lane]) -> StackedUpdates:
    """Train some lanes together."""
    with named("training on the GPU"):
        return group.train([lane.content for lane in lanes])


def _vectorizable(trainer: Trainer) -> BuiltinTrainer:
    """Return the job's trainer without its wrappers; raise `SettingsError` if it cannot train in a group."""
    # The wrapper for layers that stay at the client is left on, so that the check refuses it.
    inner = personal_of(trainer) or inner_trainer(trainer)
    if not isinstance(inner, BuiltinTrainer):
        raise refusal(f"{type(inner).__name__} cannot train in a group")
    return inner
