"""Divide one data set among clients. Each client computes its own part from labels, users and settings alone.

The parts are disjoint, together they are the whole data set, and none is empty: a random scheme that leaves a client
without examples is drawn again, up to `MAX_DRAWS` times. A part that is still empty gets one example of the largest.

Simulations use this for ``data.partition``. Each scheme returns the owner of every example: with the owners
``[1, 0, 1]``, client 1 gets the rows 0 and 2.
"""

import heapq
import logging
from typing import Final, assert_never

import numpy as np

from fedjob_client.data.dataset import Array, random_generator
from fedjob_client.errors import DataError
from fedjob_protocol.config import PartitionConfig, PartitionScheme

STREAM: Final = 0x706172
"""Separates the random numbers of partitions from others with the same seed."""
WITHOUT_LABELS: Final = (PartitionScheme.IID, PartitionScheme.QUANTITY_SKEW, PartitionScheme.BY_USER)
MAX_DRAWS: Final = 100
MANY_EMPTY_PARTS: Final = 100
"""A Dirichlet draw that leaves this many parts empty is not repeated, if alpha is at most 1.

The number of empty parts then varies about as a Poisson count does, or less. So the chance that one draw has this many
and another has none is below 1e-25."""

_log = logging.getLogger(__name__)


class FewHeldOutError(DataError):
    """There are fewer held-out examples than clients, which only matters if the clients evaluate."""


class Parts:
    """An index of the rows by their owner, so that looking up one part takes no pass over all examples."""

    def __init__(self, owner: Array, count: int) -> None:
        self._rows = np.argsort(owner, kind="stable")
        self._starts = np.concatenate([[0], np.cumsum(np.bincount(owner, minlength=count))])

    def of(self, config: PartitionConfig) -> Array:
        """Return the rows of one part, ascending; raise `DataError` if it does not exist."""
        if config.index >= config.count:
            raise DataError(f"partition: part {config.index} of {config.count} does not exist; the first is 0")
        return self._rows[self._starts[config.index] : self._starts[config.index + 1]]


def held_out_owners(
    labels: Array, held_out: Array, config: PartitionConfig, users: tuple[Array | None, Array | None] = (None, None)
) -> Array:
    """Return the part of every held-out example.

    The held-out examples of each class are divided in the same proportions as its training examples, so that a client
    is evaluated on the classes that it trains on. Without classes the sizes of the parts are proportional.
    ``users`` has the user of each training example, and that of each held-out one.

    Raises:
        DataError: There are fewer held-out examples than clients, or as in `owners`.
    """
    if config.scheme is PartitionScheme.BY_USER:
        train_users, held_out_users = users
        return _with_their_users(_required_users(train_users), _required_users(held_out_users), config)
    if len(held_out) < config.count:
        raise FewHeldOutError(
            f"partition: {len(held_out)} held-out examples cannot be divided among {config.count} clients; "
            "use fewer clients, more held-out examples, or no evaluation by clients"
        )
    owner = owners(labels, config)
    has_classes = labels.dtype.kind in "iu"
    if not has_classes:
        return _filled(_deal_like(owner, len(held_out), config.count), config.count)
    held_out_owner = np.empty(len(held_out), dtype=np.int64)
    for label in np.unique(held_out):
        rows = np.flatnonzero(held_out == label)
        held_out_owner[rows] = _deal_like(owner[labels == label], len(rows), config.count)
    return _filled(held_out_owner, config.count)


def _deal_like(train_owner: Array, examples: int, count: int) -> Array:
    """Return owners for some examples, in the proportions of ``train_owner``; in equal ones if that is empty."""
    sizes = np.bincount(train_owner, minlength=count)
    shares = sizes / sizes.sum() if sizes.sum() else np.full(count, 1 / count)
    return _deal(examples, shares).astype(np.int64, copy=False)


def owners(labels: Array, config: PartitionConfig, users: Array | None = None) -> Array:
    """Return the part of every example, ``(n,)`` in int64.

    Raises:
        DataError: There are too few examples, or the scheme needs classes and there are none.
    """
    count = config.count
    if len(labels) < count:
        raise DataError(
            f"partition: {len(labels)} examples cannot be divided among {count} clients; "
            f"use at most {len(labels)} clients, or more examples"
        )
    generator = random_generator(config.seed, STREAM)
    match config.scheme:
        case PartitionScheme.IID:
            return _iid(len(labels), count, generator)
        case PartitionScheme.DIRICHLET:
            return _dirichlet(_rows_by_class(labels, config), config, generator)
        case PartitionScheme.SHARDS:
            return _shards(labels, config, generator)
        case PartitionScheme.BY_LABEL:
            return _by_label(_rows_by_class(labels, config), config, generator)
        case PartitionScheme.QUANTITY_SKEW:
            return _dirichlet([np.arange(len(labels))], config, generator)
        case PartitionScheme.BY_USER:
            ids, user_of_example = np.unique(_required_users(users), return_inverse=True)
            return np.asarray(_user_owners(len(ids), config)[user_of_example])
        case _:
            assert_never(config.scheme)


def _iid(examples: int, count: int, generator: np.random.Generator) -> Array:
    """Divide at random into parts whose sizes differ by at most one."""
    owner = np.empty(examples, dtype=np.int64)
    owner[generator.permutation(examples)] = np.arange(examples) * count // examples
    return owner


