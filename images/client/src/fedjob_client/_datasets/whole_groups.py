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
    """Return a group of its own for each example, whatever the order of the rows.

    ``keys`` has a hash of each example. Duplicates are numbered, so that they get different groups too.
    """
    seen = Counter[tuple[int, str]]()

    def numbered(example: tuple[int, str]) -> str:
        seen[example] += 1
        key, label = example
        return f"{key} {seen[example]} {label}"

    return keys_of(map(numbered, zip(keys.tolist(), labels, strict=True)))


def held_out(groups: Array, share: float) -> Array:
    """Return for each example whether it is held out: those of the groups with the lowest hashes.

    If the file grows, only groups near the cut change sides. Of two or more groups, each side gets at least one.
    """
    ordered, sizes = np.unique(groups, return_counts=True)
    if not share or len(ordered) < 2:
        return np.zeros(len(groups), bool)
    wanted_size = int(len(groups) * share + 1e-9)  # 100 * 0.29 is slightly below 29
    possible_sizes = np.cumsum(sizes)[:-1]  # the last group always trains
    last = np.abs(possible_sizes - wanted_size).argmin()
    return np.asarray(groups <= ordered[last])


def held_out_patients(patients: Array, share: float, source: str) -> Array:
    """Return `held_out` for the rows of a table; raise `ColumnError` if they all have one patient."""
    is_held_out = held_out(patients, share)
    if not is_held_out.any():
        problem = "all rows have the same patient, so none can be held out; correct data.parameters.group"
        raise ColumnError(f"{source}: {problem}", problem)  # only the second message may leave the site
    return is_held_out


def refuse_parted_patients(train: Array | None, test: Array | None, source: str, parameter: str) -> None:
    """Raise `ColumnError` if the split that a parameter gives has a patient on both sides."""
    if train is not None and test is not None and np.isin(test, train).any():
        fault = "a patient has both training and held-out rows, which makes metrics too good"
        problem = f"{fault}; move them to one side, or remove data.parameters.{parameter}"
        raise ColumnError(f"{source}: {problem}", problem)


def group_owners(train: tuple[Array, Array], test: tuple[Array, Array], scheme: PartitionConfig) -> tuple[Array, Array]:
    """Return the client of each training and held-out example. ``train`` and ``test`` are groups and labels.

    A group counts as one example, with the label of its first.
    """
    train_labels, train_group = _by_group(*train, scheme.count, "to train on")
    test_labels, test_group = _by_group(*test, scheme.count, "that are held out")
    test_owners = held_out_owners(train_labels, test_labels, scheme) if len(test_labels) else np.empty(0, np.int64)
    train_owners = owners(train_labels, scheme)
    return train_owners[train_group], test_owners[test_group]


def _by_group(groups: Array, labels: Array, clients: int, side: str) -> tuple[Array, Array]:
    """Return the label of each group, and the number of each example's group; raise `DataError` if they are too few."""
    patients, first_examples, group_of_example = np.unique(groups, return_index=True, return_inverse=True)
    has_repeats = len(patients) < len(groups)  # otherwise the partition's own error about examples fits
    if len(patients) < clients and has_repeats:
        problem = f"{len(patients)} patients {side} cannot be divided among {clients} clients"
        raise DataError(f"partition: {problem}; use fewer clients, or another data.parameters.heldOut")
    return labels[first_examples], group_of_example
