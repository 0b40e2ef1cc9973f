"""Switch PyTorch to its deterministic algorithms, so that a repeated training gives the same bits.

Every training and evaluation with PyTorch runs inside `reproducible`, also in the helper processes for further GPUs.
"""

import os
from contextlib import contextmanager
from typing import Any

import torch


@contextmanager
def reproducible() -> Any:
    """Make PyTorch use deterministic algorithms, and warn if there is none."""
    os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")  # read when cuBLAS is first used
    before = torch.get_deterministic_debug_mode()
    torch.set_deterministic_debug_mode("warn")  # like use_deterministic_algorithms, whose imports take seconds
    try:
        yield
    finally:
        torch.set_deterministic_debug_mode(before)
