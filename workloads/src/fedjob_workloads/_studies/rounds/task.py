"""The interface of a task: one of the computations, such as a fit, that a study runs side by side.

In each round, the aggregator calls `Task.ask`, each site calls `Task.contribute` with its frame, and the aggregator
calls `Task.update` with the totals. Only the task's memory lasts from one round to the next. A task for a mean would
ask for a sum and a count, and return ``{"mean": total / count, DONE: 1}`` after one round.
"""

import math
from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Any, Final, TypeAlias

import numpy as np

from fedjob_protocol._steps.layout import MAX_EXACT
from fedjob_protocol.algorithms import DisclosureError
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame

Memory: TypeAlias = Mapping[str, Any]
"""Finite numbers by name. They come back as read-only arrays of float64, and every site receives them."""
DONE: Final = "done"
"""A task has ended once its memory has this name."""


class Task(ABC):
    """A computation from sums, whose memory is empty at first. The object is created anew for each round."""

    @abstractmethod
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        """Return this round's sums by name, each declared with a kind from ``consent/sent.py``."""

    @abstractmethod
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        """Return a site's part of each sum, or raise `DisclosureError`. A site without rows is not asked."""

    def declined(self, frame: Frame) -> Mapping[str, Any]:  # noqa: ARG002 - for tasks that go on
        """Return the answer of a site without the consent, if the kind of the sums lets the study go on then."""
        raise DisclosureError("the site's policy does not allow these sums")

    def update(self, memory: Memory, totals: Memory) -> Memory:  # noqa: ARG002 - for tasks with several rounds
        """Return the whole next memory, or raise `AlgorithmError`. By default, the task keeps the totals and ends."""
        return {**totals, DONE: 1}


def upload_size(sums: Mapping[str, StudySum]) -> int:
    """Return the number of values that a site sends for some sums."""
    return sum(math.prod(np.atleast_1d(each.shape).tolist()) for each in sums.values())


def fits_into_upload(task: Task) -> bool:
    """Return whether one upload can hold a task's first sums. Those by time grow with the number of different times."""
    return upload_size(task.ask(memory={})) <= MAX_EXACT


def zeros_for(sums: Mapping[str, StudySum]) -> dict[str, Any]:
    """Return the part of a site that adds nothing to some sums."""
    return {name: np.zeros(each.shape) for name, each in sums.items()}


def as_arrays(memory: Memory) -> dict[str, Any]:
    """Return copies of some entries, in the form in which a task gets them back."""
    return {name: np.array(value, dtype=np.float64, order="C") for name, value in memory.items()}


def within(memory: Memory, prefix: str) -> dict[str, Any]:
    """Undo `prefixed`: with the prefix ``fit``, ``{"fit.at": 1, "rows": 2}`` gives ``{"at": 1}``."""
    start = f"{prefix}."
    return {name.removeprefix(start): memory[name] for name in memory if name.startswith(start)}


def prefixed(prefix: str, memory: Memory) -> dict[str, Any]:
    """Put a prefix and a dot before the name of each entry, so that several memories fit into one."""
    return {f"{prefix}.{name}": value for name, value in memory.items()}
