"""The trees of Boosting: their values, what they do not depend on, and unusual tables."""

import os
import subprocess
import sys
from dataclasses import replace

import numpy as np
import pytest

from fedjob_protocol._runtime.system import HAS_FORK_SERVER
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.config import ONE_THREAD
from fedjob_workloads._trees.algorithm import Boosting
from fedjob_workloads._trees.boosting import growth, running
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.boosting.questions import MAX_VALUES
from fedjob_workloads._trees.boosting.start import row_bits_for
from fedjob_workloads._trees.boosting.units import MAX_ROW_BITS, Units
from fedjob_workloads._trees.parameters import TRAINING_LOSS
from tests.unit.workloads.trees.boosting.reference import training_margins
from tests.unit.workloads.trees.boosting.sites import Site, Table, as_bytes, grow, last_state, mixed_table, states

TASKS = pytest.mark.parametrize("classes", [0, 2, 3])
SMALL = Boosting(depth=4, learning_rate=0.3, min_leaf_rows=5, bins=32)


@pytest.mark.costly
@pytest.mark.parametrize(("classes", "weights"), [(0, None), (2, (0.5, 7)), (3, (3, 0.1, 1))])
def test_the_trees_are_those_of_a_search_through_all_splits(classes, weights):
    table = replace(mixed_table(400, classes), weights=weights)
    settings = {"depth": 3, "learning_rate": 0.5, "min_leaf_rows": 15, "l2": 2.0, "bins": 12}
    forest = grow(table, 3, **settings)
    edges = np.split(forest.edges, forest.edge_counts.cumsum()[:-1])
    assert forest.margins(table.x) == pytest.approx(training_margins(table, edges, 3, Boosting(**settings)), abs=1e-6)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("classes", "objective"), [(0, "reg:squarederror"), (2, "binary:logistic"), (3, "multi:softprob")]
)
def test_the_trees_are_those_of_xgboost_if_each_value_has_a_bin(classes, objective):
    xgboost = pytest.importorskip("xgboost")
    table = mixed_table(3000, classes)
    table = replace(table, x=np.clip(np.round(table.x * [2, 2, 1, 1, 1]), [-4, 0, 0, 0, 0], [4, 8, 9, 9, 99]))
    table.x[:, 3] = np.nan_to_num(table.x[:, 3])  # unlike XGBoost, we also try gaps against all categories
    forest = grow(table, 4, depth=3, min_leaf_rows=1, learning_rate=0.3)
    base = np.tile(forest.base_margin, (len(table), 1))
    kinds = ["c" if column in table.levels else "q" for column in range(5)]
    rows = xgboost.DMatrix(
        table.x, table.outcome, base_margin=base, feature_types=kinds, enable_categorical=True, nthread=1
    )
    settings = {"objective": objective, "max_depth": 3, "eta": 0.3, "min_child_weight": 0, "max_cat_to_onehot": 1}
    theirs = xgboost.train(settings | {"nthread": 1} | ({"num_class": 3} if classes > 2 else {}), rows, 4)
    assert forest.margins(table.x) == pytest.approx(
        theirs.predict(rows, output_margin=True, strict_shape=True), abs=1e-5
    )
    gains = theirs.get_score(importance_type="total_gain")
    assert forest.importance().gain == pytest.approx([gains.get(f"f{column}", 0) for column in range(5)], rel=1e-4)


@pytest.mark.costly
@TASKS
def test_the_bits_depend_on_neither_sites_nor_order_nor_threads(classes, monkeypatch):
    table, random = mixed_table(1500, classes), np.random.default_rng(1)
    expected = as_bytes(last_state(SMALL, [Site(table)], 4))
    by_label = np.split(np.argsort(table.outcome), [0, 1, 8, 700, 1111])
    assert as_bytes(last_state(SMALL, [Site(table.take(rows)) for rows in by_label], 4)) == expected
    monkeypatch.setattr(running, "ROWS_PER_THREAD", 5)
    shuffled = [Site(table.take(rows), threads=3) for rows in np.split(random.permutation(1500), [601])]
    assert as_bytes(last_state(SMALL, shuffled, 4)) == expected


@pytest.mark.costly
@TASKS
@pytest.mark.parametrize("chance", [0.2, 1])
def test_a_site_may_lose_its_cache_before_any_query(classes, chance):
    table, random = mixed_table(600, classes), np.random.default_rng(2)
    sites = [Site(table.take(slice(first, None, 2))) for first in range(2)]

    def forget(_):
        for site in sites:
            if random.random() < chance:
                site.cache.clear()

    assert as_bytes(last_state(SMALL, sites, 5, before=forget)) == as_bytes(last_state(SMALL, [Site(table)], 5))


