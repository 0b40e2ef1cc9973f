"""Depth and isolation, compared with trying every set of patients."""

from itertools import combinations

import numpy as np
import pytest

from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.site.project.rows import FormulaRows
from fedjob_workloads._tables.pooled.algebra import scaled, telling_rows
from fedjob_workloads._tables.pooled.depth import depths
from fedjob_workloads._tables.pooled.isolation import IsolationSearch
from fedjob_workloads._tables.pooled.ledger import EVERYONE, Part


def small_matrices(rows_of_a_patient):
    random = np.random.default_rng(rows_of_a_patient)
    owners = np.arange(11).repeat(rows_of_a_patient)
    for _ in range(40):
        shape = (len(owners), random.integers(1, 4))
        values = random.integers(1, random.integers(2, 9), shape) * (random.random(shape) < 0.6 / rows_of_a_patient)
        yield np.c_[np.ones(len(owners)), values], owners


def remainders(matrix, owners, deleted):
    return np.array([matrix[~np.isin(owners, some)] for some in combinations(range(11), deleted)])


@pytest.mark.costly
@pytest.mark.parametrize("rows_of_a_patient", [1, 3])
def test_a_column_stays_new_without_any_set_smaller_than_its_depth(rows_of_a_patient):
    seen = set()
    for matrix, owners in small_matrices(rows_of_a_patient):
        depth = depths(scaled(matrix), owners, 4)[-1]
        seen.add(depth)
        rest = remainders(matrix, owners, max(depth - 1, 0))
        assert (np.linalg.matrix_rank(rest) - np.linalg.matrix_rank(rest[..., :-1]) == bool(depth)).all()
    assert seen >= {2, 3, 4}


@pytest.mark.costly
@pytest.mark.parametrize("rows_of_a_patient", [1, 3])
def test_the_search_finds_a_smallest_isolated_set(rows_of_a_patient):
    seen = set()
    for matrix, owners in small_matrices(rows_of_a_patient):
        rank = np.linalg.matrix_rank(matrix)
        sizes = (size for size in range(1, 5) if np.linalg.matrix_rank(remainders(matrix, owners, size)).min() < rank)
        smallest = next(sizes, 0)
        seen.add(smallest)
        found = IsolationSearch(5).isolated(scaled(matrix), owners)
        assert len(found) == smallest
        if found:
            assert np.linalg.matrix_rank(matrix[~np.isin(owners, found)]) < rank
            assert not IsolationSearch(5, work=0).is_safe(scaled(matrix), owners)
    assert seen >= {0, 3, 4}


def test_a_small_sample_of_a_large_site_has_each_rare_group():
    random = np.random.default_rng(0)
    count = 100_000
    table = {f"x{power}": random.normal(size=count) * 10.0**power for power in range(12)}
    for size in range(8):
        table[f"copy{size}"] = table["x0"] + np.isin(np.arange(count), random.choice(count, size))
    rows = FormulaRows({key: Values(data) for key, data in table.items()}, np.zeros(count))
    columns = [EVERYONE, *((Part("value", key),) for key in table)]
    sample = telling_rows(rows, columns, 5)
    assert len(sample) < 1000
    assert depths(scaled(rows.matrix(columns, sample)), np.arange(len(sample)), 5)[-8:] == [0, 1, 2, 3, 4, 5, 5, 5]
