"""Decide whether sums by time may leave a site. docs/studies/survival.md states these rules for its owner.

Survival curves and a Cox model across sites need sums over the rows at risk at each event. The sums at two neighbouring
times differ by the rows between them, which is often one patient. So a site sends them only if its policy allows event
times, or if times are rounded to a grid whose steps hold enough patients.

A site checks `objections` before it takes part. Every task then gets its times from `shared_times`, which checks again.
The frame's ``consent`` has the permissions of the site's policy.
"""

from collections.abc import Iterable, Iterator
from typing import Any

import numpy as np

from fedjob_protocol._numerics.patients import count_patients, patient_total, patients_by_code, patients_of
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol.algorithms import DisclosureError
from fedjob_workloads._studies.consent.rules import ALLOW, NO_CONSENT, STRATIFY
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.survival.times import Times, combinations, exact_times, local_strata, period_of
from fedjob_workloads._tables.formula.terms import distinct
from fedjob_workloads._tables.schemas import withheld


def objections(frame: Frame) -> list[str]:
    """Return why a site refuses a study's sums by time, each with the ways to go on. They quote no data."""
    formula = frame.selection.formula
    grid = frame.selection.parameters.time_grid
    if formula.time is None:
        return []
    reasons = list(period_objections(frame, local_events(frame)))
    # Such a model needs no sums by time. If the site does not consent to them, the study merely has no curves.
    if formula.is_stratified_by_site and (grid is None or withheld.CURVES in frame.consent.withheld):
        return reasons
    return [*reasons, *objections_to_times(frame)]


def objections_to_times(frame: Frame) -> list[str]:
    """Return why a site sends no sums by the times of a study with ``Surv()``, or by the steps of its grid."""
    times = exact_times(frame, local_events(frame)).rounded(frame.selection.parameters.time_grid)
    return list(_objections(frame, times))


def period_objections(frame: Frame, events: Any) -> Iterator[str]:
    """Refuse a period with few events, since narrow periods tell event times. A project counts them over all sites."""
    cuts = frame.selection.parameters.periods
    if not cuts or frame.consent.event_times or frame.consent.clearance:
        return
    times = exact_times(frame, events)
    _, periods = np.unique(period_of(times.stop[times.has_event], cuts), return_inverse=True)
    min_cell = max(frame.consent.min_cell, 2)
    if (patients_by_code(periods, patients_of(frame.patients, times.has_event)) < min_cell).any():
        yield f"one of the periods has fewer than {min_cell} events, whose times it would tell; widen it, or {ALLOW}"


def shared_times(frame: Frame, outcome: Outcome) -> Times:
    """Return the times by which sums may leave the site, or raise `DisclosureError`."""

    def checked() -> Times:
        times = exact_times(frame, outcome.values(frame)).rounded(frame.selection.parameters.time_grid)
        if objection := next(_objections(frame, times), None):
            raise DisclosureError(objection)
        return times

    return frame.once(("shared times", outcome), checked)


def has_small_group(frame: Frame, *columns: Any, rows: Any = slice(None)) -> bool:
    """Return whether, in some rows, a combination of values has fewer patients than the site allows."""
    min_cell = frame.consent.min_cell
    if min_cell == 1:  # the site allows small groups
        return False
    chosen = [column[rows] for column in columns]
    cells = combinations(chosen, rows=len(chosen[0]))
    return bool((patients_by_code(cells, patients_of(frame.patients, rows)) < min_cell).any())


def keeps_curves_whole(frame: Frame) -> bool:
    """Return whether a site, or the verdict of its project, allows no curve for each level of ``by``."""
    by = frame.selection.by
    if by is None:
        return False
    consent = frame.consent
    is_withheld = consent.withholds(withheld.CURVES_BY_GROUP, withheld.GROUPS)
    return (
        is_withheld or withheld.CURVES_BY_GROUP in consent.withheld or has_small_group(frame, frame.values[by.key].data)
    )


