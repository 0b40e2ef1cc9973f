"""Find the model within the wrappers that a script may have put around it."""

from typing import Any, Final

ORIGINAL: Final = "_fedjob_original"
"""An attribute of a model to which `script.federate` has added weights: the trainer's own model."""
_WRAPPED: Final = {
    "DistributedDataParallel": "module",
    "DataParallel": "module",
    "OptimizedModule": "_orig_mod",
    "AbstractGradSampleModule": "_module",
    "DifferentiallyPrivateDistributedDataParallel": "module",
}
"""The wrappers of PyTorch and Opacus, each with its attribute for the module. By name, since their imports are slow."""


def unwrapped(module: Any) -> Any:
    """Return the innermost module."""
    for kind in type(module).__mro__:
        if kind.__name__ in _WRAPPED:
            return unwrapped(getattr(module, _WRAPPED[kind.__name__]))
    return module
