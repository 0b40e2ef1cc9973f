"""Answer the aggregator's queries for boosted trees at a site, and keep the work that the next query can reuse.

Most queries ask for the histograms of some nodes. That takes four things, each of which is renewed only when it is
outdated::

    the bin of each value                       once for a job
    the margins, each row's score so far        once for a round, by adding the last trees
    the gradients, rounded to integer units     once for a round
    the partition of the rows into nodes        one level further for each query

All of it follows from the site's rows, the state and one query. So a site that restarts gives the same answers.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from itertools import groupby
from typing import Any, Final

import numpy as np

from fedjob_protocol.algorithms import Query, Site, State
from fedjob_workloads._trees.boosting import questions
from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.edges import count_parts, sorted_keys
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.boosting.gradients import Gradients, count_magnitudes, gradients_of, sum_labels
from fedjob_workloads._trees.boosting.histograms import Histogrammer
from fedjob_workloads._trees.boosting.inputs import bins_of, column_of, labels_of
from fedjob_workloads._trees.boosting.partition import Partition
from fedjob_workloads._trees.boosting.start import forest_of, preparation_of
from fedjob_workloads._trees.boosting.units import MAX_ROW_BITS, Units, loss_factor, weights_magnitude
from fedjob_workloads._trees.parameters import TreeParameters

_CACHE_KEY: Final = "trees"


@contextmanager
def cached_respondent(state: State, site: Site) -> Iterator["Respondent"]:
    """Take a site's work out of its cache. After an error it stays out, since it may be half done."""
    cached = site.cache.pop(_CACHE_KEY, None) or Respondent(state, site)
    cached.begin_call(state, site)
    yield cached
    site.cache[_CACHE_KEY] = cached


