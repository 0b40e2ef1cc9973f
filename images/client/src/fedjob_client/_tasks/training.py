"""Train once for a job, with the differential privacy that it has.

A client calls `admit` at its start, `initial_for` in round 0, and `train_for` in each later round. With the unit
``Record``, fedjob's own loop clips each example's gradient, adds noise, and charges the budget. With the unit
``Client``, the trainer runs as usual and its update is clipped.

An update's *meaning* is a signature of the trainer's classes and frozen weights, in which all clients have to agree.
"""

import time
from dataclasses import replace
from functools import partial
from typing import Final, cast

from fedjob_client._differential.budget import Budget, Receipt
from fedjob_client._differential.clients import clipped, zero_update
from fedjob_client._differential.mechanism import Mechanism
from fedjob_client._differential.records import NoisyTrainer, with_receipt
from fedjob_client._differential.support import check_settings, loop_for
from fedjob_client._instrumentation.sgd import needs_sgd
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.model_signature import check_adapter
from fedjob_client._lifecycle.module_state import watching_globals
from fedjob_client._tasks.completion import completion
from fedjob_client._tasks.gpu_check import check_gpu_use
from fedjob_client._tasks.training_checks import check_scales, check_training
from fedjob_client._training.encoding import EncodedUpdate, without_weights
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.quantization import narrow_tensors
from fedjob_client._training.training import (
    TrainingProgress,
    announced_examples,
    hardware,
    initial,
    train,
    trainer_backend,
)
from fedjob_client._training.wrappers import prepare
from fedjob_client.errors import IdleError, LostEntryError, NonFiniteError
from fedjob_client.trainer import Trainer, load_trainer
from fedjob_protocol._messages.client_api import TrainTask
from fedjob_protocol._messages.trial import IDLE_REMEDY, LOST_ENTRY
from fedjob_protocol._privacy.settings import Differential, PrivacyUnit, differential
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.aggregator_api import Notice, TrainingReport

_HIDDEN_STEPS: Final = {
    "fedjob_client.sklearn": "scikit-learn's estimators",
    "fedjob_client.flower._client_app": "Flower apps",
}
"""The libraries whose steps an algorithm cannot correct or count, by the module of their adapter's ``train``."""


def admit(job: Loaded, *, may_create_ledger: bool) -> None:
    """Refuse a job at its start if its privacy or its strategy cannot be kept. Each training checks the same again.

    Raises:
        ClientError: The settings or the trainer are not supported, or a ledger cannot be used.
    """
    check_support(job)
    open_ledgers(job, may_create=may_create_ledger)


def open_ledgers(job: Loaded, *, may_create: bool) -> None:
    """Raise `LedgerError` if a job has differential privacy for records, and cannot use its ledgers."""
    if settings := differential(job.config.privacy, PrivacyUnit.RECORD):
        budget_of(job, settings).open(may_create=may_create)


def check_support(job: Loaded) -> Differential | None:
    """Return the job's differential privacy, if any; raise `ClientError` if settings or trainer do not support it."""
    settings = check_settings(job.config)
    check_training(job)
    check_gpu_use(job.config.device, job.trainer)
    if job.config.traits.needs_sgd and job.config.trainer and not is_script(job.config.trainer):
        _check_steps_visible(load_trainer(job.config.trainer, job.config.trainer_path))
    # The trainer of a table exists only after the survey.
    if settings is not None and settings.unit is PrivacyUnit.RECORD and job.table is None:
        loop_for(job.config, job.context, job.trainer)  # raises if DP-SGD cannot protect this trainer
    return settings


def initial_for(job: Loaded, given: LoadedModel | None, task: StepTask) -> EncodedUpdate:
    """Create the initial model, perhaps from a ``given`` checkpoint, unless it would reveal the data."""
    settings = check_settings(job.config)
    update = initial(job.trainer, given, task)
    has_custom_trainer = bool(job.config.trainer)
    if has_custom_trainer:  # its LoRA adapter has to load outside the job; a built-in model is exported whole
        check_adapter(job.trainer)
    if settings is not None and settings.unit is PrivacyUnit.RECORD:
        loop_for(job.config, job.context, job.trainer)  # raises if DP-SGD cannot protect this trainer
    report = update.report.model_copy(update={"meaning": job.meaning.announced(job.trainer)})
    return replace(update, report=report)


