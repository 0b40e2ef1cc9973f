"""Refuse settings of the training that a trainer cannot follow, before round 1.

Most of this concerns ``training.vectorize``. The surest check is to take one step in a group. That happens at the
client's start; for a table, whose trainer exists only after the survey of its columns, before the initial model is
created.
"""

import logging
from typing import Final

import numpy as np

from fedjob_client._adapter import adapted_class
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.loader import trainer_class
from fedjob_client._tasks.lanes import group_of, has_groups, lane_of, refusal, train_lanes
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import checked_params
from fedjob_client._training.wrappers import first_preparation, inner_trainer, prepare, table_of
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import GpuFailedError, SettingsError, UnscaledError
from fedjob_client.trainer import Params, TrainConfig, Trainer
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig

LARGE_SCALE: Final = 10.0
"""Features with a root mean square up to this are never refused."""
SCALE_ROWS: Final = 256
"""About this many examples give the scale. Fewer than an eighth of them weigh less, as they may be outliers."""

_log = logging.getLogger(__name__)


def check_training(job: Loaded) -> None:
    """At a client's start: raise `SettingsError` if its trainer cannot follow `ClientConfig.training`."""
    config = job.config
    if config.training is None:
        return
    adapted_class(trainer_class(config)).__check_settings__(config.training)
    if not has_groups(config, config.training):
        return
    check_job(config)
    if job.table is None:
        check_scales(config, job.trainer, config.training)
        try_group(job, config.training)


def check_scales(config: ClientConfig, trainer: Trainer, training: TrainingConfig) -> None:
    """Raise `UnscaledError` if the steps of a built-in model would overshoot, since a feature has large values."""
    inner = inner_trainer(trainer)
    has_noise = config.privacy and config.privacy.differential  # then no refusal may depend on the examples
    if type(inner) is not BuiltinTrainer or table_of(trainer) or has_noise or not config.traits.trains:
        return
    split = inner.dataset.train
    sample = np.asarray(split.x[:: len(split) // SCALE_ROWS + 1], np.float64)
    squares = np.square(sample).sum(axis=0) / max(len(sample), SCALE_ROWS // 8)
    scale = float(np.sqrt(squares.max(initial=0)))
    # A step of Adam changes the outputs by about rate * scale. One of SGD also grows with the gradient.
    step = training.learning_rate * scale * (scale / LARGE_SCALE if training.optimizer.name == "SGD" else 1)
    if scale > LARGE_SCALE and step > 1:
        column = split.names[int(squares.argmax())] if split.names else int(squares.argmax())
        remedy = "data.name to table, which standardises its columns" if split.names else "data.parameters.scale"
        problem = f"a feature is too large for the learning rate {training.learning_rate:g}; set {remedy}"
        raise UnscaledError(problem, f"column {column!r} has values of about {scale:.2g}")


def check_training_of_table(job: Loaded, trainer: Trainer, given: LoadedModel | None, task: StepTask) -> Trainer:
    """Before the initial model: do the rest of `check_training`, and return the trainer to go on with."""
    training = job.config.training
    if training is None or not has_groups(job.config, training) or table_of(trainer) is None:
        return trainer
    preparation = first_preparation(trainer, given, task.preparation)
    prepare(trainer, preparation)
    try_group(job, training)
    return job.trainer


def check_job(config: ClientConfig) -> None:
    """Refuse a job that cannot be vectorized. The operator does too, but a site's privacy must not depend on it."""
    if differential(config.privacy, PrivacyUnit.RECORD):
        raise refusal("differential privacy for records has its own training loop")
    if config.model.exclude:
        raise refusal("a group has no layers that stay at each client, as model.exclude asks")
    if config.traits.has_queries or not config.traits.trains:
        raise refusal(f"{config.site_algorithm.name} does not just train a model at the sites")


def try_group(job: Loaded, training: TrainingConfig, params: Params | None = None) -> None:
    """Take one step in a group, unless the process has done so."""
    profile = job.keeper.profile  # shared by all clients of the process
    if profile.has_tried_group:
        return
    try:
        profile.has_tried_group = _takes_step(job, training, params)
    except (SettingsError, GpuFailedError):
        raise
    except Exception:  # noqa: BLE001 - it may concern only this client, whose training will report it
        _log.debug("the trial of a group failed", exc_info=True)


def _takes_step(job: Loaded, training: TrainingConfig, params: Params | None) -> bool:
    """Train a group of one client for one step; return whether the client had examples for it."""
    params = params or checked_params(job.trainer.init(job.config.seed))
    correction = None
    if job.config.traits.needs_sgd:  # such an algorithm, like Scaffold, adds a correction to each gradient
        correction = {name: np.zeros_like(array) for name, array in params.items()}
    settings = dict(training) | {"epochs": 1, "local_steps": 1}
    one_step = TrainConfig(**settings, round=1, correction=correction)
    group = group_of(job.trainer, params, one_step)
    lane = lane_of(group, job.trainer, one_step)
    if lane is None:
        return False
    examples_by_lane = train_lanes(group, [lane]).examples
    return bool(examples_by_lane[0])
