"""The edges of the bins, from summed counts."""

import numpy as np
import pytest

from fedjob_workloads._trees.boosting import edges
from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.questions import most_ranges
from fedjob_workloads._trees.parameters import TreeParameters

RANDOM = np.random.default_rng(0)
NORMAL = RANDOM.normal(size=20_000)
LARGEST = np.finfo(np.float32).max


def edges_of(*columns: Array, bins: int = 255, min_leaf_rows: int = 10) -> list[Array]:
    """Answer the queries as a site does, and check that they look only where enough rows are."""
    parameters = TreeParameters(bins=bins, min_leaf_rows=min_leaf_rows)
    keys = [edges.sorted_keys(np.array(values, np.float32)) for values in columns]
    search = edges.find_edges(np.zeros(len(columns), int), parameters)
    query = next(search)
    while True:
        shift, asked, prefixes = (query.arrays[name] for name in ("shift", "columns", "prefixes"))
        counts = np.concatenate([edges.count_parts(keys[at], prefixes[asked == at], shift) for at in np.unique(asked)])
        assert shift == 28 or counts.sum(axis=1).min() >= min_leaf_rows
        assert np.bincount(asked).max() <= most_ranges(parameters)
        try:
            query = search.send(counts)
        except StopIteration as end:
            return list(end.value)


def rows_by_bin(values: Array, **parameters: int) -> Array:
    (own,) = edges_of(values, **parameters)
    return np.bincount(own.searchsorted(values.astype(np.float32), side="right"), minlength=len(own) + 1)


@pytest.mark.parametrize(
    "values",
    [NORMAL, NORMAL * 1e-30, NORMAL * 1e30, NORMAL + 1000, np.exp(15 * NORMAL), np.append(NORMAL, [LARGEST, -LARGEST])],
)
@pytest.mark.parametrize("bins", [2, 16, 255])
def test_bins_are_about_even_at_any_scale(values, bins):
    rows = rows_by_bin(values, bins=bins) / (len(values) / bins)
    assert len(rows) == bins
    assert rows.min() > 0.45
    assert rows.max() < 1.55


@pytest.mark.parametrize(
    "distinct",
    [np.arange(255) + 1e7, np.array([-LARGEST, -1e-45, 0, 1e-45, 1, np.nextafter(np.float32(1), 2), LARGEST])],
)
def test_each_of_few_values_has_a_bin_even_beside_a_frequent_one(distinct):
    counts = np.full(len(distinct), 10)
    counts[2] = 100_000
    assert rows_by_bin(np.repeat(distinct, counts)).tolist() == counts.tolist()


def test_a_frequent_value_has_its_own_bin_and_leaves_the_others_to_the_rest():
    rows = rows_by_bin(np.append(NORMAL, np.full(180_000, 0.25)), bins=64)
    assert rows.max() == 180_000
    assert len(rows) >= 60
    assert np.sort(rows)[-2] < 3 * len(NORMAL) / 64


def test_edges_lie_halfway_and_gaps_and_the_sign_of_zero_give_none():
    columns = ([1, 2, 4] * 10, [0.0, -0.0, np.nan] * 10, [np.nan] * 30, [])
    assert [own.tolist() for own in edges_of(*map(np.array, columns))] == [[1.5, 3], [], [], []]


def test_many_ranges_take_several_queries(monkeypatch):
    columns = (NORMAL[:500], NORMAL[500:1000].round(1))
    expected = [own.tolist() for own in edges_of(*columns, bins=8)]
    monkeypatch.setattr(edges, "MAX_VALUES", 48)
    assert [own.tolist() for own in edges_of(*columns, bins=8)] == expected