@pytest.mark.costly
@TASKS
def test_a_cache_of_other_trees_changes_nothing(classes):
    table = mixed_table(600, classes)
    used, earlier = Site(table), grow(table, 2, depth=2, bins=8)
    for start in (None, earlier, grow(table, 4, depth=2, bins=8), earlier, None):
        expected = as_bytes(last_state(SMALL, [Site(table)], 2, start=start))
        assert as_bytes(last_state(SMALL, [used], 2, start=start)) == expected


def test_trees_whose_thresholds_are_no_edges_are_continued_from_their_own_margins():
    table = mixed_table(600, 0)
    used = Site(table)
    forest = Forest.of(last_state(SMALL, [used], 1).model)
    moved = replace(forest, thresholds=forest.thresholds + np.float32(0.03))
    assert as_bytes(last_state(SMALL, [used], 1, start=moved)) == as_bytes(
        last_state(SMALL, [Site(table)], 1, start=moved)
    )


@TASKS
def test_a_level_that_takes_several_queries_gives_the_same_trees(classes, monkeypatch):
    sites, whole, divided = [Site(mixed_table(800, classes))], list[object](), list[object]()
    algorithm = Boosting(depth=10, min_leaf_rows=8, bins=16)
    expected = as_bytes(last_state(algorithm, sites, 2, before=whole.append))
    monkeypatch.setattr(growth, "MAX_ASKED", 2)
    assert as_bytes(last_state(algorithm, sites, 2, before=divided.append)) == expected
    assert len(divided) > len(whole)


def test_trees_that_need_too_many_queries_are_refused(monkeypatch):
    monkeypatch.setattr(growth, "MAX_ASKED", 1)
    with pytest.raises(AlgorithmError, match=r"3 trees of depth 10 .* lower model.parameters.depth or bins"):
        grow(mixed_table(100, 3), 1, depth=10)


@TASKS
def test_leaves_have_their_least_size_and_the_stored_rows(classes):
    table = mixed_table(500, classes)
    forest = grow(table, 1, min_leaf_rows=37)
    numbered = replace(forest, values=np.arange(len(forest.values), dtype=float), base_margin=0 * forest.base_margin)
    rows = np.bincount(numbered.margins(table.x).astype(int).ravel(), minlength=len(forest.values))
    assert rows.tolist() == (forest.rows * (forest.columns < 0)).tolist()
    assert 37 <= forest.rows.min() < 74


@TASKS
def test_the_state_notes_the_loss_before_the_last_tree(classes):
    table = mixed_table(300, classes)
    rounds = states(SMALL, [Site(table)])
    first, second = next(rounds), next(rounds)
    forest = Forest.of(first.model)
    predicted = forest.predictions(forest.margins(table.x))
    losses = -np.log(predicted[range(300), table.outcome.astype(int)]) if classes else (predicted - table.outcome) ** 2
    assert not first.notes
    assert float(second.notes[TRAINING_LOSS]) == pytest.approx(losses.mean(), rel=1e-7)


@pytest.mark.parametrize(("factor", "offset"), [(1e-9, 0), (1e12, 0), (1, 1e9), (1e-200, 0), (1e36, -1e38)])
def test_the_unit_of_a_label_makes_no_difference(factor, offset):
    table = mixed_table(400, 0)
    scaled = grow(replace(table, outcome=table.outcome * factor + offset), 3, depth=3)
    assert (scaled.margins(table.x) - offset) / factor == pytest.approx(
        grow(table, 3, depth=3).margins(table.x), abs=1e-5
    )


@pytest.mark.parametrize("label", [0.0, 0.1, -7e20])
def test_a_constant_label_gives_trees_without_a_split(label):
    table = replace(mixed_table(50, 0), outcome=np.full(50, label))
    forest = grow(table, 2, l2=0)
    assert (forest.sizes.tolist(), {*forest.margins(table.x).ravel()}) == ([1, 1], {label})


@pytest.mark.costly
def test_a_warm_start_takes_more_rows_and_larger_errors():
    earlier, table = grow(mixed_table(60, 0), 1), mixed_table(2000, 0, seed=1)
    table = replace(table, outcome=table.outcome + 1e15)
    forest = grow(table, 1, start=earlier, learning_rate=1, l2=0)
    assert forest.extends(earlier)
    assert forest.margins(table.x).mean() == pytest.approx(1e15, rel=1e-12)


def test_a_warm_start_needs_the_same_inputs_and_enough_bins():
    table = mixed_table(600, 2)
    earlier = grow(table, 1, bins=20)
    with pytest.raises(AlgorithmError, match=r"have 20 bins, the job 8; raise model.parameters.bins"):
        grow(table, 1, start=earlier, bins=8)
    with pytest.raises(AlgorithmError, match="other inputs or classes than the table"):
        grow(replace(table, levels={3: 6, 4: 40}), 1, start=earlier)


