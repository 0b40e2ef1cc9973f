"""Call the methods by which a trainer trains many clients at once, for ``training.vectorize``.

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
from fedjob_client._vectorize.choice import check_class, make_group
from fedjob_client._vectorize.interface import Group, StackedUpdates
from fedjob_client.errors import Cancelled, ClientError, GpuFailedError, SettingsError
from fedjob_client.randomness import secret_noise
from fedjob_client.trainer import Params, TrainConfig, Trainer


@dataclass(frozen=True, slots=True, kw_only=True)
class Lane:
    """A client's input to its group."""

    content: object
    """The result of `Group.lane`."""
    seconds: float
    """The time that it took to collect."""


def refusal(cause: str) -> SettingsError:
    """Return the error for a job that cannot be vectorized."""
    return SettingsError(f"training.vectorize: {cause}; remove the setting")


def group_of(trainer: Trainer, params: Params, config: TrainConfig) -> Group:
    """Return a trainer's group; raise `SettingsError` if it has none."""
    with named("training on the GPU"):
        return make_group(_vectorizable(trainer), params, config)


def lane_of(group: Group, trainer: Trainer, config: TrainConfig) -> Lane | None:
    """Return a client's lane; ``None`` if that fails for a lack of examples."""

    def replace_seed(secret_seed: int) -> None:
        """Keep the server from predicting the noise of a privacy library. The config is frozen, hence `vars`."""
        vars(config).update(seed=secret_seed)

    inner = _vectorizable(trainer)
    began = time.perf_counter()
    try:
        with named("training on the GPU"), secret_noise(replace_seed):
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


def _vectorizable(trainer: Trainer) -> object:
    """Return the job's trainer without its wrappers; raise `SettingsError` if it cannot train in a group."""
    # The wrapper for layers that stay at the client is left on, so that the check refuses it.
    inner = personal_of(trainer) or inner_trainer(trainer)
    check_class(type(inner))
    return inner
