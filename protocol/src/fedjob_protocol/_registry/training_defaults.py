"""The defaults of ``spec.training`` that depend on the model and on the optimizer."""

from collections.abc import Mapping
from typing import Any, Final

from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol.training import Optimizer

_FINE_TUNING_BATCHES: Final = {"text-classifier": 16, "language-model": 4}


def training_defaults(model: str | None, parameters: Mapping[str, Any], optimizer: Optimizer | None) -> dict[str, Any]:
    """Return optimizer, batch size and learning rate by field. ``model`` is ``None`` if it is not built in."""
    traits = model_traits(model)
    optimizer = optimizer or Optimizer(name="Adam" if traits.data_set else "SGD")
    if optimizer.name.upper() == "SGD":
        rate = 0.001 if traits.data_set else traits.learning_rate
    elif not traits.data_set:  # an adaptive step moves each weight by about the rate, and a regression's are large
        rate = 0.01 if traits.is_regression or model == "softmax" else 0.001
    elif parameters.get("lora") is not None:
        rate = 0.0005
    else:
        rate = 0.00001 if traits.generates_text else 0.00005
    return {"optimizer": optimizer, "batch_size": _FINE_TUNING_BATCHES.get(model or "", 32), "learning_rate": rate}
