"""Hold examples out, and divide them among clients, without parting those of one patient.

A patient with both training and held-out examples makes the metrics too good. So these functions work on *groups*: an
array with a hash of each example's patient. Groups are chosen by their hashes, so the held-out split does not depend on
the order of the rows.
"""

from collections import Counter
from collections.abc import Iterable

import numpy as np

from fedjob_client._datasets.hashing import keys_of
from fedjob_client._datasets.partition import held_out_owners, owners
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError, DataError
from fedjob_protocol.config import PartitionConfig


def single_groups(keys: Array, labels: Iterable[str]) -> Array:
    """Return a group of its own for each example, also for equal ones, whatever the order of the rows."""
    seen = Counter[tuple[int, str]]()

    def numbered(example: tuple[int, str]) -> str:
        seen[example] += 1
        return f"{example[0]} {seen[example]} {example[1]}"

    return keys_of(map(numbered, zip(keys.tolist(), labels, strict=True)))


def held_out(groups: Array, share: float) -> Array:
    """Return for each example whether it is held out: those of the groups with the lowest hashes.

    Further examples move only the groups at the border. Of two or more groups, each side gets one.
    """
    ordered, sizes = np.unique(groups, return_counts=True)
    if not share or len(ordered) < 2:
        return np.zeros(len(groups), bool)
    last = np.abs(np.cumsum(sizes)[:-1] - int(len(groups) * share + 1e-9)).argmin()
    return np.asarray(groups <= ordered[last])


def held_out_patients(patients: Array, share: float, source: str) -> Array:
    """Return `held_out` for the rows of a table; raise `ColumnError` if they all have one patient."""
    is_held_out = held_out(patients, share)
    if not is_held_out.any():
        problem = "all rows have the same patient, so none can be held out; correct data.parameters.group"
        raise ColumnError(f"{source}: {problem}", problem)
    return is_held_out


def refuse_parted_patients(train: Array | None, test: Array | None, source: str, parameter: str) -> None:
    """Raise `ColumnError` if the split that a parameter gives has a patient on both sides."""
    if train is not None and test is not None and np.isin(test, train).any():
        fault = "a patient has both training and held-out rows, which makes metrics too good"
        problem = f"{fault}; move them to one side, or remove data.parameters.{parameter}"
        raise ColumnError(f"{source}: {problem}", problem)


def group_owners(train: tuple[Array, Array], test: tuple[Array, Array], scheme: PartitionConfig) -> tuple[Array, Array]:
    """Return the part of each training and held-out example, given their groups and labels.

    A group counts as one example, with the label of its first.
    """
    labels, place = _by_group(*train)
    held_labels, held_place = _by_group(*test)
    sides = (("to train on", len(labels), len(place)), ("that are held out", len(held_labels), len(held_place)))
    for side, count, examples in sides:
        if count < scheme.count and count < examples:
            problem = f"{count} patients {side} cannot be divided among {scheme.count} clients"
            raise DataError(f"partition: {problem}; use fewer clients, or another data.parameters.heldOut")
    second = held_out_owners(labels, held_labels, scheme) if len(held_labels) else np.empty(0, np.int64)
    return owners(labels, scheme)[place], second[held_place]


def _by_group(groups: Array, labels: Array) -> tuple[Array, Array]:
    _, first, place = np.unique(groups, return_index=True, return_inverse=True)
    return labels[first], place
