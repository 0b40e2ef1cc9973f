"""Decide whether the noise covers all that a job's settings and trainer reveal, and choose the loop that adds it.

A client with differential privacy calls `check_settings` at its start and before each training. With the unit
``Record``, each example's gradient has to be clipped, so fedjob runs the training loop itself: `loop_for` returns the
one for built-in models or for a `TorchTrainer`. Other trainers are refused.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeAlias
from weakref import finalize

from fedjob_client._differential.dense import LAYERS, train_dense
from fedjob_client._differential.errors import UnsupportedError
from fedjob_client._differential.mechanism import Mechanism
from fedjob_client._training.torch_lookup import is_torch_subclass, torch_trainer_class
from fedjob_client._training.wrappers import table_of
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.trainer import ClientContext, Params, TrainConfig, Trainer, Update, load_trainer, make_trainer
from fedjob_protocol._privacy.settings import Differential, PrivacyUnit
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import TABLE, Outcome
from fedjob_protocol.config import ClientConfig, Device

RECORDS: Final = "privacy.differential: with unit Record,"
OWN_FILES: Final = frozenset({"csv", "npz", TABLE})
"""Data sets that find their classes in the labels, unless they are given."""

Loop: TypeAlias = Callable[[Params, TrainConfig, Callable[[int], Mechanism]], Update]
"""Trains with noise. It calls its last argument with the number of examples, before it uses one."""

_methods: dict[int, Any] = {}
"""By the ``id`` of a trainer that has passed the checks: the way to compute its per-example gradients."""


def check_settings(config: ClientConfig) -> Differential | None:
    """Return a job's differential privacy, if any; raise `UnsupportedError` if it cannot have it, whatever the data."""
    if config.privacy is None or config.privacy.differential is None:
        return None
    unit = config.privacy.differential.unit
    if config.traits.has_site_code:  # the algorithm computes more at the sites than an update
        name = config.site_algorithm.name
        raise UnsupportedError(f"privacy.differential: {name} sends exact sums; use another strategy")
    has_classes = config.trainer is None and model_traits(config.model.name).outcome is Outcome.CLASSES
    if unit is PrivacyUnit.RECORD:
        if config.model.exclude:
            raise UnsupportedError(f"{RECORDS} personal layers are refused; remove model.exclude")
        if config.trainer is None:
            _check_built_in(config)
        else:
            has_classes = _torch_class(config.trainer, config.trainer_path).task == "classification"
    parameters = config.data.parameters
    if unit is PrivacyUnit.RECORD and config.data.name == "csv" and parameters.get("group") is not None:
        remedy = "keep one row of each patient and remove it, or use Client"
        raise UnsupportedError(f"{RECORDS} single rows are protected, so data.parameters.group is refused; {remedy}")
    lists_classes = parameters.get("classes") not in (None, "Auto")
    is_yes_or_no = config.data.name == TABLE and parameters.get("positive")
    are_classes_given = lists_classes or is_yes_or_no
    if has_classes and config.data.name in OWN_FILES and not are_classes_given:
        raise UnsupportedError("privacy.differential: the model would tell the labels; set data.parameters.classes")
    if "Balanced" in (parameters.get("classWeights"), parameters.get("class_weights")):
        raise UnsupportedError(
            "privacy.differential: classWeights: Balanced needs exact counts; give the weights as numbers"
        )
    return config.privacy.differential


def _check_built_in(config: ClientConfig) -> None:
    if config.model.name not in LAYERS:
        raise UnsupportedError(
            f"{RECORDS} the model {config.model.name} is refused; use {', '.join(LAYERS)} or a TorchTrainer"
        )
    if config.device is Device.GPU:
        raise UnsupportedError(f"{RECORDS} the built-in models train on the CPU; set device to Auto or CPU")


def _torch_class(reference: str, path: str | None) -> Any:
    """Load a user's trainer class; refuse it unless it is a `TorchTrainer` that keeps the standard loop."""
    trainer_class: Any = load_trainer(reference, path)
    if not (isinstance(trainer_class, type) and is_torch_subclass(trainer_class)):
        raise UnsupportedError(
            f"{RECORDS} {reference} is refused, because fedjob has to run the loop; use a built-in model, or a "
            "subclass of fedjob_client.torch.TorchTrainer"
        )
    base = torch_trainer_class()
    methods = ("fit", "train", "train_with", "init")
    overridden = [name for name in methods if getattr(trainer_class, name) is not getattr(base, name)]
    if getattr(trainer_class, "adds_proximal_term", False):
        overridden.append("adds_proximal_term")
    if overridden:
        names = " and ".join(overridden)
        raise UnsupportedError(
            f"{RECORDS} {reference} is refused, because fedjob has to run the loop; remove its {names}"
        )
    return trainer_class


def loop_for(config: ClientConfig, context: ClientContext, trainer: Trainer) -> Loop:
    """Return the loop of a job that has passed `check_settings`.

    For a table, ``trainer`` is a wrapper. It must already have the sites' common encoding of the columns, the
    *preparation*, from which it creates the actual trainer.

    Raises:
        UnsupportedError: The trainer's module or loader cannot be protected.
    """
    table = table_of(trainer)
    if table is not None:
        context = replace(context, dataset=table.dataset, preparation=table.preparation)
        trainer = table.prepared
    if isinstance(trainer, BuiltinTrainer):
        trainer.stay_on_cpu("differential privacy for records works on the CPU only")
        return partial(train_dense, config.model.name, trainer)
    return _torch_loop(context, trainer)


def _torch_loop(context: ClientContext, trainer: Any) -> Loop:
    # Imported here, because PyTorch is optional.
    from fedjob_client._differential import pytorch, pytorch_checks  # noqa: PLC0415

    if id(trainer) not in _methods:
        pytorch_checks.check_module(trainer)
        make: Any = partial(make_trainer, type(trainer))
        # The clients of one process share the result. One with very few examples cannot run all experiments, so its
        # result serves only those with as many.
        cache_key = ("independence", min(trainer.num_examples or 0, pytorch_checks.PROBED + 1))
        method = context.once(cache_key, partial(pytorch_checks.check_independence, context, make))
        loads_only_real_examples = not method.examples and pytorch.Examples(trainer).count
        if loads_only_real_examples:
            raise pytorch.refusal(trainer, "make_loader selects examples by their values; select them in the file")
        _methods[id(trainer)] = method
        finalize(trainer, _methods.pop, id(trainer), None)  # a later object may get the same id
    return partial(pytorch.train_torch, trainer, _methods[id(trainer)])