@pytest.mark.costly
@pytest.mark.parametrize("levels", [2, 32, 33, 255, 256, 1500])
def test_one_split_separates_any_set_of_categories(levels):
    codes = np.append(np.tile(np.arange(levels), 3), [np.nan] * 3)
    labels = np.append(np.tile(np.random.default_rng(0).permutation(levels) % 2, 3), [1] * 3).astype(float)
    forest = grow(
        Table(codes[:, None], labels, levels={0: levels}), 2, depth=1, min_leaf_rows=1, learning_rate=0.5, l2=0
    )
    assert forest.margins(codes[:, None])[:, 0] == pytest.approx(0.75 * labels + 0.25 * labels.mean())


def test_gaps_alone_can_decide_and_unseen_ones_follow_the_majority():
    labels = (np.arange(100) < 30).astype(float)
    settings = {"depth": 1, "learning_rate": 1, "l2": 0}
    only_gaps = grow(Table(np.column_stack([np.full(100, np.nan), np.where(labels, np.nan, 5)]), labels), 1, **settings)
    assert only_gaps.margins(np.array([[0, np.nan], [0, -3e38], [0, 5], [0, 3e38]]))[:, 0] == pytest.approx(
        [1, 0, 0, 0]
    )
    for column in (labels, 1 - labels):
        for levels in ({}, {0: 3}):
            forest = grow(Table(column[:, None], labels, levels=levels), 1, **settings)
            assert forest.margins(np.array([[np.nan], [2 if levels else np.nan]]))[:, 0] == pytest.approx([0, 0])


@pytest.mark.parametrize("classes", [2, 4])
def test_separated_and_absent_classes_stay_finite_without_a_penalty(classes):
    x = np.arange(40.0)[:, None]
    forest = grow(Table(x, (x[:, 0] > 25).astype(float), classes), 40, learning_rate=1, l2=0, min_leaf_rows=1)
    assert forest.predictions(forest.margins(x))[:, 1] == pytest.approx(1.0 * (x[:, 0] > 25), abs=1e-3)


@pytest.mark.parametrize(
    ("x", "label", "message"),
    [
        (1e39, 0, "column '0' has a number that is too large"),
        (-np.inf, 0, "column '0' has a number that is too large"),
        (0, -1e39, "the label has a number that is too large"),
        (0, np.nan, "a training row has no label"),
        (0, 0, "2 training rows, and a leaf needs 10; lower model.parameters.minLeafRows"),
    ],
)
def test_unusable_rows_are_refused(x, label, message):
    with pytest.raises(AlgorithmError, match=message):
        grow(Table(np.array([[1.0], [x]]), np.array([1.0, label])), 1)


def test_rows_that_change_within_a_round_are_noticed():
    table = mixed_table(300, 2)
    site = Site(table)

    def restart_with_other_rows(query):
        if len(query.arrays.get("splits", ())):
            site.table, site.cache = table.take(slice(200)), {}

    with pytest.raises(AlgorithmError, match="rows have changed"):
        last_state(SMALL, [site], 1, before=restart_with_other_rows)


@pytest.mark.parametrize(("classes", "curvature"), [(0, 1), (2, 2), (3, 4)])
def test_the_units_hold_the_largest_sums_of_any_number_of_rows(classes, curvature):
    for bits in range(1, MAX_ROW_BITS + 1):
        rows = 2**bits - 1
        units = Units(classes, row_bits_for(rows), 3)
        assert rows * int(8 / units.gradient) < 2**63
        assert rows * ((int(curvature / units.curvature) << units.row_bits) + 1) < 2**63
    with pytest.raises(AlgorithmError, match="67,108,864 training rows"):
        row_bits_for(2**MAX_ROW_BITS)


@pytest.mark.slow
def test_a_wide_table_grows_to_depth_10_in_answers_of_a_limited_size():
    random, sizes = np.random.default_rng(0), list[int]()
    x = random.normal(size=(1500, 701))
    sites, algorithm = [Site(Table(x, x[:, 700] + random.normal(size=1500)))], Boosting(depth=10, learning_rate=1)
    forest = Forest.of(last_state(algorithm, sites, 1, before=lambda query: sizes.append(np.prod(query.shape))).model)
    assert MAX_VALUES / 2 < max(sizes) <= MAX_VALUES
    assert forest.columns[0] == 700
    assert len(np.unique(forest.margins(x))) == (forest.columns < 0).sum() > 50


@pytest.mark.slow
@pytest.mark.skipif(not HAS_FORK_SERVER, reason="nothing forks here")
def test_numba_starts_without_a_thread_so_that_programs_can_be_forked():
    program = "import os, fedjob_workloads._trees.boosting.preloaded; print(len(os.listdir('/proc/self/task')))"
    done = subprocess.run([sys.executable, "-c", program], env=os.environ | ONE_THREAD, capture_output=True, check=True)
    assert int(done.stdout) == 1