class Respondent:
    """A site's rows in the forms that the queries need."""

    def __init__(self, state: State, site: Site) -> None:
        self._preparation = preparation_of(state)
        self._table = site.table
        self._threads = site.threads
        self._model: Mapping[str, Any] = state.model
        self._forest = forest_of(state)
        self._labels = labels_of(site.table, self._preparation)
        self._weights = np.array(self._preparation.class_weights or [1.0] * len(self._preparation.classes))
        self._sorted_keys: dict[int, Array] = {}
        """By column, its values as sorted integers. They are needed only until the bins have their edges."""
        self._partition: Partition | None = None
        self._histogrammer: Histogrammer | None = None
        self._margins = np.empty((self._forest.outputs, len(self._labels)))
        self._margins_forest: Forest | None = None
        """The forest whose trees have been added to the margins."""
        self._pairs = np.empty((*self._margins.shape, 2), np.int64)
        self._gradients: Gradients | None = None

    def begin_call(self, state: State, site: Site) -> None:
        """Adopt the state and the site of the current call."""
        self._table = site.table
        self._threads = site.threads
        is_new_model = state.model is not self._model
        if is_new_model:
            self._model = state.model
            self._forest = forest_of(state)

    def answer(self, query: Query, parameters: TreeParameters) -> Array:
        """Check a query, and return the site's integers for it."""
        match question := questions.read(query, self._forest, parameters):
            case questions.Classes():
                return np.bincount(self._labels.astype(np.int64), minlength=question.classes)
            case questions.Magnitudes():
                self._update_margins(question.base_margin)
                (predictions,) = self._margins  # a regression has one margin for each row
                return count_magnitudes(errors=predictions - self._labels)
            case questions.Labels():
                return sum_labels(self._labels, question.magnitude)
            case questions.Ranges():
                return self._count_ranges(question)
            case questions.Histograms():
                return self._histograms(question)

    def loss(self) -> tuple[int, int]:
        """Return the loss of the state's trees as a high and a low integer, or zeros if it has none."""
        forest = self._forest
        if not forest.rounds:
            return 0, 0
        self._update_margins(forest.base_margin)
        if self._gradients is not None:
            return self._gradients.loss
        # The loss is computed together with the gradients, but does not depend on their units.
        any_units = Units(forest.class_count, row_bits=MAX_ROW_BITS, magnitude=int(forest.magnitude[0]))
        return self._gradients_in(any_units).loss

    def _count_ranges(self, question: questions.Ranges) -> Array:
        features = self._preparation.inputs
        counts = []
        begin = 0
        for column, ranges in groupby(question.columns.tolist()):
            if column not in self._sorted_keys:
                self._sorted_keys[column] = sorted_keys(column_of(self._table, features[column]))
            end = begin + len(list(ranges))
            counts.append(count_parts(self._sorted_keys[column], question.prefixes[begin:end], question.shift))
            begin = end
        return np.concatenate(counts)

    def _histograms(self, question: questions.Histograms) -> Array:
        """Return a pair of sums for each node and bin, as ``(nodes * bins.cells + 1, 2)``.

        The last pair counts all rows, and those whose gradient is too large for the units.
        """
        units = question.units
        bins = question.bins
        has_right_unit = units.is_regression or units.magnitude == weights_magnitude(self._preparation)
        questions.require(has_right_unit, "its unit is not that of the classes' weights")
        self._sorted_keys.clear()
        if self._partition is None or self._histogrammer is None or not self._partition.bins.equals(bins):
            by_column = bins_of(self._table, self._preparation, bins, self._threads)
            self._partition = Partition(bins, by_column, self._forest.outputs)
            self._histogrammer = Histogrammer(bins, by_column)
        self._update_margins(question.base_margin)
        gradients = self._gradients_in(units)
        self._partition.follow(question.splits, self._threads)
        nodes = [(gradients.pairs[output], self._partition.rows_of((output, node))) for output, node in question.nodes]
        out = np.empty((len(nodes) * bins.cells + 1, 2), np.int64)
        self._histogrammer.fill(nodes, out[:-1].reshape(-1, bins.cells, 2), self._threads)
        out[-1] = len(self._labels), gradients.excess
        return out

    def _gradients_in(self, units: Units) -> Gradients:
        if self._gradients is None or self._gradients.units != units:
            factor = loss_factor(units.classes, int(self._forest.magnitude[0]))
            self._gradients = gradients_of(
                self._margins,
                self._labels,
                self._weights,
                units,
                to_loss=factor,
                out=self._pairs,
                threads=self._threads,
            )
        return self._gradients

    def _update_margins(self, base_margin: Array) -> None:
        """Bring the margins to those of the state's trees, by adding only the new trees if the earlier are the same.

        Leaves are added in the order of the trees either way, so the margins do not depend on what was cached.
        """
        forest = self._forest
        before = self._margins_forest
        if forest is before:
            return
        if not forest.rounds:
            # In round 1, the state has no base margin yet, so the query brings it.
            forest = replace(forest, base_margin=base_margin)
        if before is not None and forest.extends(before):
            added_rounds = before.rounds
            if not np.array_equal(forest.magnitude, before.magnitude):  # the cached loss has the old scale
                self._gradients = None
        else:
            added_rounds = 0
            self._margins[:] = forest.base_margin[:, None]
            self._gradients = None
        if added_rounds < forest.rounds:
            self._gradients = None
            self._add_trees(forest, added_rounds)
        self._margins_forest = forest

    def _add_trees(self, forest: Forest, first_round: int) -> None:
        """Add the trees from ``first_round`` on to the margins."""
        is_only_last = first_round == forest.rounds - 1
        if is_only_last and self._partition is not None:
            # The rows are still sorted by the nodes of these trees, which spares walking them from the roots.
            was_added = self._partition.add_last_round(forest, self._margins, self._threads)
            if was_added:
                return
        x = np.column_stack([column_of(self._table, feature) for feature in self._preparation.inputs])
        forest.margins(x, first_round=first_round, out=self._margins.T, threads=self._threads)
