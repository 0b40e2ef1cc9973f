"""Bring a project's cohort in line with its newest document.

Until a sum has left the site, the source is simply read again. Afterwards, the difference between two cohorts could be
computed from their sums. So columns may be added to the same rows, and a refresh may add rows, which remember the
*epoch* of their arrival. A patient whom a refresh removes or corrects is treated like one who withdraws.
"""

from collections.abc import Sequence
from dataclasses import replace
from datetime import date
from typing import Final

import numpy as np

from fedjob_client._policy.cohort_state import (
    CohortDefinition,
    PatientKeys,
    definition_of,
    read_forgotten,
    read_state,
)
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._numerics.patients import count_patients
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.cohort.analyses import SentSums, sent_sums
from fedjob_workloads._tables.cohort.freezing import Candidate, candidate_of, selected, value_hashes, with_state
from fedjob_workloads._tables.cohort.orders import FreezeOrder
from fedjob_workloads._tables.cohort.source import SourceTable, cohort_keys, numbered, whole_patients
from fedjob_workloads._tables.reading.frozen import Cohort, load_cohort, store_cohort

MAX_CHANGED_SHARE: Final = 0.1
"""The share of its rows that a cohort may lose by a refresh. More suggests new ids or another recoding."""
_NEW_PROJECT: Final = "ask for a new project"


def apply_project(order: FreezeOrder, min_cell: int) -> None:
    """Store the cohort of a project or an amendment; raise `ClientError` and change nothing if that is not safe."""
    folder = order.folder
    folder.mkdir(mode=0o700, exist_ok=True)
    old = load_cohort(folder) if read_state(folder) else None
    if old and order.is_met_by(old.state):
        return
    forgotten = [keys for keys in read_forgotten(folder.parent).patients if keys.data == order.project.data]
    with sent_sums(folder) as sums:
        if sums is None:
            cohort = _anew(old, order, forgotten, min_cell)
        elif old is None:
            raise DataError(f"the cohort of {folder.name} is gone, and another could differ by one row; {_NEW_PROJECT}")
        else:
            cohort = _after_sums(old, order, forgotten, sums, min_cell)
        if old:
            cohort = with_state(cohort, version=old.state.version + 1, paused=old.state.paused)
        store_cohort(folder, replace(cohort, project=order.project))


def _anew(old: Cohort | None, order: FreezeOrder, forgotten: Sequence[PatientKeys], min_cell: int) -> Cohort:
    source = SourceTable(order.source, old)
    if old and old.state.definition.data == order.project.data:
        _check_none_returns(old, source, forgotten)
    keys = definition_of(order.project).columns
    return selected(*candidate_of(source, order, keys, ~source.rows_of(forgotten), min_cell, None))


def _after_sums(
    old: Cohort, order: FreezeOrder, forgotten: Sequence[PatientKeys], sums: SentSums, min_cell: int
) -> Cohort:
    definition = definition_of(order.project)
    _check_same_sample(old.state.definition, definition)
    is_refresh = definition.epoch != old.state.definition.epoch
    old_shares = {name: share for name, share in old.state.missing.items() if name_key(name) in definition.columns}
    if not is_refresh and order.rules.items() <= old.state.rules.items():  # it only drops columns
        return with_state(old, definition=definition, rules=order.rules, missing=old_shares)

    source = SourceTable(order.source, old)
    keys = definition.columns.union(old.table.columns)  # later analyses are compared with those of dropped columns
    new = candidate_of(source, order, keys, np.ones(source.whole.rows, dtype=bool), min_cell, old.state.gaps)
    places = _places_in_source(old, new.cohort, source)
    if is_refresh:
        return _refreshed(old, new, places, source, forgotten=forgotten, sums=sums, min_cell=min_cell)
    if (places < 0).any():
        problem = f"{(places < 0).sum()} rows of the cohort have changed in {definition.data}, or are gone"
        remedy = "restore the table and its rules, or ask for an amendment with a new date in refresh"
        raise DataError(f"{problem}; {remedy}")
    wider = with_state(new.cohort, flow=old.state.flow, missing=new.cohort.state.missing | old_shares).of(places)
    mixed = {**wider.mixed, **old.mixed}
    table = replace(wider.table, patients=old.table.patients, split=old.table.split)
    origin = old.origin.model_copy(update={"keys": source.origin.keys, "keys_in_file": source.origin.keys_in_file})
    return replace(old, state=wider.state, origin=origin, table=table, cells=wider.cells, mixed=mixed)


