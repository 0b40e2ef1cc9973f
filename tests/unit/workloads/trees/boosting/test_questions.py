"""A site refuses states and queries that its kernels could not take, or that exceed the approved job."""

from dataclasses import replace
from functools import cache
from typing import Any

import numpy as np
import pytest

from fedjob_protocol._steps.queries import checked_query
from fedjob_protocol.algorithms import AlgorithmError, DisclosureError, Query
from fedjob_workloads._trees.algorithm import Boosting
from fedjob_workloads._trees.boosting import walk
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.boosting.questions import Classes, Histograms, Labels, Magnitudes, Ranges
from tests.unit.workloads.trees.boosting.sites import Site, grow, last_state, mixed_table, state_of

TABLE = mixed_table(300, 2)
ALGORITHM = Boosting(depth=3, bins=8)
ROOT = [0, 1, 0, 1, 0]


@cache
def first_round() -> dict[str, Query]:
    """Return the last query of each kind."""
    found: dict[str, Query] = {}
    last_state(ALGORITHM, [Site(TABLE)], 1, before=lambda query: found.update({query.about: query}))
    return found


@cache
def forest() -> Forest:
    return grow(TABLE, 3, depth=3, bins=8)


def answer(query, start=None, algorithm=ALGORITHM, table=TABLE, **arrays):
    site: Any = Site(table)
    return algorithm.answer(
        state_of(table, start), checked_query(replace(query, arrays={**query.arrays, **arrays})), site
    )


@pytest.mark.parametrize(
    ("arrays", "fault"),
    [
        ({"kind": 5}, "kind is out of range"),
        ({"kind": [4]}, "kind is out of range"),
        ({"row_bits": 64}, "row_bits is out of range"),
        ({"magnitude": -20}, "unit is not that of the classes' weights"),
        ({"base_margin": [0, 0]}, "base_margin is malformed"),
        ({"nodes": [[0, 8]]}, "nodes is out of range"),
        ({"nodes": [[1, 1]]}, "nodes is out of range"),
        ({"nodes": [[0, 1], [0, 1]]}, "too many nodes"),
        ({"nodes": [[0, 1], [0, 2], [0, 3]]}, "wrong shape"),
        ({"nodes": [[0, 4]], "splits": [ROOT], "sets": []}, "a node has no parent"),
        ({"splits": [ROOT, [0, 2, 0, 1, 0], [0, 4, 0, 1, 0]]}, "splits is out of range"),
        ({"splits": [[0, 1, 5, 0, 0]]}, "splits is out of range"),
        ({"splits": [[0, 1, -1, 0, 0]]}, "splits is out of range"),
        ({"splits": [[0, 1, 0.5, 0, 0]]}, "splits is out of range"),
        ({"splits": [[0, 1, 0, 8, 0]]}, "a split has no edge"),
        ({"splits": [ROOT, ROOT], "sets": []}, "no tree"),
        ({"splits": [[0, 2, 0, 1, 0]], "sets": []}, "no tree"),
        ({"splits": [[0, 1, 4, 0, 0]], "sets": [1]}, "sets is malformed"),
        ({"edge_counts": [8, 0, 0, 0, 0], "edges": range(8)}, "edge_counts is out of range"),
        ({"edge_counts": [2, 0, 0, 0, 0], "edges": [1, 1]}, "edges are not in order"),
        ({"edge_counts": [1, 0, 0, 0, 0], "edges": [1e39]}, "edges are not in order"),
        ({"edge_counts": [0, 0, 0, 1, 0], "edges": [1]}, "edges are not in order"),
    ],
)
def test_a_histogram_needs_a_tree_within_the_job(arrays, fault):
    with pytest.raises(AlgorithmError, match=fault):
        answer(first_round()[Histograms.about], **arrays)


@pytest.mark.parametrize(
    ("shift", "columns", "prefixes", "fault"),
    [
        (3, [0], [0], "not those of numbers"),
        (28, [3], [0], "not those of numbers"),
        (28, [5], [0], "columns is out of range"),
        (28, [0], [1], "prefixes is out of range"),
        (28, [1, 0], [0, 0], "not in order"),
        (0, [0] * 17, range(17), "too many intervals"),
    ],
)
def test_counts_need_few_intervals_of_numbers(shift, columns, prefixes, fault):
    with pytest.raises(AlgorithmError, match=fault):
        answer(Ranges(shift, np.array(columns), np.array(prefixes)).query())


def test_a_query_needs_its_occasion_and_its_true_description():
    for query in (first_round()[Classes.about], first_round()[Ranges.about]):
        assert answer(query).any()
        with pytest.raises(AlgorithmError, match="refuses a query"):
            answer(query, forest())
        with pytest.raises(AlgorithmError, match="description is not ours"):
            answer(replace(query, about="the weather"))
    for query in (Labels(0).query(), Magnitudes(np.zeros(1)).query()):
        with pytest.raises(AlgorithmError, match="refuses a query"):
            answer(query)
    with pytest.raises(AlgorithmError, match="more bins than the job"):
        answer(first_round()[Histograms.about], forest(), Boosting(bins=4))


def test_a_site_needs_leaves_of_its_least_size():
    site: Any = Site(TABLE, min_cell=11)
    Boosting(min_leaf_rows=11).check_disclosure(state_of(TABLE), site)
    with pytest.raises(DisclosureError, match=r"set model.parameters.minLeafRows to 11"):
        Boosting().check_disclosure(state_of(TABLE), site)


@pytest.mark.parametrize(
    ("name", "change", "fault"),
    [
        ("values", lambda each: each[1:], "do not match its nodes"),
        ("values", lambda each: each * np.nan, "finite numbers"),
        ("values", lambda each: each[None], "finite numbers"),
        ("columns", lambda each: each - 1, "whole numbers from -1"),
        ("columns", lambda each: np.where(each < 0, each, 5), "do not match its inputs"),
        ("columns", lambda each: np.roll(each, 1), "do not form trees"),
        ("sets", lambda each: each[1:], "do not match its inputs"),
        ("edges", lambda each: each[::-1], "not in order"),
        ("base_margin", lambda each: np.tile(each, 3), "do not match its classes"),
        ("classes", lambda each: each[:0], "wrong length"),
    ],
)
def test_tensors_that_are_no_forest_are_refused(name, change, fault):
    tensors = forest().tensors()
    with pytest.raises(ValueError, match=fault):
        Forest.of(tensors | {name: change(tensors[name])})


@pytest.mark.parametrize("classes", [0, 3])
def test_the_kernel_and_numpy_give_the_same_margins_in_one_call_or_two(classes, monkeypatch):
    table = mixed_table(700, classes)
    earlier = grow(table, 2, bins=16)
    later = grow(table, 2, start=earlier, bins=16)
    x = np.vstack([table.x, *(np.full((1, 5), odd) for odd in (np.nan, np.inf, -np.inf, -1, 40, 1e30))])
    expected = later.margins(x).tobytes()
    assert later.margins(x, first_round=2, out=earlier.margins(x)).tobytes() == expected
    monkeypatch.setattr(walk, "MANY_ROWS", 0)
    assert later.margins(x, first_round=2, out=earlier.margins(x)).tobytes() == expected
