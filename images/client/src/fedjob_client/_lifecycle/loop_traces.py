"""Remove what a ``Trainer`` of transformers or TRL leaves on a `TorchTrainer`'s module, which is not the user's state.

Such a loop adds hooks, switches checkpointing on, and wraps ``forward`` for mixed precision. None of that can be
pickled, and the next loop does it again. Without these *traces*, each step finds the module as a new process would.
"""

import gc
import inspect
import sys
from collections.abc import Mapping
from typing import Any, Final

from fedjob_client._reproducibility.library_seeds import _instances
from fedjob_client._training.torch_lookup import is_torch_trainer

_PREPARED: Final = "_is_accelerate_prepared"
_ATTRIBUTES: Final = frozenset(
    {_PREPARED, "_original_forward", "model_tags", "gradient_checkpointing", "_gradient_checkpointing_func"}
    | {"_require_grads_hook", "_require_grads_hooks", "_output_capturing_hooks_installed"}
)
_HOOKS: Final = ("make_inputs_require_grads", "output_capturing_hook")
_SETTINGS: Final = frozenset({"use_cache", "architectures", "dtype", "pad_token_id", "bos_token_id", "eos_token_id"})
"""The fields of a model's configurations that each loop sets. They stay, since an evaluation may need them."""


class LoopTraces:
    """Notes the layers of a new trainer, and returns them to that condition."""

    def __init__(self, trainer: Any) -> None:
        may_get_traces = "transformers" in sys.modules and is_torch_trainer(trainer)
        self._layers = dict(trainer.model.named_modules(prefix="model")) if may_get_traces else {}
        self._fresh = {path: dict(vars(layer)) for path, layer in self._layers.items()}
        self._hooks = {key for fresh in self._fresh.values() for key in fresh["_forward_hooks"]}
        self._settings = {
            f"{path}.{name}": _other_settings(fresh[name])
            for path, fresh in self._fresh.items()
            for name in ("config", "generation_config")
            if _is_configuration(fresh.get(name))
        }

    def remove(self) -> None:
        """Remove the traces, unless the user keeps the loop, which would not leave them again."""
        prepared = [
            layer for path, layer in self._layers.items() if _PREPARED in vars(layer).keys() - self._fresh[path].keys()
        ]
        if prepared and _is_loop_kept(prepared):  # with an adapter of its own, a loop prepares only that wrapper
            return
        for path, layer in self._layers.items():
            fresh = self._fresh[path]
            _unwrap_forward(layer, fresh.get("forward"))
            for name in _ATTRIBUTES:
                if name in fresh:
                    layer.__dict__[name] = fresh[name]
                else:
                    layer.__dict__.pop(name, None)
            hooks = vars(layer)["_forward_hooks"]
            for key in hooks.keys() - self._hooks:
                if _package_of(hooks[key]) == "transformers" and hooks[key].__name__ in _HOOKS:
                    del hooks[key]

    def are_settings(self, changed: Mapping[str, Any]) -> bool:
        """Return whether some changed attributes differ only in settings that the next loop makes again."""
        return all(
            _is_configuration(value) and _other_settings(value) == self._settings.get(name)
            for name, value in changed.items()
        )


def _is_configuration(value: Any) -> bool:
    return type(value).__module__.startswith("transformers") and hasattr(value, "to_diff_dict")


def _other_settings(configuration: Any) -> dict[str, str]:
    return {name: repr(value) for name, value in vars(configuration).items() if name not in _SETTINGS}


def _is_loop_kept(layers: list[Any]) -> bool:
    """Return whether the ``Accelerator`` that has prepared one of some layers still exists."""
    kind = getattr(sys.modules.get("accelerate"), "Accelerator", None)

    def exists() -> bool:
        return any(model in layers for item in _instances(kind) for model in vars(item).get("_models", layers))

    if not exists():
        return False
    gc.collect()  # a finished loop is held by its own cycles
    return exists()


def _unwrap_forward(layer: Any, fresh: Any) -> None:
    """Take off the wrappers of Accelerate and TRL, down to the constructor's or the user's ``forward``."""
    attributes = vars(layer)
    while (forward := attributes.get("forward", fresh)) is not fresh:
        function = getattr(forward, "__func__", forward)
        inner = None
        if function is type(layer).forward and fresh is None:
            del attributes["forward"]
        elif _package_of(function) == "accelerate":
            inner = attributes.pop("_original_forward", None)
        elif _package_of(function) == "trl":
            inner = inspect.getclosurevars(function).nonlocals.get("original_forward")
        if inner is None:
            return
        attributes["forward"] = inner


def _package_of(function: Any) -> str:
    """Return the package that defines a function. A wrapper has the ``__module__`` of what it wraps."""
    module: str = getattr(function, "__globals__", {}).get("__name__", "")
    return module.partition(".")[0]
