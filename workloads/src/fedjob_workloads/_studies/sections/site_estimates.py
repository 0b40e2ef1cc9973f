"""Collect each site's own estimate of the treatment's effect in one round, as far as it may be published.

A study with ``siteEstimates`` runs this task for the model's columns that read ``by``, the treatment. Sites can only
send sums, so the sum has the shape ``(sites, columns, 4)``, and a site writes zeros everywhere but in its own *slots*.
A slot has a status, the estimate, its standard error, and its degrees of freedom. Masks do not hide it.

A site gives no estimate without consent, or with a small *cell*: too few patients with one treatment and outcome. If
its counts could then be found by subtraction, the smallest other site loses its estimate too, as a *cover*.

A *crude* estimate is one that is not adjusted for other terms.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.patients import count_patients, patients_of
from fedjob_protocol._tables.summary import MIN_CELL
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column, Design
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.schemas.result import SiteEffect
from fedjob_workloads._studies.sections.site_fit import fit_alone
from fedjob_workloads._tables.newton.reasons import SEPARATED
from fedjob_workloads._tables.schemas.estimates import Effect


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
    status, estimate, error, degrees = slot
    if status != _Status.ESTIMATED:
        return SiteEffect(client=client, effect=Effect(reason=_REASONS[_Status(int(status))]))
    effect = Effect(estimate=estimate, standard_error=error, degrees_of_freedom=int(degrees) or None)
    return SiteEffect(client=client, effect=effect)


@dataclass(frozen=True)
class SiteEstimates(Task):
    """The task that leaves the slots of all sites in its memory, as ``estimates``."""

    view: View
    design: Design
    """All columns of the model that a site fits alone."""
    columns: tuple[Column, ...]
    """The columns whose estimates are sent."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        sites = len(self.view.sites)
        about = "this site's own effect of by and its error, which masks do not hide"
        return {
            "estimates": sent.site_estimate.sum((sites, len(self.columns), 4), about=about),
            "rows": sent.site_estimate.sum(sites, about="this site's number of rows, if it gives an estimate"),
            "adjusted": sent.site_estimate.sum(about="whether that estimate is adjusted for other terms"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        cluster = self.view.formula.cluster
        if cluster and not cluster.columns:  # with cluster(.site), all rows here would be a single cluster
            frame = replace(frame, clusters=None)
        slots, is_adjusted = self._answer(frame)
        return self._sums(frame, slots, is_adjusted=is_adjusted)

    @override
    def declined(self, frame: Frame) -> Mapping[str, Any]:
        return self._sums(frame, self._empty_slots(_Status.NO_CONSENT), is_adjusted=False)

    def _sums(self, frame: Frame, slots: Floats, *, is_adjusted: bool) -> dict[str, Any]:
        is_this_site = np.equal(self.view.sites, frame.client).astype(float)
        statuses = slots[:, 0]
        has_estimate = (statuses == _Status.ESTIMATED).any()
        return {
            "estimates": np.multiply.outer(is_this_site, slots),
            "rows": is_this_site * has_estimate * len(frame),
            "adjusted": float(has_estimate and is_adjusted),
        }

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        slots = np.array(totals["estimates"])
        rows = totals["rows"]
        is_partly_withheld = rows.any() and not rows.all()
        are_all_crude = not totals["adjusted"]
        if is_partly_withheld and are_all_crude and self._crude_estimate_tells_counts:
            # The totals less all other sites would give the withheld ones away. The report chooses its cover alike.
            smallest_site = np.where(rows, rows, math.inf).argmin()
            slots[smallest_site] = self._empty_slots(_Status.COVER)
        return {DONE: 1, "estimates": slots}

    @property
    def _crude_estimate_tells_counts(self) -> bool:
        outcome = self.view.outcome
        if outcome.family.has_baseline_hazard:  # a hazard ratio also depends on the times
            return False
        return bool(outcome.levels) or self._counts_events

    @property
    def _counts_events(self) -> bool:
        """True if the outcome is yes or no, or is a count, whose model has the minimum 0."""
        outcome = self.view.outcome
        return bool(outcome.events) or outcome.family.minimum == 0

    def _empty_slots(self, status: _Status) -> Floats:
        return np.tile([float(status), 0, 0, 0], (len(self.columns), 1))

    def _cell_sizes(self, frame: Frame) -> Iterator[int]:
        """Yield the number of clusters, and of patients, in each cell."""
        (treatment,) = self.columns[0].term  # all columns belong to this one main effect
        groups = frame.values[treatment.key].data
        y = self.view.outcome.values(frame)
        clusters = np.arange(len(frame)) if frame.clusters is None else frame.clusters
        is_discrete = bool(self.view.outcome.levels) or _has_at_most_two_values(y)
        for group in np.unique(groups):
            in_group = groups == group
            patients = patients_of(frame.patients, in_group)
            for in_cell in self._cells_of_group(y[in_group], is_discrete=is_discrete):
                yield len(np.unique(clusters[in_group][in_cell]))
                yield count_patients(in_cell, patients)

    def _cells_of_group(self, y: Floats, *, is_discrete: bool) -> Iterator[Any]:
        """Yield a mask for each cell of one treatment. Without events, or with only events, one of them is empty."""
        outcome = self.view.outcome
        if is_discrete:
            yield from (y == value for value in np.unique(y))
        else:
            yield np.ones(len(y), dtype=bool)
        if self._counts_events:
            yield y > 0
        if outcome.events and not outcome.family.has_baseline_hazard:
            yield y == 0

    def _answer(self, frame: Frame) -> tuple[Floats, bool]:
        """Return the site's slots, and whether another term varies there."""
        # The estimate is published, so the default limit holds even if the site's policy has a lower one.
        fewest_patients = max(frame.consent.min_cell, MIN_CELL)
        if min(self._cell_sizes(frame)) < fewest_patients:
            return self._empty_slots(_Status.SMALL), False
        slots = self._empty_slots(_Status.NOT_ESTIMABLE)
        y = self.view.outcome.values(frame)
        present = [column for column in self.columns if _occurs(column, frame)]
        has_times = self.view.outcome.family.has_baseline_hazard  # which differ even if all rows have the event
        is_outcome_constant = y.min() == y.max() and not has_times
        if not present or is_outcome_constant:
            return slots, False
        # A fit drops each column that follows from earlier ones. The treatment comes last, so that it gets no estimate,
        # rather than a misleading one, if its reference level is absent here or a covariate says the same.
        others = [column for column in self.design.columns if column not in self.columns]
        fit = fit_alone(self.view, replace(self.design, columns=(*others, *present)), frame)
        effects = [fit.effect(len(others) + position) for position in range(len(present))]
        if any(effect.reason not in (None, SEPARATED) for effect in effects):
            return slots, False
        for column, effect in zip(present, effects, strict=True):
            if _has_standard_error(effect):
                figures = effect.estimate, effect.standard_error, effect.degrees_of_freedom or 0
                slots[self.columns.index(column)] = _Status.ESTIMATED, *figures
        estimated = [column for position, column in enumerate(others) if position not in fit.reasons]
        is_adjusted = any(column.factors for column in estimated)  # the intercept has no factors
        return slots, is_adjusted


def _has_at_most_two_values(y: Floats) -> bool:
    return bool(np.isin(y, (y.min(), y.max())).all())


def _occurs(column: Column, frame: Frame) -> bool:
    """Return whether some row of a site has the treatment that a column stands for."""
    (treatment,) = column.factors
    return bool(treatment.values(frame, slice(None)).any())


def _has_standard_error(effect: Effect) -> bool:
    """Return whether an estimate's error is more than rounding. That of a perfect fit would give it all the weight."""
    if effect.estimate is None or effect.standard_error is None:
        return False
    return effect.standard_error > max(1e-10 * abs(effect.estimate), 1e-30)
