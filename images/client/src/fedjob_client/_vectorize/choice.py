"""Choose the implementation of ``training.vectorize`` that fits a trainer's class.

The built-in models have one implementation and `TorchTrainer` has another; other trainers have none. The task runner
asks here, so the trainers need not know of groups.
"""

import sys
from collections.abc import Callable
from typing import Any, TypeAlias

from fedjob_client._vectorize.cuda.groups import descent_on_gpu
from fedjob_client._vectorize.dense.group import DenseGroup
from fedjob_client._vectorize.interface import Group
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import SettingsError
from fedjob_client.trainer import Params, TrainConfig

GroupFactory: TypeAlias = Callable[[Any, Params, TrainConfig], Group]


def make_group(trainer: object, params: Params, config: TrainConfig) -> Group:
    """Return the group for a round's model; raise `SettingsError` with the cause if it cannot be vectorized."""
    factory = _factory_for(type(trainer))
    return factory(trainer, params, config)


def check_class(trainer_class: type) -> None:
    """Raise `SettingsError` if a class of trainers has no groups."""
    _factory_for(trainer_class)


def _factory_for(trainer_class: type) -> GroupFactory:
    """Return the function that creates a group for a class of trainers.

    Subclasses are accepted. A wrapper that forwards attributes is not, since a group would bypass its ``train``.
    """
    if issubclass(trainer_class, BuiltinTrainer):
        return _dense_group
    if _is_torch_trainer(trainer_class):
        return _torch_group
    cause = f"only built-in models and a TorchTrainer can train together, and {trainer_class.__name__} is neither"
    raise SettingsError(f"training.vectorize: {cause}; remove the setting")


def _is_torch_trainer(trainer_class: type) -> bool:
    # PyTorch is optional, and slow to import. A subclass can only exist once its base class is loaded.
    module = sys.modules.get("fedjob_client.torch._trainer")
    return module is not None and issubclass(trainer_class, module.TorchTrainer)


def _dense_group(trainer: BuiltinTrainer, params: Params, config: TrainConfig) -> Group:
    model, uses_gpu = trainer._fedjob_model_and_gpu()  # noqa: SLF001 - no part of the interface for users
    gpu_descent = descent_on_gpu(model) if uses_gpu else None
    return DenseGroup(model, params, config, gpu_descent)


def _torch_group(trainer: Any, params: Params, config: TrainConfig) -> Group:
    from fedjob_client.torch._internals import Feature, require  # noqa: PLC0415 - imports PyTorch

    require(Feature.VECTORIZE)  # before the import, which needs some of the names
    from fedjob_client._vectorize.torch.group import TorchGroup  # noqa: PLC0415 - imports PyTorch

    return TorchGroup(trainer, params, config)
