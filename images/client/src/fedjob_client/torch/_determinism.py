"""Switch PyTorch to its deterministic algorithms, so that a repeated training gives the same bits, or note why not.

Every training and evaluation with PyTorch runs inside `reproducible`, also in the helper processes for further GPUs.
PyTorch's strict mode would raise at an operation without a deterministic kernel, in the middle of a user's loop. So we
use the mode that warns, and turn its warnings into one of the job. Only attention needs the strict mode.
"""

import os
import re
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from typing import Any, Final

import torch

from fedjob_client._reproducibility import nondeterminism
from fedjob_client.torch._attention import deterministic_attention

_ALERT: Final = re.compile(
    r".*?(does not have a deterministic implementation|non-deterministic algorithm|operation is not deterministic)",
    re.IGNORECASE,
)
"""Matches PyTorch's warnings, up to the end of their cause."""


@contextmanager
def reproducible() -> Any:
    """Make PyTorch use deterministic algorithms. If an operation has none, the job warns with ``NotDeterministic``."""
    os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")  # read when cuBLAS is first used
    before = torch.get_deterministic_debug_mode()
    torch.set_deterministic_debug_mode("warn")  # like use_deterministic_algorithms, whose imports take seconds
    try:
        with _noting_alerts(), deterministic_attention() if torch.cuda.is_initialized() else nullcontext():
            yield
        if torch.cuda.is_initialized():
            _note_gpu_settings()
    finally:
        torch.set_deterministic_debug_mode(before)


def _note_gpu_settings() -> None:
    """Note the user's settings that cost reproducibility, and of which PyTorch does not warn."""
    if torch.backends.cudnn.benchmark:
        nondeterminism.note("torch.backends.cudnn.benchmark chooses the kernels by timing them; set it to False")
    if not torch.are_deterministic_algorithms_enabled():
        nondeterminism.note("the trainer's code turns PyTorch's deterministic algorithms off; leave them on")


@contextmanager
def _noting_alerts() -> Iterator[None]:
    """Note PyTorch's warnings about determinism, even if the user's code has silenced all warnings before."""
    show = warnings.showwarning

    def note_or_show(message: Warning | str, *arguments: Any, **named: Any) -> None:
        if alert := _ALERT.match(str(message)):
            nondeterminism.note(alert.group())
        else:
            show(message, *arguments, **named)

    # The filter stays: each change of the filters makes Python repeat the warnings that it has shown already.
    is_first_filter = bool(warnings.filters) and _ALERT in warnings.filters[0]
    if not is_first_filter:
        warnings.filterwarnings("always", _ALERT.pattern, UserWarning)
    vars(warnings)["showwarning"] = note_or_show
    try:
        yield
    finally:
        if vars(warnings)["showwarning"] is note_or_show:  # the block may have called logging.captureWarnings
            vars(warnings)["showwarning"] = show
