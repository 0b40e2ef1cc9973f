"""A table with true totals gives no small count away."""

from collections import defaultdict
from itertools import product

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.extra.numpy import array_shapes, arrays
from scipy.optimize import linprog

from fedjob_operator._report.suppression import hidden_cells, suppressed, telling_zeros

TABLES = arrays(
    int,
    array_shapes(min_dims=2, max_dims=2, max_side=4),
    elements=st.sampled_from([0, 1, 4, 5, 6, 9, 30]),
    fill=st.nothing(),
)


def test_a_small_count_is_hidden_with_the_smallest_other_row_and_column():
    assert hidden_cells([[50, 40, 30], [20, 10, 2], [30, 20, 10]], 5) == set(product((1, 2), (1, 2)))
    assert hidden_cells([[5, 0], [7, 9]], 5) == hidden_cells([], 5) == set()


def zeros_of(table):
    """Return the telling zeros of a table with a row for each group, and a column for each value."""
    return {(row, column) for row, counts in enumerate(table) for column in telling_zeros(counts, 5)}


def test_a_telling_zero_is_hidden_like_a_small_count():
    table = [[50, 40, 30], [20, 10, 0], [30, 20, 10], [0, 0, 0]]
    assert hidden_cells(table, 5, zeros_of(table)) == set(product((1, 2), (1, 2)))
    assert suppressed([0, 20, 40], 5, [0]) == [None, None, 40]
    assert telling_zeros([0, 9], 1) == telling_zeros([0, 0], 5) == set()


@pytest.mark.costly
@settings(max_examples=60, deadline=None)
@given(TABLES)
def test_no_telling_zero_follows_from_the_totals_and_the_other_cells(table):
    table[0, 0] += 5  # the grand total is shown
    zeros, sums = zeros_of(table.tolist()), table.sum(0).tolist()
    hidden, units = hidden_cells(table.tolist(), 5, zeros), np.eye(table.size).reshape(*table.shape, -1)
    known = [np.ones(table.size), *(units[cell] for cell in np.ndindex(table.shape) if cell not in hidden)]
    for axis, totals in enumerate([suppressed(sums, 5, telling_zeros(sums, 5)), suppressed(table.sum(1).tolist(), 5)]):
        known += [line for line, total in zip(units.sum(axis), totals, strict=True) if total is not None]
    for cell in zeros:
        assert round(-linprog(-units[cell], A_eq=known, b_eq=known @ table.ravel()).fun) >= 5


@pytest.mark.costly
@settings(max_examples=60, deadline=None)
@given(TABLES)
def test_no_small_count_follows_from_the_totals_and_the_other_cells(table):
    table[0, 0] += 5  # the grand total is shown
    hidden, units = hidden_cells(table.tolist(), 5), np.eye(table.size).reshape(*table.shape, -1)
    known = [np.ones(table.size), *(units[cell] for cell in np.ndindex(table.shape) if cell not in hidden)]
    secrets = [*np.eye(table.size)]
    for axis in (0, 1):
        totals = zip(units.sum(axis), suppressed(table.sum(axis).tolist(), 5), strict=True)
        known += [line for line, total in totals if total is not None]
        secrets += [*units.sum(axis), *(units.sum(axis) * sum(units[cell] for cell in hidden))]
    for secret in np.unique([each for each in secrets if 0 < each @ table.ravel() < 5], axis=0):
        low, high = (sign * linprog(sign * secret, A_eq=known, b_eq=known @ table.ravel()).fun for sign in (1, -1))
        assert round(high - low) >= 5


def test_knowing_the_rule_does_not_tell_a_small_count():
    alike = defaultdict(list)
    for first in (each for each in product(range(25), repeat=3) if sum(each) <= 24):
        a, b, c, d = cells = (*first, 24 - sum(first))
        hidden = hidden_cells([[a, b], [c, d]], 5)
        shown = (None if divmod(at, 2) in hidden else count for at, count in enumerate(cells))
        alike[*shown, *suppressed([a + b, c + d], 5), *suppressed([a + c, b + d], 5)].append(cells)
    certain = {min(values) for tables in alike.values() for values in zip(*tables, strict=True) if len({*values}) == 1}
    assert certain.isdisjoint({1, 2, 3, 4})
