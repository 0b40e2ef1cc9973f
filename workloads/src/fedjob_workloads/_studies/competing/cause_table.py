"""Pool a life table that counts the competing events beside the studied ones, as ``(groups, times)``.

The *timeline* has the times of both causes.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._studies.survival.causes import COMPETING, causes_of
from fedjob_workloads._studies.survival.disclosure import group_flags, shared_times
from fedjob_workloads._studies.survival.life_table import LifeTable
from fedjob_workloads._studies.survival.times import Times

CAUSE_TABLE: Final = "cause-table"


@dataclass(frozen=True)
class CauseTable(LifeTable):
    """The task whose memory has the entries of a life table, and the ``competing`` events."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        sums = super().ask(memory)
        competing = sent.curves.sum(sums["events"].shape, about="the competing events of each group at each time")
        return {**sums, **sent.competing_event.added_to({"competing": competing})}

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        start, stop, _ = shared_times(frame, self.view.outcome)
        competes = (causes_of(self.view, frame) == COMPETING) & (start < stop)
        groups = group_flags(frame, self.levels)
        competing = [self._counts(Times(start[rows], stop[rows], competes[rows]))["events"] for rows in groups]
        return {**super().contribute(memory, frame), "competing": np.stack(competing)}
