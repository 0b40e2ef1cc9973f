"""List the attributes in which a trainer may keep something between rounds, and set them on a new trainer.

For a trainer that does not declare its state, the client compares these attributes before and after each call, and
stores those that differ. Of a `TorchTrainer`, the plain attributes of all layers count too, under names such as
``model.encoder.temperature``. Its parameters and buffers do not: they come with the round's model.
"""

import copyreg
import sys
from dataclasses import dataclass
from typing import Any, Final

from fedjob_client._training.torch_lookup import (
    is_torch_trainer,
    torch_trainer_class,
    torch_trainer_module,
)

FROZEN: Final = "requires_grad of model"
"""The name under which the ``requires_grad`` flags of all parameters count as one attribute."""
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
    """The attributes that may be state, by name."""
    named: dict[str, Any]
    """Objects that every new trainer has too, and whose content needs no storing."""
    structure: object = None
    """The layers, parameter types and hook counts of a module. A change of these cannot be stored."""


def seeds_each_training(trainer: Any) -> bool:
    """Return whether a training does not depend on the earlier states of the global generators."""
    return is_torch_trainer(trainer) and type(trainer).train is torch_trainer_class().train


def attributes_of(trainer: Any) -> Attributes:
    """Return the attributes that are not ``transient``. Those of a `TorchTrainer`'s layers count as its own."""
    values = dict(getattr(trainer, "__dict__", {}))
    if slots := _slots(trainer):
        values |= {name: getattr(trainer, name) for name in slots if hasattr(trainer, name)}
    if is_torch_trainer(trainer):
        attributes = _with_layers(trainer, values)
    else:
        attributes = Attributes(values=values, named={"self": trainer})
    transient = getattr(type(trainer), "transient", ())
    for name in [transient] if isinstance(transient, str) else transient:
        attributes.values.pop(name, None)
    return attributes


def _with_layers(trainer: Any, values: dict[str, Any]) -> Attributes:
    """Add the attributes of a `TorchTrainer`'s layers. The loops are inline: a host runs them twice per training."""
    adapter = torch_trainer_module()
    lightning_classes = tuple(sys.modules[name].LightningModule for name in LIGHTNING_PACKAGES if name in sys.modules)
    keras_layer = getattr(sys.modules.get("keras"), "Layer", ())  # without Keras: nothing is an instance of ()

    values = {name: value for name, value in values.items() if name not in adapter.TorchTrainer.BOOKKEEPING}
    named = {"self": trainer}
    requires_grad = []
    structure = []
    for path, layer in trainer.model.named_modules(prefix="model"):
        named[path] = layer
        namespace = vars(layer)
        bookkeeping = adapter.MODULE_BOOKKEEPING  # the framework's own attributes, which are no state
        if isinstance(layer, keras_layer):
            bookkeeping = bookkeeping | KERAS_BOOKKEEPING
        if not bookkeeping.issuperset(namespace):
            values |= {f"{path}.{name}": value for name, value in namespace.items() if name not in bookkeeping}
        if lightning_classes and isinstance(layer, lightning_classes):
            # Each fit attaches a new Trainer of Lightning, which Lightning itself does not pickle either.
            values.pop(f"{path}._trainer", None)

        for name, buffer in namespace["_buffers"].items():
            if buffer is not None:
                named[f"{path}.{name}"] = buffer
        dtypes = []
        for name, parameter in namespace["_parameters"].items():
            if parameter is not None:
                named[f"{path}.{name}"] = parameter
                requires_grad.append(parameter.requires_grad)
                dtypes.append(parameter.dtype)
        hook_counts = [len(namespace.get(name, ())) for name in HOOKS]
        structure.append((path, dtypes, hook_counts))
    values[FROZEN] = tuple(requires_grad)
    return Attributes(values=values, named=named, structure=structure)


def put_back(trainer: Any, fresh: Attributes, values: dict[str, Any], removed: list[str]) -> None:
    """Set and delete attributes of a new trainer, whose current ones are ``fresh``, without running its code."""
    for name in (*values, *removed):
        if name == FROZEN:
            for parameter, flag in zip(layer_parameters(trainer.model), values[name], strict=True):
                parameter.requires_grad_(flag)
            continue
        owner, attribute = _owner_of(name, trainer, fresh)
        if name not in values:
            object.__delattr__(owner, attribute)
        elif attribute in _slots(owner):
            object.__setattr__(owner, attribute, values[name])
        else:
            vars(owner)[attribute] = values[name]


def layer_parameters(model: Any) -> list[Any]:
    """Return the parameters of a PyTorch module, layer by layer. A tied one appears once for each of its layers."""
    parameters = []
    for layer in model.modules():
        parameters += vars(layer)["_parameters"].values()
    return [parameter for parameter in parameters if parameter is not None]


def has_tensor_hooks(tensor: Any) -> bool:
    """Return whether a hook is registered on a tensor's gradient."""
    return any(getattr(tensor, name, None) for name in TENSOR_HOOKS)


def _owner_of(name: str, trainer: Any, fresh: Attributes) -> tuple[Any, str]:
    """Return the layer or trainer that has an attribute, and the attribute's name there."""
    path, _, attribute = name.rpartition(".")
    if path in fresh.named:
        return fresh.named[path], attribute
    return trainer, name


def _slots(owner: Any) -> list[str]:
    return copyreg._slotnames(type(owner))  # type: ignore[attr-defined,no-any-return]  # noqa: SLF001 - as pickle does
