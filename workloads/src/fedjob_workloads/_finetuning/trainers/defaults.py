"""The settings of a drafted job that fine-tunes a base."""

from typing import Any, Final

from fedjob_protocol._registry.model_traits import model_traits
from fedjob_workloads._finetuning.declaration import LoraParameters
from fedjob_workloads._finetuning.trainers.bases import PinnedBase, check_fit

CONVOLUTIONAL: Final = ("resnet", "resnext", "regnet", "efficientnet", "mobilenet", "densenet")
"""Networks with batch normalisation, which need larger steps than transformers."""


def drafted(model: str, pinned: PinnedBase, lora: bool) -> dict[str, Any]:  # noqa: FBT001 - an option of the command
    """Return the fields ``rounds``, ``model``, ``training`` and ``objective`` of a spec, and perhaps ``strategy``.

    Raises:
        SettingsError: The base does not take the model's kind of examples.
    """
    traits = model_traits(model)
    check_fit(model, traits.data_set, pinned)
    parameters: dict[str, Any] = {"base": pinned.base, "revision": pinned.revision, "digest": pinned.digest}
    parameters["lora"] = LoraParameters().model_dump(exclude_none=True) if lora else None
    parameters["frozenEmbeddings"] = traits.data_set == "texts" and not traits.generates_text and not lora
    # The mean of the sites' updates gets less far than an epoch over all examples. Momentum makes up for a part of it.
    momentum = {"strategy": {"name": "FedAvgM", "parameters": {"momentum": 0.5}}}
    return {
        "rounds": 5 if traits.data_set == "texts" else 8,
        "model": {"name": model, "parameters": {name: value for name, value in parameters.items() if value}},
        "training": {
            "epochs": 1,
            "batchSize": 4 if traits.generates_text else 16 if traits.data_set == "texts" else 32,
            "learningRate": _learning_rate(pinned, lora=lora, has_pictures=traits.data_set == "images"),
            "learningRateSchedule": {"name": "Cosine"},
            "optimizer": {"name": "Adam"},
        },
        **(momentum if _is_convolutional(pinned) and not lora else {}),
        "objective": {"metric": "loss", "mode": "Min"}
        if traits.generates_text
        else {"metric": "accuracy", "mode": "Max"},
    }


def _architecture(pinned: PinnedBase) -> str:
    return str(pinned.config.get("architecture" if pinned.is_timm else "model_type"))


def _is_convolutional(pinned: PinnedBase) -> bool:
    return any(name in _architecture(pinned) for name in CONVOLUTIONAL)


def _learning_rate(pinned: PinnedBase, *, lora: bool, has_pictures: bool) -> float:
    if _is_convolutional(pinned):
        return 0.002 if lora else 0.003
    if lora:
        return 0.0005
    # BERT's usual rate at its width of 768. Wide models do not survive it, and narrow encoders of text need more.
    width = pinned.config.get("hidden_size")
    rate = 0.00005 * (768 / width) ** 2 if isinstance(width, int) and width > 0 else 0.00005
    most = 0.00002 if "dino" in _architecture(pinned) else 0.00005 if has_pictures else 0.0002
    return float(f"{min(max(rate, 0.00001), most):.1g}")
