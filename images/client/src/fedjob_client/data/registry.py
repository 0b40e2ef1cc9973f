"""Load the data set of a manifest."""

from functools import cache, partial
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array, Dataset, Source, Split, random_generator
from fedjob_client.data.downloads import local_data
from fedjob_client.data.parameters import read_parameters
from fedjob_client.data.partition import held_out_part, partition
from fedjob_client.errors import DataError
from fedjob_protocol.builtin import DATA_SETS, implementation
from fedjob_protocol.config import DataConfig, Role

LIMIT_SEED: Final = 20_160_217
"""Seed of the choice of ``maxTrainSamples`` examples, which is the same in every job."""


def load_dataset(config: DataConfig, *, seed: int = 0, index: int = 0, role: Role = Role.TRAINER) -> Dataset:
    """Read the examples that a client needs at its start. The others are read at their first use.

    ``maxTrainSamples`` and ``maxTestSamples`` limit the data set before it is divided. The held-out examples are
    divided as well: each client's part has about the class frequencies of its training examples.

    Args:
        config: The data set and this client's part of it.
        seed: The job's seed, for synthetic data.
        index: The client's index, for synthetic data without a partition.
        role: A trainer reads its training examples now, an evaluator the held-out ones, a model server none.

    Raises:
        DataError: The data set is unknown, or its files cannot be used.
    """
    if role is Role.SERVER:  # most model servers have no data
        load = cache(partial(load_dataset, config, seed=seed, role=Role.EVALUATOR))
        return Dataset(train=lambda: load().train, test=lambda: load().test, count_classes=lambda: load().num_classes)
    source = _source(config, seed, index)

    def train() -> Split:
        whole = source.train()
        rows = limited(len(whole), config.max_train_samples)
        if config.partition is not None:
            rows = np.arange(len(whole))[rows][partition(whole.y[rows], config.partition)]
        return source.part(whole, rows)

    def test() -> Split:
        whole = source.test()
        rows = limited(len(whole), config.max_test_samples)
        if config.partition is not None:
            labels = source.train().y
            labels = labels[limited(len(labels), config.max_train_samples)]
            rows = np.arange(len(whole))[rows][held_out_part(labels, whole.y[rows], config.partition)]
        return source.part(whole, rows)

    dataset = Dataset(train=train, test=test, count_classes=source.count_classes)
    if role is Role.TRAINER:
        dataset.train  # noqa: B018 - reports errors at the start
    elif len(dataset.test) == 0:
        raise DataError(f"data {config.name}: there are no examples")
    return dataset


def load_labels(config: DataConfig, *, seed: int, index: int) -> tuple[Array, int | None]:
    """Return labels or values of all training examples, limited but not divided, and the number of classes."""
    source = _source(config, seed, index)
    labels = source.train().y
    return labels[limited(len(labels), config.max_train_samples)], source.count_classes()


def _source(config: DataConfig, seed: int, index: int) -> Source:
    if config.name not in DATA_SETS:
        raise DataError(f"data.name: {config.name!r} is not known; known: {', '.join(DATA_SETS)}")
    kind, config = DATA_SETS[config.name], local_data(config)
    parameters = read_parameters(kind, config.parameters, where="data.parameters", error=DataError)
    source: Source = implementation(config.name)(config, parameters, seed, index)
    return source


def limited(count: int, limit: int | None) -> Array | slice:
    """Choose at most ``limit`` rows at random, in ascending order."""
    if limit is None or limit >= count:
        return slice(None)
    return np.sort(random_generator(LIMIT_SEED).permutation(count)[:limit])
