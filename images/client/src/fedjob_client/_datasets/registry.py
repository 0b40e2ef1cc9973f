"""Load one client's part of the data set that a manifest names; ``context.load_data()`` leads here.

The steps are: look up ``data.name``, download object URLs, validate ``data.parameters``, and create the `Source` with
all examples. Then apply ``maxTrainSamples`` and ``maxTestSamples``, and take this client's rows of ``data.partition``.
`Results` is a cache: ``results.once(name, compute)`` computes a value at its first use. ``rows`` is a slice if it means
all rows.
"""

from dataclasses import replace
from functools import cache, partial
from typing import Final, Literal, TypeAlias

import numpy as np

from fedjob_client._datasets.downloads import local_data
from fedjob_client._datasets.parameters import read_parameters
from fedjob_client._datasets.partition import Parts, held_out_owners, owners
from fedjob_client._datasets.shared import Results, SharedData
from fedjob_client._datasets.whole_groups import group_owners
from fedjob_client.data.dataset import Array, Dataset, Source, Split, random_generator
from fedjob_client.errors import DataError
from fedjob_protocol._registry.builtin import DATA_SETS, implementation
from fedjob_protocol._registry.workloads import MissingWorkloadError, require_built_in
from fedjob_protocol.config import DataConfig, PartitionScheme, Role

LIMIT_SEED: Final = 20_160_217
"""Seed of the choice of ``maxTrainSamples`` examples, which is the same in every job."""
Side: TypeAlias = Literal["train", "test"]


def load_dataset(
    config: DataConfig, *, seed: int = 0, index: int = 0, role: Role = Role.TRAINER, shared: SharedData | None = None
) -> Dataset:
    """Read the examples that a client needs at its start. The others are read at their first use.

    ``maxTrainSamples`` and ``maxTestSamples`` limit the data set before it is divided. The held-out examples are
    divided as well: each client's part has about the class frequencies of its training examples.

    Args:
        config: The data set and this client's part of it.
        seed: The job's seed, for synthetic data.
        index: The client's index, for synthetic data without a partition.
        role: A trainer reads its training examples now, an evaluator the held-out ones, a model server none.
        shared: Cache of a host, which reads and divides the data set once for all its clients.

    Raises:
        DataError: The data set is unknown, or its files cannot be used.
    """
    if role is Role.SERVER:  # most model servers have no data, so nothing is loaded until it is used
        load = cache(partial(load_dataset, config, seed=seed, role=Role.EVALUATOR))
        return Dataset(train=lambda: load().train, test=lambda: load().test, count_classes=lambda: load().num_classes)
    if shared is None:
        dataset = _own_part(_source(config, seed, index), config)
    else:
        results = shared.of(config).once(("seed", seed), Results)  # one cache for each data set and seed
        source = results.once("source", partial(_source, config, seed, index))
        if source.depends_on_index:  # each client generates other examples, so there is nothing to share
            dataset = _own_part(_source(config, seed, index), config)
        else:
            dataset = _shared_part(source, config, results)
    if role is Role.TRAINER:
        dataset.train  # noqa: B018 - reports errors at the start
    elif len(dataset.test) == 0:
        raise DataError(f"data {config.name}: there are no examples")
    return dataset


def _own_part(source: Source, config: DataConfig) -> Dataset:
    """Return a client's part. The whole data set is not kept in memory."""
    return Dataset(
        train=lambda: source.part(*_client_rows("train", source, config, Results())),
        test=lambda: source.part(*_client_rows("test", source, config, Results())),
        count_classes=source.count_classes,
    )


def _shared_part(source: Source, config: DataConfig, results: Results) -> Dataset:
    """Return a client's part of a data set that stays in memory, in arrays that its trainer may change."""

    def copied(whole: Split, rows: Array | slice) -> Split:
        part = source.part(whole, rows)
        if not isinstance(rows, slice):  # indexing with an array has copied them already
            return part
        x = part.x.copy(order="K") if np.may_share_memory(part.x, whole.x) else part.x
        return replace(part, x=x, y=part.y.copy())

    return Dataset(
        train=lambda: copied(*_client_rows("train", source, config, results)),
        test=lambda: copied(*_client_rows("test", source, config, results)),
        count_classes=partial(results.once, "classes", source.count_classes),
    )


def _client_rows(side: Side, source: Source, config: DataConfig, results: Results) -> tuple[Split, Array | slice]:
    """Return all examples of a side, and this client's rows among them."""

    def examples_of(side: Side) -> tuple[Split, Array | slice]:
        whole = results.once(side, source.train if side == "train" else source.test)
        limit = config.max_train_samples if side == "train" else config.max_test_samples
        return whole, results.once(f"{side} rows", lambda: limited(len(whole), limit))

    whole, rows = examples_of(side)
    partition = config.partition
    if partition is None:
        return whole, rows

    def divide() -> Array:
        train, train_rows = examples_of("train")
        if whole.patients is not None and partition.scheme is not PartitionScheme.BY_USER:
            of_train, of_test = group_owners(_patients(train, train_rows), _patients(*examples_of("test")), partition)
            return of_train if side == "train" else of_test
        if side == "train":
            return owners(whole.y[rows], partition, whole.users_of(rows))
        users = train.users_of(train_rows), whole.users_of(rows)
        return held_out_owners(train.y[train_rows], whole.y[rows], partition, users)

    client_rows = results.once(f"{side} parts", lambda: Parts(divide(), partition.count)).of(partition)
    return whole, client_rows if isinstance(rows, slice) else rows[client_rows]


def _patients(split: Split, rows: Array | slice) -> tuple[Array, Array]:
    """Return the patients and labels of some rows, so that the examples of a patient can stay together."""
    assert split.patients is not None
    return split.patients[rows], split.y[rows]


def _source(config: DataConfig, seed: int, index: int) -> Source:
    if config.name not in DATA_SETS:
        raise DataError(f"data.name: {config.name!r} is not known; known: {', '.join(DATA_SETS)}")
    try:
        require_built_in(config.name)
    except MissingWorkloadError as error:
        raise DataError(f"data {config.name}: {error}") from None
    parameters_type = DATA_SETS[config.name]
    config = local_data(config)  # downloads any object URLs
    parameters = read_parameters(parameters_type, config.parameters, where="data.parameters", error=DataError)
    create_source = implementation(config.name)
    source: Source = create_source(config, parameters, seed, index)
    return source


def limited(count: int, limit: int | None) -> Array | slice:
    """Choose at most ``limit`` rows at random, in ascending order."""
    if limit is None or limit >= count:
        return slice(None)
    return np.sort(random_generator(LIMIT_SEED).permutation(count)[:limit])
