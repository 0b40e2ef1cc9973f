"""Turn on a base's gradient checkpointing, which recomputes activations in the backward pass and does not keep them.

transformers passes the switch on to timm, and PEFT to transformers. The recomputation repeats the random numbers of
dropout, so the gradients keep their bits. But BatchNorm would count each batch twice, so during a recomputation every
layer works on copies of its buffers.
"""

from typing import Any, Final

import transformers
from torch.utils.module_tracker import ModuleTracker

_IS_ON: Final = "_fedjob_recomputes"
_OWN_BUFFERS: Final = "_fedjob_own_buffers"
_PASS: Final = ModuleTracker()
"""Tells whether the calling thread is in a backward pass."""


def start_recomputing(model: Any) -> bool:
    """Turn checkpointing on. Return false if it is on already, or if the architecture has none."""
    base = next(layer for layer in model.modules() if isinstance(layer, transformers.PreTrainedModel))
    if _IS_ON in vars(base) or not base.supports_gradient_checkpointing:
        return False
    enable = getattr(base, "activation_checkpointing_enable", None) or base.gradient_checkpointing_enable  # older name
    enable({"use_reentrant": False})
    base.disable_input_require_grads()  # only the reentrant kind needs these hooks, which no other rank could unpickle
    for layer in base.modules():
        if next(layer.buffers(recurse=False), None) is not None:
            layer.register_forward_pre_hook(_lend_copies)
            layer.register_forward_hook(_restore_buffers, always_call=True)  # a recomputation ends with an exception
    vars(base)[_IS_ON] = True
    return True


def _lend_copies(layer: Any, _inputs: Any) -> None:
    if _PASS.is_bw:
        buffers = dict(layer.named_buffers(recurse=False))
        vars(layer)[_OWN_BUFFERS] = buffers
        for name, buffer in buffers.items():
            setattr(layer, name, buffer.clone())


def _restore_buffers(layer: Any, _inputs: Any, _outputs: Any) -> None:
    for name, buffer in vars(layer).pop(_OWN_BUFFERS, {}).items():
        setattr(layer, name, buffer)