def _dirichlet(classes: list[Array], config: PartitionConfig, generator: np.random.Generator) -> Array:
    """Divide each class in proportions drawn from Dir(alpha, …, alpha): label skew, or quantity skew if it is only one.

    Hsu, Qi, Brown, "Measuring the Effects of Non-Identical Data Distribution for Federated Visual Classification",
    arXiv:1909.06335, section 3, uses the Dirichlet distribution for label skew; drawing the proportions per class (as
    Yurochkin et al., ICML 2019, section 4) instead of per client uses every example once and skews sizes as well.
    """
    owner = np.empty(sum(map(len, classes)), dtype=np.int64)
    for _ in range(MAX_DRAWS):
        for rows in classes:
            proportions = generator.dirichlet(np.full(config.count, config.alpha))
            owner[generator.permutation(rows)] = _deal(len(rows), proportions)
        empty_parts = np.count_nonzero(np.bincount(owner, minlength=config.count) == 0)
        is_hopeless = empty_parts >= MANY_EMPTY_PARTS and config.alpha <= 1
        if not empty_parts or is_hopeless:
            break
    return _repaired(owner, config)


def _repaired(owner: Array, config: PartitionConfig) -> Array:
    """Give each empty part one example, and log how many were moved."""
    filled = _filled(owner, config.count)
    if moved := np.count_nonzero(filled != owner):
        message = "partition: %s left %d of %d clients without an example; each gets one from the largest part"
        _log.info(message, config.scheme, moved, config.count)
    return filled


def _filled(owner: Array, count: int) -> Array:
    """Fill each empty part, lowest first, with the last example of the largest part (lowest at ties)."""
    sizes = np.bincount(owner, minlength=count)
    if sizes.all():
        return owner
    filled = owner.copy()
    rows = np.argsort(owner, kind="stable")
    ends = np.cumsum(sizes)
    # A sorted list is a heap. With negated sizes, its first entry is the largest part.
    donors = sorted((-size, part) for part, size in enumerate(sizes.tolist()) if size)
    for part in np.flatnonzero(sizes == 0):
        negated_size, largest = donors[0]
        heapq.heapreplace(donors, (negated_size + 1, largest))
        ends[largest] -= 1
        filled[rows[ends[largest]]] = part
    return filled


def _deal(examples: int, proportions: Array) -> Array:
    """Return the part of each example: consecutive runs whose lengths follow the proportions."""
    ends = np.floor(np.cumsum(proportions) * examples).astype(np.int64)
    ends[-1] = examples  # despite rounding
    lengths = np.diff(np.minimum(ends, examples), prepend=0)
    return np.repeat(np.arange(len(proportions)), lengths)


def _shards(labels: Array, config: PartitionConfig, generator: np.random.Generator) -> Array:
    """Sort by label, cut into equal shards and give each client some random ones: label skew.

    McMahan et al., "Communication-Efficient Learning of Deep Networks from Decentralized Data", arXiv:1602.05629,
    section 3 (200 shards of 300 examples, two for each of 100 clients).
    """
    shards = config.count * config.shards_per_client
    if len(labels) < shards:
        raise DataError(
            f"partition: {len(labels)} examples cannot be cut into {shards} shards "
            f"({config.count} clients, {config.shards_per_client} each); "
            f"use at most {len(labels) // config.shards_per_client} clients, or a lower shardsPerClient"
        )
    shard_owner = generator.permutation(shards) // config.shards_per_client
    owner = np.empty(len(labels), dtype=np.int64)
    rows_by_label = np.argsort(labels, kind="stable")
    owner[rows_by_label] = shard_owner[np.arange(len(labels)) * shards // len(labels)]
    return owner


def _by_label(classes: list[Array], config: PartitionConfig, generator: np.random.Generator) -> Array:
    """Give each client whole classes in turn. Clients beyond the number of classes share one at random."""
    count = config.count
    owner = np.empty(sum(map(len, classes)), dtype=np.int64)
    for position, rows in enumerate(classes):
        # With 3 classes and 7 clients, the clients 0, 3 and 6 share class 0 equally.
        sharers = np.arange(position % count, count, len(classes))
        owner[generator.permutation(rows)] = sharers[np.arange(len(rows)) * len(sharers) // len(rows)]
    return _repaired(owner, config)


def _required_users(users: Array | None) -> Array:
    if users is None:
        raise DataError(
            "partition: ByUser needs the user of each example; name their column or array in data.parameters.user, "
            "which the data sets table, csv, npz, images and texts have"
        )
    return users


def _user_owners(users: int, config: PartitionConfig) -> Array:
    """Return the part of each user, in the order of their hashes."""
    if users < config.count:
        raise DataError(
            f"partition: the training examples have {users} users, too few for {config.count} clients; "
            f"use {users} clients to have one for each user, or fewer"
        )
    return _iid(users, config.count, random_generator(config.seed, STREAM))


def _with_their_users(train: Array, held_out: Array, config: PartitionConfig) -> Array:
    """Return the part of each held-out example: the one with its user's training examples.

    Users without training examples are dealt out in turn, first to the parts with the fewest held-out examples.
    """
    known = np.unique(train)
    ids, user_of_example, sizes = np.unique(held_out, return_inverse=True, return_counts=True)
    is_known = np.isin(ids, known)
    owner = np.empty(len(ids), np.int64)
    owner[is_known] = _user_owners(len(known), config)[np.searchsorted(known, ids[is_known])]
    part_sizes = np.bincount(owner[is_known], weights=sizes[is_known], minlength=config.count)
    smallest_first = np.argsort(part_sizes, kind="stable")
    owner[~is_known] = np.resize(smallest_first, np.count_nonzero(~is_known))
    return np.asarray(owner[user_of_example])


def _rows_by_class(labels: Array, config: PartitionConfig) -> list[Array]:
    """Return the rows of each class, classes ascending."""
    if labels.dtype.kind not in "iu":
        raise DataError(f"partition: the scheme {config.scheme} needs class labels, the data set has values")
    order = np.argsort(labels, kind="stable")
    changes = np.flatnonzero(np.diff(labels[order].astype(np.int64)))
    return np.split(order, changes + 1)
