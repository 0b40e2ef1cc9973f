"""Refuse the PyTorch trainers and settings that ``training.vectorize`` cannot reproduce, before any batch is read.

Vectorizing records a step of the default loop once, and replays it. It would miss an overridden loop, hooks and
compiled modules, and supports neither mixed precision nor several GPUs. `refusal` words all errors of this folder.
"""

from collections.abc import Iterable
from typing import Any, Final

import torch
from torch.nn.modules import module as modules
from torch.optim import optimizer as optimizers

from fedjob_client.errors import SettingsError
from fedjob_client.torch._trainer import TorchTrainer
from fedjob_client.trainer import TrainConfig

_LOOP_METHODS: Final = ("train", "train_with", "fit", "load", "make_optimizer")
_LAYER_HOOKS: Final = ("_forward_hooks", "_forward_pre_hooks", "_backward_hooks", "_backward_pre_hooks")
_TENSOR_HOOKS: Final = ("_backward_hooks", "_post_accumulate_grad_hooks")
_GLOBAL_HOOKS: Final = (
    *((modules, f"_global{name}") for name in _LAYER_HOOKS),
    *((optimizers, f"_global_optimizer_{when}_hooks") for when in ("pre", "post")),
)


def refusal(cause: str, remedy: str | None = None) -> SettingsError:
    """Return the error for something that works only without vectorizing."""
    alternative = f"{remedy}, or " if remedy else ""
    return SettingsError(f"training.vectorize: {cause}; {alternative}remove the setting")


def check_trainer(trainer: Any, config: TrainConfig) -> None:
    """Raise `SettingsError` unless a trainer trains with the default loop, on one device."""
    for name in _LOOP_METHODS:
        method = getattr(trainer, name)
        is_overridden = getattr(method, "__func__", None) is not getattr(TorchTrainer, name)
        if is_overridden:
            raise refusal(f"{type(trainer).__name__} has its own {name}, and only the default loop is vectorized")
    if config.mixed_precision:
        raise refusal("it cannot be combined with training.mixedPrecision", "remove that")
    if len(trainer._fedjob_rank_devices()) > 1:  # noqa: SLF001 - this package is a part of the trainer
        raise refusal("splits_batches trains on several GPUs, and a group on one", "set gpus: 1")
    if config.proximal_mu and trainer.adds_proximal_term:
        raise refusal("adds_proximal_term is set, but only the default term of FedProx is vectorized")
    if any(getattr(owner, name, None) for owner, name in _GLOBAL_HOOKS):
        raise refusal("a hook is registered for all modules or optimizers")


def check_layer(layer: Any) -> None:
    """Raise `SettingsError` if a recording would miss something that a layer does."""
    attributes = vars(layer)
    if any(map(attributes.get, _LAYER_HOOKS)):
        raise refusal(f"a layer of the type {type(layer).__name__} has a hook", "move its work into forward")
    is_compiled = "_orig_mod" in attributes["_modules"] or attributes.get("_compiled_call_impl")
    if is_compiled or isinstance(layer, torch.jit.ScriptModule):
        raise refusal("the module is compiled or scripted", "return the plain module from make_model")


def check_parameters(parameters: Iterable[Any]) -> None:
    """Raise `SettingsError` if a parameter has a hook."""
    if any(getattr(item, name, None) for item in parameters for name in _TENSOR_HOOKS):
        raise refusal("a parameter has a hook on its gradient")