def curve_groups(frame: Frame, levels: tuple[str, ...]) -> Any:
    """Return each row's position among the levels of ``by``, or 0 without any; raise `DisclosureError` for few rows."""
    by = frame.selection.by
    groups = frame.codes(by, levels) if by and levels else np.zeros(len(frame))
    if has_small_group(frame, groups) or (levels and keeps_curves_whole(frame)):
        raise DisclosureError(f"a survival curve has fewer than {frame.consent.min_cell} rows; join small groups")
    return groups


def group_flags(frame: Frame, levels: tuple[str, ...]) -> Any:
    """Flag the rows of each of the `curve_groups`, as ``(groups, rows)``."""
    return curve_groups(frame, levels) == np.arange(len(levels) or 1)[:, None]


def _objections(frame: Frame, times: Times) -> Iterator[str]:
    grid = frame.selection.parameters.time_grid
    is_stratified = frame.selection.formula.is_stratified_by_site
    if frame.consent.event_times:
        return
    if grid is None:
        yield NO_CONSENT
        return
    if not len(frame):
        return
    min_cell = max(frame.consent.min_cell, 2)  # a site that allows small groups has not thereby allowed exact times
    if _is_too_fine(frame, times, grid, min_cell):
        without_grid = "remove it" if is_stratified else f"remove it and {STRATIFY}"
        yield (
            f"timeGrid {grid:g} amounts to exact times: its steps have fewer than {min_cell} events on average; "
            f"use a wider one, {ALLOW}, or {without_grid}"
        )
    elif not is_stratified and _reveals_rows(frame, times):
        yield (
            f"a step of timeGrid {grid:g} has fewer than {min_cell} events, censored rows or entries, whose values "
            f"the model's sums would reveal; use a wider one, {ALLOW}, or {STRATIFY}"
        )


def _is_too_fine(frame: Frame, times: Times, grid: float, min_cell: int) -> bool:
    """Return whether the steps have too few events on average: 50 events and a ``min_cell`` of 5 allow 10 steps."""
    patients = count_patients(times.has_event, frame.patients)
    if not patients:  # without events, the times of censoring still need protection
        patients = patient_total(len(frame), frame.patients)
    allowed_steps = patients // min_cell
    follow_up = times.stop.max() - max(times.start.min(), 0)
    # The follow-up is a whole number of steps, so the half only absorbs rounding errors.
    return bool(max(follow_up, grid) > (allowed_steps + 0.5) * grid)


def _reveals_rows(frame: Frame, times: Times) -> bool:
    """Return whether few patients enter or leave in some step, while rare values could identify them."""
    formula = frame.selection.formula
    strata = local_strata(frame)
    is_summed = times.start < times.stop
    by = None if withheld.CURVES_BY_GROUP in frame.consent.withheld else frame.selection.by
    inputs = distinct([*formula.in_terms, *formula.offsets, by])

    def is_rare(*columns: Any) -> bool:
        return has_small_group(frame, strata, *columns, rows=is_summed)

    has_rare_values = is_rare(*(frame.values[node.key].data for node in inputs))
    if not has_rare_values:
        return False
    few_leave_together = is_rare(times.stop, times.has_event, _has_value(frame, frame.selection.parameters.competing))
    few_enter_together = is_rare(times.start)
    return few_leave_together or few_enter_together


def _has_value(frame: Frame, listed: Iterable[bool | float | str]) -> Any:
    """Flag the rows whose outcome has one of some values."""
    outcome = frame.selection.formula.outcome
    keys = [value_key(value) for value in listed]
    if not keys:
        return np.zeros(len(frame), dtype=bool)
    return frame.values[outcome.key].as_category(outcome).positions(outcome, keys) >= 0


def local_events(frame: Frame) -> Any:
    """Flag the events before the sites have agreed on their code: the ``positive`` values, or else the highest.

    If all rows here have one value, it may really mean "no event". The rules give the same answer either way.
    """
    outcome = frame.selection.formula.outcome
    values = frame.values[outcome.key].as_category(outcome)
    event_keys = [value_key(value) for value in frame.selection.parameters.positive]
    if not event_keys:
        event_keys = sorted(values.levels)[-1:]
    return values.positions(outcome, event_keys) >= 0  # any other value has the position NaN
