"""One computation among those that a study runs side by side in the same rounds."""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Any, Final, TypeAlias

from fedjob_protocol.algorithms import Sum
from fedjob_workloads._studies.design.model_frame import Frame

Memory: TypeAlias = Mapping[str, Any]
"""Finite numbers by name. They come back as read-only arrays of float64, and every site receives them."""
DONE: Final = "done"
"""A task has ended once its memory has this name."""


class Task(ABC):
    """The steps of `Algorithm`, with a memory of its own, which is empty at first. It is created anew for each step."""

    @abstractmethod
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        """Return the sums of this round."""

    @abstractmethod
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        """Return a site's part of them, or raise `DisclosureError`. A site without rows is not asked."""

    @abstractmethod
    def update(self, memory: Memory, totals: Memory) -> Memory:
        """Return the whole next memory, or raise `AlgorithmError`."""


def within(memory: Memory, prefix: str) -> dict[str, Any]:
    """Return the entries that `prefixed` has named."""
    return {name[len(prefix) + 1 :]: memory[name] for name in memory if name.startswith(f"{prefix}.")}


def prefixed(prefix: str, memory: Memory) -> dict[str, Any]:
    """Name entries so that they can stand beside others."""
    return {f"{prefix}.{name}": value for name, value in memory.items()}
