"""Recognise a `TorchTrainer` without importing PyTorch, which is optional and slow to load.

A process that has such a trainer has imported its base class, so it is enough to look among the imported modules.
"""

import sys
from typing import Any


def torch_trainer_module() -> Any:
    """Return the module that defines `TorchTrainer`; ``None`` if nothing has imported it."""
    return sys.modules.get("fedjob_client.torch._trainer")


def torch_trainer_class() -> Any:
    """Return the class `TorchTrainer`; ``None`` if nothing has imported it."""
    return getattr(torch_trainer_module(), "TorchTrainer", None)


def is_torch_trainer(trainer: object) -> bool:
    """Return whether an object is an instance of `TorchTrainer`."""
    base = torch_trainer_class()
    return base is not None and isinstance(trainer, base)


def is_torch_subclass(factory: object) -> bool:
    """Return whether the factory of a trainer is a class that derives from `TorchTrainer`."""
    base_classes = getattr(factory, "__mro__", ())  # a function has none
    return torch_trainer_class() in base_classes
