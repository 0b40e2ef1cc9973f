"""Find the timeline of a survival study: each stratum and time at which any site has events, with their number.

Curves and a Cox model across sites need it before they can ask for sums by time. Sites can only send sums of a fixed
shape, not lists. So each enters its events into a *sketch*, a table from whose total all entries can be recovered. The
days 3 and 7 at one site and 7 at another come out as one event on day 3 and two on day 7. An entry's *key* is four
small integers: the stratum, and the bits of the time. If the sketch is too full, the next round tries a larger one.
"""

import math
from collections.abc import Hashable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, ClassVar, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum, SumKind
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.survival.disclosure import shared_times
from fedjob_workloads._studies.survival.risk_sets import RiskSets, Timeline, timeline_of
from fedjob_workloads._studies.survival.sketch import LIMB_BITS, listed, sketch, sketch_shape
from fedjob_workloads._studies.survival.times import Times, tolerance_at
from fedjob_workloads._tables.formula.functions import Levels
from fedjob_workloads._tables.formula.tree import FormulaError, Node

EVENT_TIMES: Final = "event-times"
CAPACITIES: Final = (1_000, 20_000, 100_000, 100_000)
"""The distinct times that each attempt has room for. The largest nearly fills an upload, and is tried twice."""
_LIMB_SHIFTS: Final = LIMB_BITS * np.arange(3)
"""The positions at which the 63 bits of a float that is not negative are split into three *limbs*."""


@dataclass(frozen=True)
class EventTimes(Task):
    """The task that finds the timeline. Under masks, its sums do not tell at which site an event was."""

    view: View
    name: ClassVar[str] = EVENT_TIMES
    max_strata: ClassVar[int] = 1 << LIMB_BITS
    kind: ClassVar[SumKind] = sent.by_time
    about: ClassVar[str] = "the number of events at each time, in each stratum"

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return {
            "events": self.kind.sum(self._shape(memory), about=self.about),
            "scale": self.kind.sum(2, about="the number of different times, and their sum"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        times = shared_times(frame, self.view.outcome)
        strata, stops = self._entries(frame, times)
        local = timeline_of(strata, stops, events=np.ones(len(stops)), tolerance=0.0)
        keys = np.column_stack([local.strata, _as_limbs(local.times)])
        cells, _ = self._shape(memory)
        table = sketch(keys, local.events, cells, salt=_attempt(memory))
        distinct = times.distinct
        return {"events": table, "scale": [len(distinct), distinct.sum()]}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        attempt = _attempt(memory)
        entries = listed(totals["events"], salt=attempt)
        if entries is None:  # the sketch was too full to be read
            can_retry = attempt + 1 < len(CAPACITIES)
            return {"attempt": attempt + 1} if can_retry else {DONE: 1}
        keys, events = entries
        count, total = totals["scale"]
        strata = keys[:, 0]
        times = _from_limbs(keys[:, 1:])
        timeline = timeline_of(strata, times, events, tolerance_at(mean_time=total / count))
        return {DONE: 1, **timeline._asdict()}

    @cached_property
    def timeline(self) -> Timeline | None:
        """The result, once the task is done; ``None`` if the times are too many."""
        memory = self.view.memory(self.name)
        if "times" not in memory:
            return None
        if not len(memory["times"]):
            raise FormulaError("every row with an event starts and stops within one step of timeGrid; use a finer one")
        strata = memory["strata"].astype(np.int64)
        events = memory["events"].astype(np.int64)
        return Timeline(strata, memory["times"], events, float(memory["tolerance"]))

    def risk_sets(self, frame: Frame) -> RiskSets:
        """Return a site's part of the risk sets of all sites, or raise `DisclosureError`."""
        timeline = self.timeline
        outcome = self.view.outcome
        assert timeline is not None
        cache_key = (EVENT_TIMES, outcome, *self.cache_key(timeline))
        return frame.once(cache_key, lambda: RiskSets(timeline, self.strata(frame), shared_times(frame, outcome)))

    def cache_key(self, timeline: Timeline) -> tuple[Hashable, ...]:
        """Return the strata and a timeline in a form that can be hashed, which arrays cannot."""
        return (*self._levels.values(), *(np.asarray(part).tobytes() for part in timeline))

    def _entries(self, frame: Frame, times: Times) -> tuple[Any, Floats]:
        """Return the stratum and the time of each row that is counted."""
        return self.strata(frame)[times.has_event], times.stop[times.has_event]

    def _shape(self, memory: Memory) -> tuple[int, int]:
        capacity = min(CAPACITIES[_attempt(memory)], self.view.rows)
        return sketch_shape(capacity, limbs=1 + len(_LIMB_SHIFTS))  # one limb is the stratum

    @cached_property
    def _levels(self) -> dict[Node, Levels]:
        """The levels of each variable in ``strata()``."""
        formula = self.view.formula
        # With strata(.site), only the curves need the times, and they have no strata.
        levels = {} if formula.is_stratified_by_site else {node: self.view.levels(node) for node in formula.strata}
        if math.prod(map(len, levels.values())) > self.max_strata:
            raise FormulaError(f"the strata have more than {self.max_strata} combinations of levels; use fewer")
        return levels

    def strata(self, frame: Frame) -> Any:
        """Return each row's stratum, numbered alike at all sites."""
        codes = np.zeros(len(frame), dtype=np.int64)
        for node, levels in self._levels.items():
            codes = codes * len(levels) + frame.codes(node, levels)
        return codes


def _as_limbs(times: Floats) -> Any:
    bits = times.view(np.int64)
    return (bits[:, None] >> _LIMB_SHIFTS) % (1 << LIMB_BITS)


def _from_limbs(limbs: Any) -> Any:
    bits = (limbs << _LIMB_SHIFTS).sum(axis=1)
    return bits.view(np.float64)


def _attempt(memory: Memory) -> int:
    return int(memory.get("attempt", 0))
