"""The effect of ``by`` at each site, and how much these effects differ.

The results have only estimates that may be published, and all pooled figures come from those alone.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from functools import cached_property
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._formula.functions import FACTORS, bound, source_column
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.distributions import ALPHA, chi_squared_test
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._schemas.study_parameters import COX
from fedjob_protocol._schemas.study_result import Effect, Heterogeneity, Part, SiteEffect, site_level, term_name
from fedjob_protocol._tables.patients import (
    count_patients,
    patients_of,
)
from fedjob_protocol._tables.summary import MIN_CELL
from fedjob_protocol.algorithms import Sum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column, Design
from fedjob_workloads._studies.models import model_of
from fedjob_workloads._studies.plan import Plan, Section
from fedjob_workloads._studies.regression.fit import SEPARATED
from fedjob_workloads._studies.regression.site_fit import fit_alone, site_design
from fedjob_workloads._studies.task import DONE, Memory, Task

SITE_ESTIMATES: Final = "site-estimates"
MAX_ESTIMATES: Final = 500
"""The results of a study share one record."""
SUBSTANTIAL: Final = 0.5
"""The I² from which a significant test draws a warning."""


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


class HeterogeneitySection(Section):
    """Asks each site for its estimate if the study has ``siteEstimates``."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        if not self._is_active or not model_of(self.plan).is_ready:
            return {}
        return {SITE_ESTIMATES: _SiteEstimates(self.plan, self._design, self._columns)}

    @override
    def results(self) -> Mapping[str, Any]:
        return {"heterogeneity": self._results}

    @override
    def warnings(self) -> Iterator[str]:
        for each in self._results:
            if each.test and each.i_squared and each.test.p < ALPHA and each.i_squared >= SUBSTANTIAL:
                problem = f"the effect of {term_name(each.parts)} differs between the sites (I² {each.i_squared:.0%})"
                yield f"{problem}, so one estimate may not describe them all; check its codes and units at each site"

    @override
    def notes(self) -> Iterator[str]:
        if self.plan.parameters.site_estimates and self._obstacle:
            yield f"there are no estimates by site: {self._obstacle}"
        if lacking := sorted({site.client for each in self._results for site in each.sites if site.effect.reason}):
            names = shortened([*map(site_level, lacking)], 5)
            yield f"the comparison of the sites lacks estimates from {names}; the model itself uses the rows of all"

    @property
    def _is_active(self) -> bool:
        return self.plan.parameters.site_estimates and not self._obstacle

    @cached_property
    def _design(self) -> Design:
        return site_design(self.plan)

    @cached_property
    def _columns(self) -> tuple[Column, ...]:
        """Those that read ``by``."""
        keys = self.plan.selection.by.columns if self.plan.selection.by else frozenset()
        return tuple(column for column in self._design.columns if any(each.columns & keys for each in column.term))

    @cached_property
    def _obstacle(self) -> str | None:
        plan, by, terms = self.plan, self.plan.parameters.by, {column.term for column in self._columns}
        problems = {
            "only one site has rows": len(plan.sites) < 2,
            f"{by} is no term of the formula; add it": not terms,
            f"{by} is in an interaction, so it has no single effect; remove that, or use a subset": (
                any(len(term) > 1 for term in terms)
            ),
            f"{by} is transformed, or in several terms; use it once, as it is or in factor()": (
                len(terms) > 1 or not all(is_plain(term[0]) for term in terms)
            ),
            f"without an intercept, the coefficients of {by} are no comparisons; keep it in the formula": (
                not plan.standardisation.centres
            ),
            f"the sites and the groups of {by} would give more than {MAX_ESTIMATES}; use fewer": (
                len(plan.sites) * len(self._columns) > MAX_ESTIMATES
            ),
        }
        return next((text for text, applies in problems.items() if applies), None)

    @cached_property
    def _results(self) -> tuple[Heterogeneity, ...]:
        if not self._is_active:
            return ()
        by_column = self.plan.memory(SITE_ESTIMATES)["estimates"].swapaxes(0, 1).tolist()
        return tuple(
            meta_analysis(column.parts, [*map(_site_effect, self.plan.sites, slots)])
            for column, slots in zip(self._columns, by_column, strict=True)
        )


def meta_analysis(parts: tuple[Part, ...], sites: Sequence[SiteEffect]) -> Heterogeneity:
    """Combine the sites that have an estimate (DerSimonian and Laird, Controlled Clinical Trials 7, 1986)."""
    known = [(site.effect.estimate, site.effect.standard_error) for site in sites if not site.effect.reason]
    if len(known) < 2:
        return Heterogeneity(parts=parts, sites=tuple(sites))
    values, errors = np.array(known, dtype=float).T
    weights, degrees = errors**-2, len(known) - 1
    q = float(weights @ (values - np.average(values, weights=weights)) ** 2)
    # The usual sum of the weights less that of their squares would cancel if one site has nearly all of them.
    tau_squared = max(q - degrees, 0) * weights.sum() / (2 * weights[1:] @ np.cumsum(weights)[:-1])
    return Heterogeneity(
        parts=parts,
        sites=tuple(sites),
        common=_mean(values, weights),
        random=_mean(values, 1 / (errors**2 + tau_squared)),
        test=chi_squared_test(term_name(parts), "CochranQ", q, degrees),
        i_squared=1 - degrees / max(q, degrees),
        tau_squared=tau_squared,
    )


def _mean(values: Floats, weights: Floats) -> Effect:
    return Effect(estimate=np.average(values, weights=weights), standard_error=weights.sum() ** -0.5)


def is_plain(variable: Node) -> bool:
    """Return whether a variable is a column, or a factor of one in any order."""
    return bool(source_column(bound(variable)["x"] if variable.is_call(*FACTORS) else variable))


def _site_effect(client: int, slot: Sequence[float]) -> SiteEffect:
    status, estimate, error, freedom = slot
    if status:
        return SiteEffect(client=client, effect=Effect(reason=_REASONS[_Status(int(status))]))
    effect = Effect(estimate=estimate, standard_error=error, degrees_of_freedom=int(freedom) or None)
    return SiteEffect(client=client, effect=effect)


@dataclass(frozen=True)
class _SiteEstimates(Task):
    """Each site fills its own slot for each column: a status, the estimate, its error, and its degrees of freedom."""

    plan: Plan
    design: Design
    columns: tuple[Column, ...]

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        sites, about = len(self.plan.sites), "this site's own effect of by and its error, which masks do not hide"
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
        is_own, has_estimate = np.equal(self.plan.sites, frame.client).astype(float), not slots[:, 0].all()
        return {
            "estimates": np.multiply.outer(is_own, slots),
            "rows": is_own * has_estimate * len(frame),
            "adjusted": float(has_estimate and is_adjusted),
        }

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        outcome, slots, rows = self.plan.outcome, np.array(totals["estimates"]), totals["rows"]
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
        outcome, groups = self.plan.outcome, frame.values[self.columns[0].term[0].key].data
        y, units = outcome.values(frame), np.arange(len(frame)) if frame.clusters is None else frame.clusters
        is_discrete = bool(outcome.levels) or np.isin(y, (y.min(), y.max())).all()
        for group in np.unique(groups):
            own, members = y[groups == group], units[groups == group]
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
        slots, y = self._without(_Status.NOT_ESTIMABLE), self.plan.outcome.values(frame)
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