def train_for(
    job: Loaded, base: LoadedModel, round_number: int, task: TrainTask, progress: TrainingProgress
) -> EncodedUpdate:
    """Train for a round, and return the finished update. In a private job, its report tells nothing of the data."""
    quantized_names = narrow_tensors(job.trainer, base.params, task.config, job.config.traits)
    update, meaning = job.meaning.observed(job.trainer, lambda: _train(job, base, round_number, task, progress))
    check_gpu_use(job.config.device, job.trainer)
    complete = completion(job, base, round_number, quantized_names, meaning, task.must_read)
    return complete(update)


def _train(
    job: Loaded, base: LoadedModel, round_number: int, task: TrainTask, progress: TrainingProgress
) -> EncodedUpdate:
    settings = check_settings(job.config)
    if settings is not None and settings.unit is PrivacyUnit.RECORD:  # a repetition would have other noise
        return _train_with_noise(job, settings, base, round_number, task, progress)
    config = job.config
    trainer = job.trainer
    if settings is None:
        check_scales(config, trainer, task.config)
    is_class = config.trainer is not None and not is_script(config.trainer)
    modules = job.keeper.profile.watched_modules(round_number, config.index) if is_class else ()
    with watching_globals(modules) as seen, job.reseeded(task.config.job_seed):
        if settings is None:
            update = train(trainer, base, round_number, task, progress, config, job.context, site_cache=job.site_cache)
        else:
            update = _train_clipped(job, settings, base, round_number, task, progress)
    job.keeper.profile.job_rate = task.config.learning_rate if "learning_rate" in progress.reads else None
    if job.keeper.can_repeat:
        job.watched = replace(seen, digest=update.digest)
    # The operator finds this in a plain job. Under masks, a zero must not enter a sum of which it is then told.
    is_idle = settings is None and round_number > 1 and Notice.IDLE in (update.report.notices or ())
    if is_idle and config.privacy and not config.model.exclude and config.site_algorithm.name in STRATEGIES:
        raise IdleError(f"its trainer did not change the model in round {round_number}; {IDLE_REMEDY}")
    if config.privacy and settings is None and Notice.ENTRY_LOST in (update.report.notices or ()):
        raise LostEntryError(LOST_ENTRY)
    return update


def _check_steps_visible(factory: object) -> None:
    train_method = getattr(factory, "train", None)
    module = getattr(train_method, "__module__", "")
    if library := _HIDDEN_STEPS.get(module):
        raise needs_sgd(f"{library} hide theirs", "use a built-in model or TorchTrainer")


def budget_of(job: Loaded, settings: Differential) -> Budget:
    """Return the privacy budgets of a client."""
    folder = job.context.state_folder  # <state directory>/<job>/<client>
    state_directory = folder.parents[1] if folder else None
    return Budget(job.config, settings, state_directory)


def _charge(budget: Budget, round_number: int, plan: Mechanism) -> Receipt:
    return budget.charge(round_number, plan.sampling_rate, plan.steps)


def _train_with_noise(
    job: Loaded, settings: Differential, base: LoadedModel, number: int, task: TrainTask, progress: TrainingProgress
) -> EncodedUpdate:
    """Train with DP-SGD, for the unit ``Record``."""
    prepare(job.trainer, base.preparation)
    charge = job.charge or partial(_charge, budget_of(job, settings))
    receipts = list[Receipt]()
    noisy = NoisyTrainer(
        loop_for(job.config, job.context, job.trainer),
        settings,
        lambda plan: receipts.append(charge(number, plan)),
        trainer_backend(job.trainer),
    )
    plain_base = replace(base, preparation=None)  # the table is prepared above, and the noisy trainer has none
    update = train(cast("Trainer", noisy), plain_base, number, task, progress)
    (receipt,) = receipts
    return with_receipt(update, receipt)


def _train_clipped(
    job: Loaded, settings: Differential, base: LoadedModel, number: int, task: TrainTask, progress: TrainingProgress
) -> EncodedUpdate:
    """Train as usual and clip the update, for the unit ``Client``."""
    began = time.perf_counter()
    try:
        return clipped(without_weights(train(job.trainer, base, number, task, progress)), settings.clip_norm)
    except NonFiniteError as error:
        seconds = round(time.perf_counter() - began, 6)
        report = TrainingReport(train_seconds=seconds, machine=hardware(trainer_backend(job.trainer)))
        return zero_update(error, number, base.params, announced_examples(job.trainer) or 1, report)
