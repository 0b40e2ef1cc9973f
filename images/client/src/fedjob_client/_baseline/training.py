"""Train a client's own model for one round, with the settings and the seed of its federated training.

With ``training.localBaseline``, `train_alone` follows each federated training. The lone model starts from the job's
initial one and never sees another client's update, so it shows what the client would have achieved by itself.

``job.call_alone`` runs a function without changing the federated state. Its ``step`` is (round, 0) for a
training. ``base`` is the federated model from which round ``number`` starts.
"""

import logging
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

import numpy as np

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.loader import own_modules
from fedjob_client._lifecycle.module_state import watching_globals
from fedjob_client._training.baseline_files import LoneModel, LoneModels
from fedjob_client._training.copies import lent
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import all_finite, checked_params, delta_of, trained
from fedjob_client._training.wrappers import personal_of
from fedjob_client.errors import (
    Cancelled,
    DataError,
    GpuFailedError,
    NonFiniteError,
    SettingsError,
    TrainerError,
    one_line,
)
from fedjob_client.trainer import Params, TrainConfig
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._messages.client_api import TrainTask
from fedjob_protocol._numerics.seeds import init_seed

WATCHED_ROUNDS: Final = 2
"""The number of rounds in which the trainer's global variables are checked for changes.

One is too few: in the first, both trainings start from the same model, and overwrite a variable with the same value.
"""

_log = logging.getLogger(__name__)


class _SharedStateError(TrainerError):
    """The two trainings would disturb each other."""


def lone_models(job: Loaded) -> LoneModels:
    """Return a client's files; raise `SettingsError` if it has no folder for them."""
    if job.context.state_folder is None:
        raise SettingsError("training.localBaseline keeps a model at each client; start the client with --state-dir")
    return LoneModels(job.context.state_folder, job.keeper.settings.required_digest)


def train_alone(
    job: Loaded, base: LoadedModel, number: int, task: TrainTask, check_cancelled: Callable[[], None]
) -> None:
    """Train and store the model, after the federated training of a round. If it fails, only the comparison ends.

    Raises:
        Cancelled: The training was cancelled.
        ClientError: The trainer changes global variables, which the federated training would then use. Unless the
            comparison stays here, also if the model cannot be read or stored, or the GPU fails.
    """
    models = lone_models(job)
    config = TrainConfig(
        **dict(task.config) | {"proximal_mu": 0.0},  # FedProx has no global model to stay close to here
        round=number,
        on_epoch=lambda *_: check_cancelled(),
        check_cancelled=check_cancelled,
    )
    try:
        _train_and_store(job, models, base, task, config)
    except (Cancelled, _SharedStateError):
        raise
    except (Exception, SystemExit) as error:
        if not job.config.keeps_comparison:  # otherwise it stays at the site, and the job must not learn of a failure
            raise
        if isinstance(error, DataError):  # the next round tries again; the comparison shows that this one is missing
            _log.warning("round %d: the training alone is skipped: %s", number, error)
            return
        with suppress(DataError):
            models.store(number, _failure(number, error), task.best_round)


def _train_and_store(job: Loaded, models: LoneModels, base: LoadedModel, task: TrainTask, config: TrainConfig) -> None:
    number = config.round
    began = time.perf_counter()
    before = models.latest(before=number)
    if before and before.problem:
        return
    try:
        after = before or _initial_model(job, base, task)
        if after.problem is None:
            train = partial(_trained, after, config, task.best_round)
            after = job.call_alone(train, step=(number, 0), columns=task.columns, preparation=base.preparation)
            _log.info("round %d: trained alone in %.2f s", number, time.perf_counter() - began)
    except (Cancelled, GpuFailedError, _SharedStateError, DataError):  # a disk may work again in the next attempt
        raise
    except Exception as error:  # noqa: BLE001 - a trainer may raise anything
        after = _failure(number, error)
    models.store(number, after, task.best_round)


def _failure(number: int, error: BaseException) -> LoneModel:
    _log.warning("round %d: the training alone failed, and ends here: %s", number, one_line(error), exc_info=error)
    how = "diverged" if isinstance(error, NonFiniteError) else "failed"
    return LoneModel(problem=f"its training alone {how} in round {number}; its log has the cause")


def _initial_model(job: Loaded, base: LoadedModel, task: TrainTask) -> LoneModel:
    """Return the job's initial model. A client that begins in a later round creates it from the seed."""
    assert job.config.baseline is not None
    if base.round != 0 and job.config.baseline.has_origin:
        return LoneModel(problem="it lacks the model of initFrom, as it has missed round 1 or lost its state")
    if base.round == 0 and job.config.trainer is None:
        return LoneModel(params=base.params)

    def init(alone: Loaded) -> Params:
        """Call ``init`` even if the initial model is at hand, since a custom trainer may set up its state there."""
        params = checked_params(alone.trainer.init(init_seed(seed=job.config.seed)))
        return base.params if base.round == 0 else {name: np.array(array) for name, array in params.items()}

    return LoneModel(params=job.call_alone(init, step=(0, 0), columns=task.columns, preparation=base.preparation))


def _trained(before: LoneModel, config: TrainConfig, best_round: int | None, alone: Loaded) -> LoneModel:
    if personal := personal_of(alone.trainer):
        personal.best_round = best_round
    is_watched = before.rounds < WATCHED_ROUNDS and alone.config.trainer
    with watching_globals(own_modules(alone.config) if is_watched else []) as watched, alone.reseeded(config.job_seed):
        # `lent` copies the arrays if the trainer might change them.
        update = trained(alone.trainer, lent(alone.trainer, before.params, "train"), config)
    if watched.changed:  # caches raise no false alarm: the federated training has come first, and has filled them
        raise _SharedStateError(
            f"training.localBaseline: train changes {shortened(watched.changed, 3)}, which the federated model and the "
            "one trained alone would share; keep that in self, or remove the setting"
        )
    config.check_cancelled()
    delta = delta_of(update, before.params)
    del update  # frees a model's worth of memory
    with np.errstate(over="ignore"):
        params = {name: np.asarray(array + delta.pop(name)) for name, array in before.params.items()}
    if not all(map(all_finite, params.values())):
        raise NonFiniteError("the model has values that are not finite")
    return LoneModel(params=params, rounds=before.rounds + 1)
