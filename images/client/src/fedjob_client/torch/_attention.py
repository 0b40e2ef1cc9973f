"""Make the gradients of attention deterministic on a GPU.

CUDA's fused kernels for attention have a deterministic backward pass, but take it only in PyTorch's strict mode. So
that mode is switched on for just these operations, by a step in PyTorch's dispatcher that comes before any device's
kernel. It applies wherever attention is called from. If a version of PyTorch does not allow this step, or has further
kernels, then PyTorch warns, and so does the job.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache, partial
from typing import Any, Final

import torch

BACKWARD_PASSES: Final = (
    "_scaled_dot_product_efficient_attention_backward",
    "_scaled_dot_product_flash_attention_backward",
)

_log = logging.getLogger(__name__)


@contextmanager
def deterministic_attention() -> Iterator[None]:
    """Compute attention as in the strict mode, within a block that is in the mode that warns."""
    _strict_kernels().devices.clear()
    backends = torch.backends.cuda
    had_cudnn = backends.cudnn_sdp_enabled()
    has_alternative = backends.math_sdp_enabled()
    backends.enable_cudnn_sdp(had_cudnn and not has_alternative)  # the strict mode avoids cuDNN's attention too
    try:
        yield
    finally:
        backends.enable_cudnn_sdp(had_cudnn)


class _StrictKernels:
    """The steps in the dispatcher, which stay for the life of the process."""

    def __init__(self) -> None:
        self.devices: set[Any] = set()
        """The GPUs on which the current training has computed attention."""
        self._library = torch.library.Library("aten", "IMPL")
        try:
            key = torch.DispatchKey.BackendSelect
            for name in BACKWARD_PASSES:
                kernel = partial(self._run, getattr(torch.ops.aten, name).default.redispatch, key)
                self._library.impl(name, kernel, key.name, with_keyset=True)
        except (AttributeError, RuntimeError, TypeError) as error:
            _log.info("cannot make attention deterministic in PyTorch %s: %s", torch.__version__, error)

    def _run(self, redispatch: Any, own_key: Any, keys: Any, gradient: Any, *arguments: Any, **named: Any) -> Any:
        compute = partial(redispatch, keys.remove(own_key), gradient, *arguments, **named)
        if gradient is not None and gradient.is_cuda:
            self.devices.add(gradient.device)
        # The mode is global, and autograd has a thread for each GPU. Another thread's operation could fail by it.
        is_alone = len(self.devices) == 1
        only_warns = torch.get_deterministic_debug_mode() == 1
        if not (is_alone and only_warns):
            return compute()
        torch.set_deterministic_debug_mode("error")
        try:
            return compute()
        finally:
            torch.set_deterministic_debug_mode("warn")


_strict_kernels: Final = cache(_StrictKernels)
