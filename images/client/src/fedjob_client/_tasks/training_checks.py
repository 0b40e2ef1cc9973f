"""Refuse settings of the training that a trainer cannot follow, before round 1."""

from typing import Final

import numpy as np

from fedjob_client._adapter import adapted_class
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.loader import trainer_class
from fedjob_client._training.wrappers import inner_trainer, script_of, table_of
from fedjob_client._vectorize.group import DENSE
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import SettingsError, UnscaledError
from fedjob_client.trainer import Trainer
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.builtin import implementation
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig

LARGE_SCALE: Final = 10.0
"""Features with a root mean square up to this are never refused."""
SCALE_ROWS: Final = 256
"""About this many examples give the scale. Fewer than an eighth of them weigh less, as they may be outliers."""


def check_training(job: Loaded) -> None:
    """At a client's start: raise `SettingsError` if its trainer cannot follow `ClientConfig.training`."""
    config = job.config
    script = script_of(job.current_trainer)
    if script and script.ready.model.is_sharded and config.traits.has_site_code:
        raise SettingsError(
            f"strategy {config.site_algorithm.name} computes with whole models at the clients, but the script's model "
            "is sharded; use a strategy that only averages updates, such as FedAvg or FedAdam"
        )
    if config.training is None:
        return
    adapted_class(trainer_class(config)).__check_settings__(config.training)
    if not has_groups(config, config.training):
        return
    check_job(config)
    if job.table is None:
        check_scales(config, job.trainer, config.training)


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


def has_groups(config: ClientConfig, training: TrainingConfig | None) -> bool:
    """Return whether a job's clients train together. A custom trainer has its ordinary loop, also with the setting."""
    return config.trainer is None and bool(training and training.vectorize)


def check_job(config: ClientConfig) -> None:
    """Refuse a job that cannot be vectorized. The operator does too, but a site's privacy must not depend on it."""
    if differential(config.privacy, PrivacyUnit.RECORD):
        raise _refusal("differential privacy for records has its own training loop")
    if config.model.exclude:
        raise _refusal("a group has no layers that stay at each client, as model.exclude asks")
    if config.traits.has_queries or not config.traits.trains:
        raise _refusal(f"{config.site_algorithm.name} does not just train a model at the sites")
    model_class = implementation(config.model.name)
    if not issubclass(model_class, DENSE):
        raise _refusal(f"the model {model_class.__name__} does not consist of dense layers over independent rows")


def _refusal(cause: str) -> SettingsError:
    return SettingsError(f"training.vectorize: {cause}; remove the setting")
