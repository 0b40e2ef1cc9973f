"""Choose the learning rate for a base, and the settings that ``fedjob init`` writes for a fine-tuning job.

The operator never reads a base. So a manifest without a rate gets ``adaptRate``, with which the clients choose it.
"""

from collections.abc import Mapping
from typing import Any, Final

from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._registry.training_defaults import training_defaults
from fedjob_workloads._finetuning.declaration import LoraParameters
from fedjob_workloads._finetuning.trainers.bases import PinnedBase, check_fit

CONVOLUTIONAL: Final = ("resnet", "resnext", "regnet", "efficientnet", "mobilenet", "densenet")
"""Networks with batch normalisation, which need larger steps than transformers."""
_BERT_RATE: Final = 0.00005
_BERT_WIDTH: Final = 768
_LOWEST_RATE: Final = 0.00001


def drafted(model: str, pinned: PinnedBase, lora: bool) -> dict[str, Any]:  # noqa: FBT001 - an option of the command
    """Return the fields ``rounds``, ``model``, ``training`` and ``objective`` of a spec, and perhaps ``strategy``.

    Raises:
        SettingsError: The base does not take the model's kind of examples.
    """
    traits = model_traits(model)
    check_fit(model, traits.data_set, pinned)
    parameters = _model_parameters(pinned, lora=lora)
    spec: dict[str, Any] = {
        "rounds": 5 if traits.data_set == "texts" else 8,
        "model": {"name": model, "parameters": parameters},
        # These are the defaults, written out since people tune them first.
        "training": {
            "epochs": 1,
            "batchSize": training_defaults(model, parameters, None)["batch_size"],
            "learningRate": learning_rate(model, parameters, pinned),
            "learningRateSchedule": {"name": "Cosine"},
            "optimizer": {"name": "Adam"},
        },
    }
    if _is_convolutional(pinned) and not lora:
        # The mean of the sites' updates gets less far than an epoch over all examples. Momentum partly makes up for it.
        spec["strategy"] = {"name": "FedAvgM", "parameters": {"momentum": 0.5}}
    if traits.generates_text:
        spec["objective"] = {"metric": "loss", "mode": "Min"}
    else:
        spec["objective"] = {"metric": "accuracy", "mode": "Max"}
    return spec


def _model_parameters(pinned: PinnedBase, *, lora: bool) -> dict[str, Any]:
    parameters: dict[str, Any] = {"base": pinned.base, "revision": pinned.revision, "digest": pinned.digest}
    if lora:
        parameters["lora"] = LoraParameters().model_dump(exclude_none=True)
    return {name: value for name, value in parameters.items() if value}


def _architecture(pinned: PinnedBase) -> str:
    return str(pinned.config.get("architecture" if pinned.is_timm else "model_type"))


def _is_convolutional(pinned: PinnedBase) -> bool:
    return any(name in _architecture(pinned) for name in CONVOLUTIONAL)


def learning_rate(model: str, parameters: Mapping[str, Any], pinned: PinnedBase) -> float:
    """Return the rate of Adam for the architecture of a base."""
    lora = parameters.get("lora") is not None
    if _is_convolutional(pinned):
        return 0.002 if lora else 0.003
    if lora:
        return float(training_defaults(model, parameters, None)["learning_rate"])
    # Wide models do not survive BERT's usual rate, and narrow encoders of text need more.
    rate = _BERT_RATE
    width = pinned.config.get("hidden_size")
    if isinstance(width, int) and width > 0:
        rate *= (_BERT_WIDTH / width) ** 2
    if "dino" in _architecture(pinned):
        highest_rate = 0.00002
    elif model_traits(model).data_set == "images":
        highest_rate = 0.00005
    else:
        highest_rate = 0.0002
    rate = min(max(rate, _LOWEST_RATE), highest_rate)
    return float(f"{rate:.1g}")  # one significant digit
