"""The effect of ``by`` at each site, and how much these effects differ.

The results have only estimates that may be published, and all pooled figures come from those alone.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._schemas.study_parameters import COX
from fedjob_protocol._schemas.study_result import Effect, SiteEffect
from fedjob_protocol._tables.patients import (
    count_patients,
    patients_of,
)
from fedjob_protocol._tables.summary import MIN_CELL
from fedjob_protocol.algorithms import Sum
from fedjob_protocol.strategies._diagnostics import SEPARATED
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column, Design
from fedjob_workloads._studies.rounds.plan import Plan
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.sections.site_fit import fit_alone


class _Status(IntEnum):
    ESTIMATED = 0
    NO_CONSENT = 1
    SMALL = 2
    NOT_ESTIMABLE = 3
    COVER = 4


_REASONS: Final = {
    _Status.NO_CONSENT: "the site's policy does not allow an estimate of its own",
    _Status.SMALL: "a group has too few rows or events to publish an estimate",
    _Status.NOT_ESTIMABLE: "the site's rows do not determine it",
    _Status.COVER: "together with the totals, it would reveal the counts of the sites without an estimate",
}


def site_effect(client: int, slot: Sequence[float]) -> SiteEffect:
    """Read one slot of the task's memory as a site's estimate, or as the reason why it has none."""
    status, estimate, error, freedom = slot
    if status:
        return SiteEffect(client=client, effect=Effect(reason=_REASONS[_Status(int(status))]))
    effect = Effect(estimate=estimate, standard_error=error, degrees_of_freedom=int(freedom) or None)
    return SiteEffect(client=client, effect=effect)


@dataclass(frozen=True)
class SiteEstimates(Task):
    """Each site fills its own slot for each column: a status, the estimate, its error, and its degrees of freedom."""

    plan: Plan
    design: Design
    columns: tuple[Column, ...]

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        sites = len(self.plan.sites)
        about = "this site's own effect of by and its error, which masks do not hide"
        return {
            "estimates": Sum((sites, len(self.columns), 4), about=about),
            "rows": Sum(sites, about="this site's number of rows, if it gives an estimate"),
            "adjusted": Sum(about="whether that estimate is adjusted for other terms"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if (cluster := self.plan.formula.cluster) and not cluster.columns:  # cluster(.site) is a site term too
            frame = replace(frame, clusters=None)
        slots, is_adjusted = self._answer(frame)
        is_own = np.equal(self.plan.sites, frame.client).astype(float)
        has_estimate = not slots[:, 0].all()
        return {
            "estimates": np.multiply.outer(is_own, slots),
            "rows": is_own * has_estimate * len(frame),
            "adjusted": float(has_estimate and is_adjusted),
        }

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        outcome = self.plan.outcome
        slots = np.array(totals["estimates"])
        rows = totals["rows"]
        tell_counts = not totals["adjusted"] and outcome.model != COX and (outcome.levels or self._counts_events)
        if tell_counts and rows.any() and not rows.all():
            # The totals less all other sites would give the withheld ones away. The report chooses its cover alike.
            slots[np.where(rows, rows, math.inf).argmin()] = self._without(_Status.COVER)
        return {DONE: 1, "estimates": slots}

    @property
    def _counts_events(self) -> bool:
        return bool(self.plan.outcome.events) or model_traits(self.plan.outcome.model).minimum == 0

    def _without(self, status: _Status) -> Floats:
        return np.tile([float(status), 0, 0, 0], (len(self.columns), 1))

    def _cells(self, frame: Frame) -> Iterator[int]:
        """Yield the clusters and the patients of each group and outcome. A group without events counts as small."""
        outcome = self.plan.outcome
        groups = frame.values[self.columns[0].term[0].key].data
        y = outcome.values(frame)
        units = np.arange(len(frame)) if frame.clusters is None else frame.clusters
        is_discrete = bool(outcome.levels) or np.isin(y, (y.min(), y.max())).all()
        for group in np.unique(groups):
            own = y[groups == group]
            members = units[groups == group]
            cells = [own == value for value in np.unique(own)] if is_discrete else [np.ones(len(own), dtype=bool)]
            cells += [own > 0] if self._counts_events else []
            cells += [own == 0] if outcome.events and outcome.model != COX else []
            yield from (len(np.unique(members[cell])) for cell in cells)
            yield from (count_patients(cell, patients_of(frame.patients, groups == group)) for cell in cells)

    def _answer(self, frame: Frame) -> tuple[Floats, bool]:
        """Return the site's slots, and whether another term varies there."""
        if not frame.consent.site_estimates:
            return self._without(_Status.NO_CONSENT), False
        if min(self._cells(frame)) < max(frame.consent.min_cell, MIN_CELL):
            return self._without(_Status.SMALL), False
        slots = self._without(_Status.NOT_ESTIMABLE)
        y = self.plan.outcome.values(frame)
        present = [column for column in self.columns if column.factors[0].values(frame, slice(None)).any()]
        if not present or (y.min() == y.max() and self.plan.outcome.model != COX):
            return slots, False
        # As the last columns, they are the aliased ones if the reference is absent or a covariate says the same.
        others = [column for column in self.design.columns if column not in self.columns]
        fit = fit_alone(self.plan, replace(self.design, columns=(*others, *present)), frame)
        effects = [fit.effect(len(others) + at) for at in range(len(present))]
        if any(effect.reason not in (None, SEPARATED) for effect in effects):
            return slots, False
        for column, effect in zip(present, effects, strict=True):
            if effect.estimate is not None and (effect.standard_error or 0) > max(1e-10 * abs(effect.estimate), 1e-30):
                figures = effect.estimate, effect.standard_error, effect.degrees_of_freedom or 0
                slots[self.columns.index(column)] = _Status.ESTIMATED, *figures
        return slots, any(column.factors and at not in fit.reasons for at, column in enumerate(others))
