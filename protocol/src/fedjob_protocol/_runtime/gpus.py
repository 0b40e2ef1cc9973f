"""The GPUs that belong to a client process.

Client processes on one machine share its GPUs. Each has a *slot*, a number from which the *ordinals* of its GPUs, their
indices in CUDA, follow.
"""

from collections.abc import Mapping, Sequence
from typing import Final

GPUS_VARIABLE: Final = "FEDJOB_GPUS"
"""Environment variable with a client's number of GPUs. Older clients would refuse a new field in their config."""
SLOT_VARIABLE: Final = "FEDJOB_GPU_SLOT"
"""Environment variable with the place of a process among those that share a machine's GPUs, from 0."""


def gpus_variable(gpus: int) -> dict[str, str]:
    """Return the environment that tells a client its ``gpus``."""
    return {GPUS_VARIABLE: str(gpus)} if gpus > 1 else {}


def like_the_first(names: Sequence[str]) -> list[int]:
    """Return the ordinals of the GPUs of the first one's type. Another type rounds differently, and changes results."""
    return [ordinal for ordinal, name in enumerate(names) if name == names[0]]


def gpus_of_slot(names: Sequence[str], slot: int, count: int) -> list[int]:
    """Return the ordinals of up to ``count`` different GPUs for a slot; ``names`` are those of the visible ones.

    Slots wrap around: with three GPUs, slot 2 and a count of 2 give the ordinals 2 and 0.
    """
    alike = like_the_first(names)
    return [alike[(slot + offset) % len(alike)] for offset in range(min(count, len(alike)))]


def free_slot(taken: Mapping[int, int], count: int) -> int:
    """Return the first of ``count`` free slots in a row; ``taken`` has the counts of other processes by their slot."""
    first = 0
    for slot, size in sorted(taken.items()):
        if first + count <= slot:
            break
        first = slot + size
    return first
