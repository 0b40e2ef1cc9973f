"""At a site: the answers to queries, and what it keeps so that the next one costs less."""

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

_KEY: Final = "trees"


@contextmanager
def respondent(state: State, site: Site) -> Iterator["Respondent"]:
    """Take a site's work out of its cache. After an error it stays out, since it may be half done."""
    own = site.cache.pop(_KEY, None) or Respondent(state, site)
    own.turn_to(state, site)
    yield own
    site.cache[_KEY] = own


class Respondent:
    """Everything in it follows from the site's rows, the state and one query."""

    def __init__(self, state: State, site: Site) -> None:
        self._preparation, self._table, self._threads = preparation_of(state), site.table, site.threads
        self._model: Mapping[str, Any] = state.model
        self._forest = forest_of(state)
        self._labels = labels_of(site.table, self._preparation)
        self._weights = np.array(self._preparation.class_weights or [1.0] * len(self._preparation.classes))
        self._keys: dict[int, Array] = {}
        self._partition: Partition | None = None
        self._histogrammer: Histogrammer | None = None
        self._margins = np.empty((self._forest.outputs, len(self._labels)))
        self._summed: Forest | None = None
        """The forest whose margins these are."""
        self._pairs = np.empty((*self._margins.shape, 2), np.int64)
        self._gradients: Gradients | None = None

    def turn_to(self, state: State, site: Site) -> None:
        """Begin a call."""
        self._table, self._threads = site.table, site.threads
        if state.model is not self._model:
            self._model, self._forest = state.model, forest_of(state)

    def answer(self, query: Query, parameters: TreeParameters) -> Array:
        """Return the site's integers."""
        match question := questions.read(query, self._forest, parameters):
            case questions.Classes():
                return np.bincount(self._labels.astype(np.int64), minlength=question.classes)
            case questions.Magnitudes():
                self._sum_margins(question.base_margin)
                return count_magnitudes(self._margins[0] - self._labels)
            case questions.Labels():
                return sum_labels(self._labels, question.magnitude)
            case questions.Ranges():
                return self._count(question)
            case questions.Histograms():
                return self._histograms(question)

    def loss(self) -> tuple[int, int]:
        """Return the limbs of the loss of the state's trees, or zeros if it has none."""
        forest = self._forest
        if not forest.rounds:
            return 0, 0
        self._sum_margins(forest.base_margin)
        any_units = Units(int(forest.classes[0]), MAX_ROW_BITS, int(forest.magnitude[0]))
        return (self._gradients or self._rounded(any_units)).loss

    def _count(self, question: questions.Ranges) -> Array:
        counts, features, begin = [], self._preparation.inputs, 0
        for column, own in groupby(question.columns.tolist()):
            if column not in self._keys:
                self._keys[column] = sorted_keys(column_of(self._table, features[column]))
            end = begin + len([*own])
            counts.append(count_parts(self._keys[column], question.prefixes[begin:end], question.shift))
            begin = end
        return np.concatenate(counts)

    def _histograms(self, question: questions.Histograms) -> Array:
        units, bins = question.units, question.bins
        is_bound = not units.classes or units.magnitude == weights_magnitude(self._preparation)
        questions.require(is_bound, "its unit is not that of the classes' weights")
        self._keys.clear()
        if self._partition is None or self._histogrammer is None or not self._partition.bins.equals(bins):
            by_column = bins_of(self._table, self._preparation, bins, self._threads)
            self._partition = Partition(bins, by_column, self._forest.outputs)
            self._histogrammer = Histogrammer(bins, by_column)
        self._sum_margins(question.base_margin)
        gradients = self._rounded(units)
        self._partition.follow(question.splits, self._threads)
        nodes = [(gradients.pairs[place[0]], self._partition.rows_of(place)) for place in question.nodes]
        out = np.empty((len(nodes) * bins.cells + 1, 2), np.int64)
        self._histogrammer.fill(nodes, out[:-1].reshape(-1, bins.cells, 2), self._threads)
        out[-1] = len(self._labels), gradients.excess
        return out

    def _rounded(self, units: Units) -> Gradients:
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

    def _sum_margins(self, base_margin: Array) -> None:
        """Bring the margins to those of the state's trees. Every way adds the same leaves in the same order."""
        forest, before = self._forest, self._summed
        if forest is before:
            return
        forest = forest if forest.rounds else replace(forest, base_margin=base_margin)
        if before is None or not forest.extends(before):
            self._margins[:], self._gradients, done = forest.base_margin[:, None], None, 0
        else:
            done = before.rounds
            self._gradients = self._gradients if np.array_equal(forest.magnitude, before.magnitude) else None
        if done < forest.rounds:
            self._gradients = None
            partition = self._partition if done == forest.rounds - 1 else None
            if partition is None or not partition.add_last_round(forest, self._margins, self._threads):
                x = np.column_stack([column_of(self._table, feature) for feature in self._preparation.inputs])
                forest.margins(x, first_round=done, out=self._margins.T, threads=self._threads)
        self._summed = forest
