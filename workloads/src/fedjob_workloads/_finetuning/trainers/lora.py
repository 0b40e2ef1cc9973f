"""Freeze a pretrained model, and add low-rank adapters (LoRA) to its layers with the library PEFT.

A trainer calls `with_adapters` if the job has ``model.parameters.lora``. An *adapter* adds the product of two thin
matrices to a layer's weights, and only these are trained and sent. For 768 by 768 weights and the rank 8, they are
12,288 numbers in place of 589,824. A *target* is the end of a layer's name, such as ``q_proj``.
"""

from collections.abc import Sequence
from typing import Any, Final

import torch
from transformers.pytorch_utils import Conv1D

from fedjob_client.errors import SettingsError, one_line
from fedjob_protocol._codes.errors import shortened
from fedjob_workloads._finetuning.declaration import LoraParameters

_MAMBA_TYPES: Final = ("mamba", "mamba2", "falcon_mamba", "falcon_h1", "nemotron_h")
"""The types of models for which PEFT refuses an adapter on ``out_proj``."""
_FUSED_IN_MAMBA: Final = ("out_proj", "dt_proj")
"""Layers whose weights a state space block reads without calling them, so that an adapter would be skipped."""


def with_adapters(model: Any, settings: LoraParameters, new_layers: Sequence[str]) -> Any:
    """Return a model of PEFT that trains adapters, and all weights of ``new_layers``, such as a classifier's head.

    Raises:
        SettingsError: A target matches no layer that can have an adapter.
    """
    import peft  # noqa: PLC0415 - takes a second, and most jobs do not need it

    layers = _adaptable_layers(model, new_layers)
    if settings.targets is None and model.config.model_type in _MAMBA_TYPES:
        layers = {name: layer for name, layer in layers.items() if not name.endswith(_FUSED_IN_MAMBA)}
    targets = _chosen(list(layers), settings.targets)
    config = peft.LoraConfig(
        r=settings.rank,
        lora_alpha=settings.alpha,
        target_modules=targets,
        modules_to_save=list(new_layers) or None,
        fan_in_fan_out=isinstance(layers[targets[0]], Conv1D),  # GPT-2's linear layers store their weights transposed
    )
    try:
        return peft.get_peft_model(model, config)
    except ValueError as error:
        problem = f"PEFT cannot adapt these layers ({one_line(error)[:300]})"
        raise SettingsError(f"model.parameters.lora.targets: {problem}; list other ones") from error


def widen_trained_tensors(model: Any) -> None:
    """Convert to float32 all that a training changes, since small steps would vanish in 16 bits."""
    for parameter in model.parameters():
        if parameter.requires_grad:
            parameter.data = parameter.data.float()
    for layer in model.modules():
        if getattr(layer, "track_running_stats", False):  # its weights need the type of its statistics
            layer.float()


def _adaptable_layers(model: Any, new_layers: Sequence[str]) -> dict[str, Any]:
    """Return the pretrained layers that can have an adapter, by name."""
    new_prefixes = tuple(f"{name}." for name in new_layers)
    layers = {}
    for name, layer in model.named_modules():
        is_new = f"{name}.".startswith(new_prefixes)
        if _can_merge(layer) and layer is not model.get_output_embeddings() and not is_new:
            layers[name] = layer
    return layers


def _can_merge(layer: Any) -> bool:
    """Return whether an adapter can later be added to a layer's weights without changing the result.

    Only the exact types count, since a subclass may use its weights in another way.
    """
    if type(layer) is torch.nn.Conv2d:
        return bool(layer.groups == 1 and layer.dilation == (1, 1) and layer.padding_mode == "zeros")
    return type(layer) in (torch.nn.Linear, Conv1D)


def _chosen(names: list[str], targets: Sequence[str] | None) -> list[str]:
    """Return the names of the layers that match a target; without targets, all of them."""
    if not names:
        raise SettingsError("model.parameters.lora: the base has no layer that can have an adapter; remove lora")
    if targets is None:
        return names
    for target in targets:
        if not any(_matches(name, target) for name in names):
            known = shortened(sorted({name.rpartition(".")[2] for name in names}), 12)
            raise SettingsError(f"model.parameters.lora.targets: the base has no layer {target}; use some of {known}")
    return [name for name in names if any(_matches(name, target) for target in targets)]


def _matches(name: str, target: str) -> bool:
    return f".{name}".endswith(f".{target}")
