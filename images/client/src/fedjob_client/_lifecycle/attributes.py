"""The attributes in which a trainer may keep something."""

import copyreg
import sys
from dataclasses import dataclass
from typing import Any, Final

from fedjob_client._training.personal import Personal
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.trainer import Trainer
from fedjob_workloads._trees.trainer import ForestTrainer

FROZEN: Final = "requires_grad of model"
"""Stands for the flags of a module's parameters, as if they were one attribute."""
HOOKS: Final = ("_forward_hooks", "_forward_pre_hooks", "_backward_hooks", "_backward_pre_hooks")
TENSOR_HOOKS: Final = ("_backward_hooks", "_post_accumulate_grad_hooks")
LIGHTNING_PACKAGES: Final = ("lightning.pytorch", "pytorch_lightning")
KERAS_BOOKKEEPING: Final = frozenset(
    {"_tracker", "_layers", "_losses", "_losses_override", "_loss_ids", "_build_shapes_dict", "output_names"}
    | {"_inbound_nodes", "_outbound_nodes", "_nodes", "_nodes_by_depth", "_operations", "_operations_by_depth"}
    | {"_inputs", "_inputs_struct", "_outputs", "_outputs_struct"}
    | {"_call_context_args", "_call_has_context_arg", "call_signature_parameters"}
)
"""The graph of a layer of Keras, and the notes of its last call. They differ in each copy, and cannot be unpickled."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Attributes:
    """A trainer's attributes at one moment."""

    values: dict[str, Any]
    named: dict[str, Any]
    """Objects that every new trainer has too, and whose content needs no storing."""
    structure: object = None
    """Properties of a module that cannot be stored."""


def unwrapped(trainer: Trainer) -> Any:
    """Return a trainer without the wrapper for personal layers, which stores them itself."""
    return trainer.inner if isinstance(trainer, Personal) else trainer


def keeps_nothing(trainer: Any) -> bool:
    """Return whether a trainer is one of ours that has no state, or stores it itself."""
    flower = sys.modules.get("fedjob_client.flower._client_app")
    pretrained = sys.modules.get("fedjob_workloads._finetuning.trainers.pretrained")
    is_built_in = type(trainer) in (BuiltinTrainer, ForestTrainer)
    is_built_in |= isinstance(trainer, getattr(pretrained, "PretrainedTrainer", ()))
    return is_built_in or (flower is not None and type(trainer) is flower.App)


def stores_itself(trainer: Any) -> bool | None:
    """Return whether a Flower app has stored a ``context.state``; ``None`` for other trainers."""
    flower = sys.modules.get("fedjob_client.flower._client_app")
    return bool(trainer._fedjob_states) if flower and isinstance(trainer, flower.App) else None  # noqa: SLF001 - our own


def seeds_each_training(trainer: Any) -> bool:
    """Return whether a training does not depend on the earlier states of the global generators."""
    base = _torch_base(trainer)
    return base is not None and type(trainer).train is base.train


def attributes_of(trainer: Any) -> Attributes:
    """Return the attributes of a trainer. Those of a `TorchTrainer`'s layers count as its own."""
    values = dict(getattr(trainer, "__dict__", {}))
    if slots := _slots(trainer):
        values |= {name: getattr(trainer, name) for name in slots if hasattr(trainer, name)}
    if (base := _torch_base(trainer)) is None:
        return Attributes(values=values, named={"self": trainer})
    return _with_layers(trainer, base, values)


def _with_layers(trainer: Any, base: Any, values: dict[str, Any]) -> Attributes:
    """Add those of the layers, in plain loops: a host does this twice for each training."""
    named = {"self": trainer}
    values = {name: value for name, value in values.items() if name not in base.BOOKKEEPING}
    own = sys.modules["fedjob_client.torch._trainer"].MODULE_BOOKKEEPING
    flags, structure = [], []
    lightning = tuple(sys.modules[name].LightningModule for name in LIGHTNING_PACKAGES if name in sys.modules)
    keras_layer = getattr(sys.modules.get("keras"), "Layer", ())
    for path, layer in trainer.model.named_modules(prefix="model"):
        found, skipped = vars(layer), own | KERAS_BOOKKEEPING if isinstance(layer, keras_layer) else own
        named[path] = layer
        if not skipped.issuperset(found):
            values |= {f"{path}.{name}": value for name, value in found.items() if name not in skipped}
        if lightning and isinstance(layer, lightning):  # each fit attaches its own, which Lightning does not pickle
            values.pop(f"{path}._trainer", None)
        types = []
        for name, item in found["_buffers"].items():
            if item is not None:
                named[f"{path}.{name}"] = item
        for name, item in found["_parameters"].items():
            if item is not None:
                named[f"{path}.{name}"] = item
                flags.append(item.requires_grad)
                types.append(item.dtype)
        structure.append((path, types, [len(found.get(name, ())) for name in HOOKS]))
    return Attributes(values=values | {FROZEN: tuple(flags)}, named=named, structure=structure)


def put_back(trainer: Any, fresh: Attributes, values: dict[str, Any], removed: list[str]) -> None:
    """Set and delete attributes of a new trainer, without running its own code."""
    for name in (*values, *removed):
        path, _, attribute = name.rpartition(".")
        owner, key = (fresh.named[path], attribute) if path in fresh.named else (trainer, name)
        if name == FROZEN:
            layers = trainer.model.modules()
            parameters = [item for layer in layers for item in vars(layer)["_parameters"].values() if item is not None]
            for item, flag in zip(parameters, values[name], strict=True):
                item.requires_grad_(flag)
        elif name not in values:
            object.__delattr__(owner, key)
        elif key in _slots(owner):
            object.__setattr__(owner, key, values[name])
        else:
            vars(owner)[key] = values[name]


def _slots(owner: Any) -> list[str]:
    return copyreg._slotnames(type(owner))  # type: ignore[attr-defined,no-any-return]  # noqa: SLF001 - as pickle does


def _torch_base(trainer: Any) -> Any:
    module = sys.modules.get("fedjob_client.torch._trainer")
    return module.TorchTrainer if module and isinstance(trainer, module.TorchTrainer) else None
