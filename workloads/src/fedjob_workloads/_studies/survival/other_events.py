"""Turn a study's Cox likelihood into that of other events in the same rows: another cause, or those of one period.

All other events then count as censored. Within sites, only the outcome changes. Across sites, the likelihood also needs
the timeline of the new events.
"""

from dataclasses import dataclass, replace

from typing_extensions import override

from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.survival.disclosure import shared_times
from fedjob_workloads._studies.survival.event_times import EventTimes
from fedjob_workloads._studies.survival.likelihood import AcrossSites, CoxLikelihood, WithinSites
from fedjob_workloads._studies.survival.risk_sets import RiskSets, Timeline
from fedjob_workloads._studies.survival.times import Times


@dataclass(frozen=True)
class _OtherEventTimes(EventTimes):
    """The risk sets of events whose times are known already."""

    outcome: Outcome
    known: Timeline

    @override
    def risk_sets(self, frame: Frame) -> RiskSets:
        def compute() -> RiskSets:
            start, stop, _ = shared_times(frame, self.view.outcome)
            has_event = (self.outcome.values(frame) > 0) & (start < stop)
            return RiskSets(self.known, self.strata(frame), Times(start, stop, has_event))

        return frame.once(("other events", self.outcome, *self.cache_key(self.known)), compute)


def with_other_events(likelihood: CoxLikelihood, outcome: Outcome, timeline: Timeline | None) -> CoxLikelihood:
    """Return the likelihood of another outcome, whose ``timeline`` is only needed across sites."""
    if isinstance(likelihood, WithinSites):
        return replace(likelihood, outcome=outcome)
    assert isinstance(likelihood, AcrossSites)
    assert timeline is not None
    event_times = _OtherEventTimes(likelihood.event_times.view, outcome, timeline)
    return replace(likelihood, event_times=event_times, timeline=timeline)
