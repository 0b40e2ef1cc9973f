"""When sums by time may leave a site. docs/studies/survival.md states these rules for its owner."""

from collections.abc import Iterator
from typing import Any, Final

from fedjob_protocol._formula.terms import distinct
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.patients import (
    count_patients,
    patient_total,
    patients_by_code,
    patients_of,
)
from fedjob_protocol.algorithms import DisclosureError
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.survival.times import Times, combinations, exact_times, is_stratified_by_site, own_strata

ALLOW: Final = "set statistics.allowEventTimes in the site's policy"
USE_GRID: Final = "round the times with strategy.parameters.timeGrid"
STRATIFY: Final = "add strata(.site) to the formula"
NO_CONSENT: Final = (
    "a Cox model across sites needs sums by the time of each event, which can reveal single rows; "
    f"{ALLOW}, {USE_GRID}, or {STRATIFY}"
)


def objections(frame: Frame) -> list[str]:
    """Return why a site refuses a study's sums by time, each with the ways to go on. They quote no data."""
    formula, grid = frame.selection.formula, frame.selection.parameters.time_grid
    if formula.time is None or (is_stratified_by_site(formula) and grid is None):
        return []
    return [*_objections(frame, exact_times(frame, _own_events(frame)).rounded(grid))]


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
    least = frame.consent.min_cell
    if least == 1:
        return False
    chosen = [column[rows] for column in columns]
    cells = combinations(chosen, len(chosen[0]))
    return bool((patients_by_code(cells, patients_of(frame.patients, rows)) < least).any())


def _objections(frame: Frame, times: Times) -> Iterator[str]:
    grid, is_local = frame.selection.parameters.time_grid, is_stratified_by_site(frame.selection.formula)
    if frame.consent.event_times:
        return
    if grid is None:
        yield NO_CONSENT
        return
    if not len(frame):
        return
    least = max(frame.consent.min_cell, 2)  # a site that allows small groups has not thereby allowed exact times
    with_event = count_patients(times.has_event, frame.patients)
    allowed_steps = (with_event or patient_total(len(frame), frame.patients)) // least
    if max(times.stop.max() - max(times.start.min(), 0), grid) > (allowed_steps + 0.5) * grid:
        yield (
            f"timeGrid {grid:g} amounts to exact times: its steps have fewer than {least} events on average; "
            f"use a wider one, {ALLOW}, or remove it{'' if is_local else f' and {STRATIFY}'}"
        )
    elif not is_local and _reveals_rows(frame, times):
        yield (
            f"a step of timeGrid {grid:g} has fewer than {least} events, censored rows or entries, whose values "
            f"the model's sums would reveal; use a wider one, {ALLOW}, or {STRATIFY}"
        )


def _reveals_rows(frame: Frame, times: Times) -> bool:
    """The sums at two times differ by the rows between them, which rare values would then identify."""
    formula, strata, is_summed = frame.selection.formula, own_strata(frame), times.start < times.stop
    inputs = distinct([*(node for term in formula.terms for node in term), *formula.offsets, frame.selection.by])

    def is_rare(*columns: Any) -> bool:
        return has_small_group(frame, strata, *columns, rows=is_summed)

    has_rare_values = is_rare(*(frame.values[node.key].data for node in inputs))
    return has_rare_values and (is_rare(times.stop, times.has_event) or is_rare(times.start))


def _own_events(frame: Frame) -> Any:
    """Find the events before the census. The rules are the same whether all rows have the event or none."""
    node, positive = frame.selection.formula.outcome, frame.selection.parameters.positive
    values = frame.values[node.key].as_category(node)
    return values.positions(node, [*map(value_key, positive)] or sorted(values.levels)[-1:]) >= 0
