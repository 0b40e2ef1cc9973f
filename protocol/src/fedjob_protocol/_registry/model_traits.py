"""The traits of a job's model, known without importing it.

They come from a generated table, since the operator has neither NumPy nor the models' code.
"""

from typing import Final

from fedjob_protocol._registry.builtin import MODEL_TRAITS
from fedjob_protocol.declaration import ModelTraits

REGRESSIONS: Final = tuple(name for name, traits in MODEL_TRAITS.items() if traits.is_regression)
MODEL_OF_ALGORITHM: Final = {traits.algorithm: name for name, traits in MODEL_TRAITS.items() if traits.algorithm}
"""The algorithms that belong to a model, each with the name of that model."""
DEFAULT_STRATEGY: Final = "FedAvg"
"""The API server writes it into each job that names no strategy."""
_UNDECLARED: Final = ModelTraits()


def model_traits(name: str | None) -> ModelTraits:
    """Return the traits of a built-in model. Pass ``None`` for a custom trainer, whose model may have any name."""
    return MODEL_TRAITS.get(name or "", _UNDECLARED)
