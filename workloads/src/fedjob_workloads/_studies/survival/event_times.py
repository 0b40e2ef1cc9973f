"""Find the times at which any site has an event."""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._formula.functions import Levels
from fedjob_protocol._formula.tree import FormulaError, Node
from fedjob_protocol.algorithms import Sum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.plan import Plan
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.survival.disclosure import shared_times
from fedjob_workloads._studies.survival.risk_sets import RiskSets, Timeline, timeline_of
from fedjob_workloads._studies.survival.sketch import LIMB_BITS, listed, sketch, sketch_shape
from fedjob_workloads._studies.survival.times import is_stratified_by_site, tolerance_at

EVENT_TIMES: Final = "event-times"
CAPACITIES: Final = (1_000, 20_000, 100_000, 100_000)
"""The distinct times that each attempt has room for. The largest nearly fills a round."""
_SHIFTS: Final = LIMB_BITS * np.arange(3)
"""Split the 63 bits of a float that is not negative."""


@dataclass(frozen=True)
class EventTimes(Task):
    """Its sums tell the number of events by stratum and time, and under masks not their sites."""

    plan: Plan

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        return {
            "events": Sum(self._shape(memory), about="the number of events at each time, in each stratum"),
            "scale": Sum(2, about="the number of different times, and their sum"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        times = shared_times(frame, self.plan.outcome)
        stops, distinct = times.stop[times.has_event], times.distinct
        own = timeline_of(self._strata(frame)[times.has_event], stops, np.ones(len(stops)), 0.0)
        keys = np.column_stack([own.strata, (own.times.view(np.int64)[:, None] >> _SHIFTS) % (1 << LIMB_BITS)])
        table = sketch(keys, own.events, self._shape(memory)[0], _attempt(memory))
        return {"events": table, "scale": [len(distinct), distinct.sum()]}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        attempt = _attempt(memory)
        if (found := listed(totals["events"], attempt)) is None:
            return {"attempt": attempt + 1} if attempt + 1 < len(CAPACITIES) else {DONE: 1}
        (keys, events), (count, total) = found, totals["scale"]
        times = (keys[:, 1:] << _SHIFTS).sum(axis=1).view(np.float64)
        return {DONE: 1, **timeline_of(keys[:, 0], times, events, tolerance_at(total / count))._asdict()}

    @cached_property
    def timeline(self) -> Timeline | None:
        """The result, once the task is done; ``None`` if the times are too many."""
        memory = self.plan.memory(EVENT_TIMES)
        if "times" not in memory:
            return None
        if not len(memory["times"]):
            raise FormulaError("every row with an event starts and stops within one step of timeGrid; use a finer one")
        strata, events = (memory[name].astype(np.int64) for name in ("strata", "events"))
        return Timeline(strata, memory["times"], events, float(memory["tolerance"]))

    def risk_sets(self, frame: Frame) -> RiskSets:
        """Return a site's part of the risk sets of all sites, or raise `DisclosureError`."""
        timeline, outcome = self.timeline, self.plan.outcome
        assert timeline is not None
        name = (EVENT_TIMES, outcome, *self._levels.values(), *(np.asarray(part).tobytes() for part in timeline))
        return frame.once(name, lambda: RiskSets(timeline, self._strata(frame), shared_times(frame, outcome)))

    def _shape(self, memory: Memory) -> tuple[int, int]:
        return sketch_shape(min(CAPACITIES[_attempt(memory)], self.plan.rows), 1 + len(_SHIFTS))

    @cached_property
    def _levels(self) -> dict[Node, Levels]:
        formula = self.plan.formula
        # With strata(.site), only the curves need the times, and they have no strata.
        levels = {} if is_stratified_by_site(formula) else {node: self.plan.levels(node) for node in formula.strata}
        if math.prod(map(len, levels.values())) > 1 << LIMB_BITS:
            raise FormulaError(f"the strata have more than {1 << LIMB_BITS} combinations of levels; use fewer")
        return levels

    def _strata(self, frame: Frame) -> Any:
        codes = np.zeros(len(frame), dtype=np.int64)
        for node, levels in self._levels.items():
            codes = codes * len(levels) + frame.codes(node, levels)
        return codes


def _attempt(memory: Memory) -> int:
    return int(memory.get("attempt", 0))
