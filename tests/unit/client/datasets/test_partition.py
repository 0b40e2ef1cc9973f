import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedjob_client._datasets.partition import Parts, held_out_owners, owners
from fedjob_client._datasets.whole_groups import group_owners
from fedjob_client.errors import DataError
from fedjob_protocol.config import PartitionConfig, PartitionScheme

SCHEMES = [scheme for scheme in PartitionScheme if scheme is not PartitionScheme.BY_USER]  # see test_users.py


def a_config(scheme: PartitionScheme, *, index: int = 0, count: int = 5, **values: float) -> PartitionConfig:
    return PartitionConfig.model_validate({"scheme": scheme, "index": index, "count": count, "seed": 3} | values)


def partition(labels: np.ndarray, config: PartitionConfig) -> np.ndarray:
    return Parts(owners(labels, config), config.count).of(config)


def some_labels(examples: int = 600, classes: int = 10) -> np.ndarray:
    return np.random.default_rng(5).integers(0, classes, size=examples)


@settings(max_examples=50, deadline=None)
@given(
    scheme=st.sampled_from(SCHEMES),
    labels=st.lists(st.integers(0, 6), min_size=40, max_size=120),
    count=st.integers(1, 20),
    alpha=st.sampled_from([0.01, 0.5, 10.0, 1e6]),
    seed=st.integers(0, 2**63 - 1),
)
def test_parts_are_disjoint_non_empty_and_complete(scheme, labels, count, alpha, seed):
    y = np.array(labels)
    configs = [
        PartitionConfig(scheme=scheme, index=index, count=count, alpha=alpha, seed=seed) for index in range(count)
    ]
    parts = [*map(Parts(owners(y, configs[0]), count).of, configs)]  # a skewed one takes a hundred draws
    assert np.array_equal(partition(y, configs[seed % count]), parts[seed % count])
    assert all(len(part) > 0 for part in parts)
    assert np.array_equal(np.sort(np.concatenate(parts)), np.arange(len(y)))


@pytest.mark.parametrize("scheme", SCHEMES)
def test_the_same_seed_gives_the_same_partition_for_any_caller_and_order(scheme):
    labels = some_labels()
    forwards = [partition(labels, a_config(scheme, index=index)) for index in range(5)]
    backwards = [partition(labels.copy(), a_config(scheme, index=index)) for index in reversed(range(5))]
    assert all(np.array_equal(one, other) for one, other in zip(forwards, reversed(backwards), strict=True))


@pytest.mark.parametrize("scheme", [scheme for scheme in SCHEMES if scheme is not PartitionScheme.BY_LABEL])
def test_a_different_seed_gives_a_different_partition(scheme):
    labels = some_labels()
    assert not np.array_equal(owners(labels, a_config(scheme)), owners(labels, a_config(scheme, seed=4)))


def test_iid_parts_have_equal_sizes_and_all_classes():
    labels = some_labels(602)
    sizes = np.bincount(owners(labels, a_config(PartitionScheme.IID)), minlength=5)
    assert sizes.max() - sizes.min() <= 1
    assert len(np.unique(labels[partition(labels, a_config(PartitionScheme.IID))])) == 10


def test_a_small_alpha_is_skewed_and_a_large_one_is_not():
    labels = some_labels(5000)

    def largest_share(alpha: float) -> float:
        """Return the largest share of a class held by one client, averaged over the classes."""
        owner = owners(labels, a_config(PartitionScheme.DIRICHLET, alpha=alpha))
        return float(
            np.mean([np.bincount(owner[labels == label]).max() / (labels == label).sum() for label in range(10)])
        )

    assert largest_share(1e6) < 0.21
    assert largest_share(0.05) > 0.7


@pytest.mark.parametrize("scheme", [PartitionScheme.DIRICHLET, PartitionScheme.QUANTITY_SKEW])
def test_clients_that_every_draw_leaves_empty_get_one_example_each(scheme, caplog):
    caplog.set_level("INFO")
    owner = owners(np.zeros(30, dtype=np.int64), a_config(scheme, count=10, alpha=1e-6))
    assert sorted(np.bincount(owner)) == [1] * 9 + [21]
    assert f"{scheme} left 9 of 10 clients without an example" in caplog.text