def _check_same_sample(old: CohortDefinition, new: CohortDefinition) -> None:
    """Refuse another sample. The answer depends on no row, so all sites give the same."""
    for field in ("data", "complete", "subset"):
        if getattr(old, field) != getattr(new, field):
            raise DataError(
                f"{field} cannot change after the first analysis, since the difference between two samples could show "
                f"patients; ask for an amendment that keeps {field}, and give analyses a subset, or {_NEW_PROJECT}"
            )
    if new.epoch < old.epoch:
        raise DataError(f"refresh cannot go back; ask for an amendment with {date.fromordinal(old.epoch)} or later")


def _places_in_source(old: Cohort, new: Cohort, source: SourceTable) -> Array:
    """Return the position of each old row in the source, or -1 if no row there has its patient and its values."""
    old_owners = old.marks
    new_owners = source.marks_by(old.origin.marked)
    old_values = value_hashes(old.table, old.table.columns)
    new_values = value_hashes(new.table, old.table.columns)
    if not source.has_ids(old.origin.group):
        return _positions(old_owners ^ old_values, new_owners ^ new_values)
    return _positions(numbered(old_values ^ old.table.patients), numbered(new_values ^ new.table.patients))


def _positions(wanted: Array, among: Array) -> Array:
    _, in_wanted, in_among = np.intersect1d(wanted, among, return_indices=True)
    positions = np.full(len(wanted), -1)
    positions[in_wanted] = in_among
    return positions


def _refreshed(
    old: Cohort,
    new: Candidate,
    places: Array,
    source: SourceTable,
    *,
    forgotten: Sequence[PatientKeys],
    sums: SentSums,
    min_cell: int,
) -> Cohort:
    is_removed = whole_patients(places < 0, old.table.patients)
    left_out = old.origin.left_out
    if is_removed.any():
        problem = f"the refresh would remove or correct {is_removed.sum()} of the cohort's {old.table.rows} rows"
        remedy = f"restore these rows, their ids and the policy's rules for their columns, or {_NEW_PROJECT}"
        if is_removed.mean() > MAX_CHANGED_SHARE:
            raise DataError(f"{problem}; {remedy}")
        hiding = sums.hiding_rows(old, is_removed, min_cell)
        if hiding is None:
            raise DataError(f"{problem}, and earlier results could then show them; {remedy}")
        is_removed = hiding
        left_out = (*left_out, cohort_keys(old, is_removed))
    excluded = [*forgotten, *left_out]
    _check_none_returns(old, source, excluded)

    kept = places[~is_removed]
    is_chosen = new.is_in_sample & ~source.rows_of(excluded)
    is_chosen[kept] = False
    cohort = new.cohort
    if count_patients(is_chosen, cohort.table.patients) < min_cell:  # they would show, so they wait for a later refresh
        is_chosen[:] = False
        cohort = with_state(cohort, flow=old.state.flow)
    is_chosen[kept] = True
    since = np.full(source.whole.rows, new.cohort.state.definition.epoch, dtype=np.int64)
    since[kept] = old.since[~is_removed]
    origin = source.origin.model_copy(update={"left_out": left_out})
    return selected(replace(cohort, origin=origin, since=since), is_chosen)


def _check_none_returns(old: Cohort, source: SourceTable, excluded: Sequence[PatientKeys]) -> None:
    """Refuse new rows without ids if one of them may be the corrected row of a patient who has to stay out."""
    if source.has_ids(old.origin.group):
        return
    has_new_rows = not np.isin(source.marks_by(old.origin.marked), old.seen).all()
    if has_new_rows and any(map(source.has_lost_track, excluded)):
        raise DataError(
            f"without the patients' ids, a new row of {source.offer.data} cannot be told from the corrected row of a "
            "removed patient; to go on, approve with a table that has no new or corrected rows; to use those, name a "
            f"column with ids as group in the policy, and {_NEW_PROJECT}"
        )
