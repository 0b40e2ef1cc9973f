"""Split a file's rows into training and held-out rows, and partition both among the clients that share the file.

`SiteTable` calls this after it has dropped the rows without a label. The seeds are fixed, so every client and the
evaluator arrive at the same split without exchanging it.

A row's *owner* is the client that gets it. A *user* is an id in ``data.parameters.user``, by which a simulation may
choose owners. If the column ``split`` has both validation and test rows, the latter are *reserved* and stay unused.
"""

from dataclasses import replace
from typing import TypeVar

import numpy as np

from fedjob_client._datasets.partition import WITHOUT_LABELS, Parts, held_out_owners, owners
from fedjob_client._datasets.registry import limited
from fedjob_client._datasets.whole_groups import group_owners, refuse_parted_patients
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError, SettingsError
from fedjob_protocol._numerics.patients import has_repeats, patients_of
from fedjob_protocol._tables.keys import in_order
from fedjob_protocol.config import PartitionConfig, PartitionScheme
from fedjob_workloads._tables.data_set import TableParameters
from fedjob_workloads._tables.reading.held_out import held_out_of_each, held_out_rows
from fedjob_workloads._tables.site.opening.labels import coded
from fedjob_workloads._tables.site.opening.selected_rows import Rows

RowsT = TypeVar("RowsT", bound=Rows)


def split_rows(rows: Rows, settings: TableParameters) -> tuple[Rows, Rows]:
    """Return the training and the held-out rows of the main file: by its column ``split``, or else at random."""
    table = rows.table
    if table.split is None:
        share = settings.held_out if settings.test_path is None else 0
        is_held_out = _draw_held_out(rows, share)
        return rows.where(~is_held_out), rows.where(is_held_out)
    train = rows.where(~table.split.is_held_out)
    untrained = rows.where(table.split.is_held_out)
    refuse_parted_patients(train.patients, untrained.patients, table.source, "split")
    has_both_sides = len(train.numbers) > 0 and len(untrained.numbers) > 0
    if settings.test_path is None and not has_both_sides:
        side = "held out" if len(train.numbers) else "trained on"
        problem = f"by data.parameters.split, no row with a label is {side}; correct its column, or remove it"
        raise ColumnError(f"{table.source}: {problem}", problem)
    return train, untrained.where(~table.split.is_reserved)


def at_most(rows: RowsT, limit: int | None) -> RowsT:
    """Apply ``maxTrainSamples`` or ``maxTestSamples``."""
    kept = limited(len(rows.numbers), limit)
    return replace(rows, numbers=rows.numbers[kept])


def partition_rows(train: Rows, test: Rows, scheme: PartitionConfig) -> tuple[Parts, Parts]:
    """Assign each training row and each held-out row to a client."""
    has_label = bool(train.label.key)
    if not has_label and scheme.scheme not in WITHOUT_LABELS:
        raise SettingsError(f"data.partition: {scheme.scheme} needs labels to predict; use IID or QuantitySkew")
    levels = in_order({*train.outcome.levels, *test.outcome.levels})
    train_labels = coded(train.outcome, levels, train.numbers)
    test_labels = coded(test.outcome, levels, test.numbers)
    if train.units is not None and test.units is not None and scheme.scheme is not PartitionScheme.BY_USER:
        train_owners, test_owners = group_owners((train.units, train_labels), (test.units, test_labels), scheme)
    else:
        train_owners = owners(train_labels, scheme, train.users)
        test_owners = np.empty(0, np.int64)
        if len(test_labels):
            test_owners = held_out_owners(train_labels, test_labels, scheme, (train.users, test.users))
    return Parts(train_owners, scheme.count), Parts(test_owners, scheme.count)


def _draw_held_out(rows: Rows, share: float) -> Array:
    """Return for each row of the file whether it is held out. The rows of a patient stay together."""
    table = rows.table
    is_held_out = np.zeros(table.rows, dtype=bool)
    if not share:
        return is_held_out
    if rows.users is None:
        return held_out_rows(table.rows, share, table.patients, table.source)
    patients = table.patients if has_repeats(table.patients) else None
    is_held_out[rows.numbers] = held_out_of_each(rows.users, share, patients_of(patients, rows.numbers))
    if patients is None:
        return is_held_out
    return np.isin(patients, patients[is_held_out])  # with all further rows of these patients
