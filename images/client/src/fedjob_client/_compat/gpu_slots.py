"""The functions with which releases up to 0.4.0 chose among a machine's GPUs. A client sees only its own."""

import os

from fedjob_protocol._runtime.gpus import SLOT_VARIABLE


def gpu_slot() -> int | None:
    """Return 0, the index of its first GPU, for a process that shares a machine's GPUs; otherwise ``None``."""
    return 0 if os.environ.get(SLOT_VARIABLE) else None


def own_ordinal() -> int:
    """Return the GPU of this process among the visible ones."""
    return 0