@pytest.mark.costly
@pytest.mark.parametrize(("count", "alpha"), [(100, 0.01), (1000, 0.1), (10_000, 0.1), (50_000, 0.1)])
def test_many_skewed_clients_all_have_examples_and_stay_skewed(count, alpha):
    labels, config = np.arange(50_000) % 10, a_config(PartitionScheme.DIRICHLET, count=count, alpha=alpha)
    table = np.zeros((count, 10))
    np.add.at(table, (owners(labels, config), labels), 1)
    assert table.sum(axis=1).min() >= 1
    assert table.max(axis=1).sum() > 0.6 * len(labels)
    assert np.bincount(held_out_owners(labels, labels, config), minlength=count).min() >= 1


def test_patients_stay_whole_when_empty_clients_are_filled():
    groups, config = np.arange(600) // 3, a_config(PartitionScheme.DIRICHLET, count=50, alpha=1e-3)
    for owner in group_owners((groups, groups % 2), (groups + 200, groups % 2), config):
        assert len(np.unique(owner)) == 50
        assert (owner.reshape(-1, 3) == owner[::3, None]).all()


def test_by_label_gives_another_class_to_clients_for_which_theirs_is_too_small():
    labels = np.array([0] * 20 + [1])
    parts = [labels[partition(labels, a_config(PartitionScheme.BY_LABEL, count=6, index=i))] for i in range(6)]
    assert [set(part) for part in parts] == [{0}, {1}, {0}, {0}, {0}, {0}]


def test_shards_give_a_client_few_classes():
    labels = np.repeat(np.arange(10), 60)
    for index in range(5):
        own = partition(labels, a_config(PartitionScheme.SHARDS, index=index))
        assert len(own) == 120
        assert len(np.unique(labels[own])) <= 2


def test_by_label_gives_whole_classes_and_shares_them_when_there_are_more_clients():
    labels = np.repeat(np.arange(4), 10)
    two = [set(labels[partition(labels, a_config(PartitionScheme.BY_LABEL, count=2, index=i))]) for i in range(2)]
    assert two == [{0, 2}, {1, 3}]
    eight = [set(labels[partition(labels, a_config(PartitionScheme.BY_LABEL, count=8, index=i))]) for i in range(8)]
    assert eight == [{0}, {1}, {2}, {3}] * 2


def test_quantity_skew_gives_very_different_sizes_of_the_same_mixture():
    labels = some_labels(20_000)
    owner = owners(labels, a_config(PartitionScheme.QUANTITY_SKEW, alpha=0.3))
    sizes = np.bincount(owner, minlength=5)
    assert sizes.max() > 5 * sizes.min()
    shares = np.bincount(labels[owner == sizes.argmax()]) / sizes.max()
    assert shares.max() < 0.15


NOTHING = np.zeros(100, dtype=np.int64)


@pytest.mark.parametrize(
    ("labels", "config", "expected_message"),
    [
        (NOTHING[:49], a_config(PartitionScheme.IID, count=50), "49 examples cannot be divided among 50 clients"),
        (NOTHING, a_config(PartitionScheme.IID, index=5), "part 5 of 5 does not exist"),
        (NOTHING[:9], a_config(PartitionScheme.SHARDS), "10 shards"),
        (NOTHING[:10], a_config(PartitionScheme.BY_LABEL, count=11), "10 examples cannot be divided among 11 clients"),
        (np.linspace(0, 1, 100), a_config(PartitionScheme.DIRICHLET), "needs class labels"),
    ],
)
def test_an_impossible_partition_is_rejected(labels, config, expected_message):
    with pytest.raises(DataError, match=expected_message):
        partition(labels, config)


@pytest.mark.parametrize("scheme", PartitionScheme)
def test_every_scheme_refuses_more_clients_than_examples(scheme):
    with pytest.raises(DataError, match="1437 examples cannot be divided among 10000 clients; use at most 1437"):
        partition(np.arange(1437) % 10, a_config(scheme, count=10_000))
