"""Measure how each patient's value of one column enters the totals of an analysis.

The sites answer the recorded questions again, with one patient's value changed. If a total is *affine* in the column,
its change is that patient's *weight*: 1 in the sum over women if she is one, and her age in a sum of products with age.
Other totals, such as squares or those of a logistic fit's later steps, have weights that no observer knows, and are
left out. The column must have another value for each patient, and that value names the patient.
"""

from dataclasses import replace
from unittest import mock

import numpy as np
import pandas as pd

from fedjob_workloads._studies.site import table as study_table
from fedjob_workloads._tables.reading import frozen
from fedjob_workloads._tables.reading.reader import read_table

ROUNDING = 1e-10
"""The share of a sum's size, or of its change, that may be only rounding."""


def weights_of(analysis, column):
    """Return a row for each site and patient, and a column for each affine total."""
    if not analysis.preparation or column not in {feature.key for feature in analysis.preparation.features}:
        return pd.DataFrame()
    sites = [_Replay(analysis, site, column) for site in analysis.members]
    names = [
        (exchange.name, name, entry)
        for exchange in analysis.exchanges
        for name, total in exchange.totals.items()
        for entry in range(np.size(total))
    ]
    is_kept = np.all([site.is_straight for site in sites], axis=0) & np.any([site.moves for site in sites], axis=0)

    # Asking for each patient is the expensive part, so it is done only for the exchanges that have such totals.
    telling = {exchange for (exchange, _, _), flag in zip(names, is_kept, strict=True) if flag}
    is_asked = np.array([exchange in telling for exchange, _, _ in names])
    slopes = []
    for site in sites:
        slopes.append(site.slopes(telling, is_asked))
        is_kept &= np.abs(site.shift @ slopes[-1] - site.change) <= site.rounding  # a count may seem straight by chance
    patients = pd.MultiIndex.from_tuples((site.name, value) for site in sites for value in site.numbers)
    titles = [f"{analysis.formula}: {exchange}, {name}[{entry}]" for exchange, name, entry in names]
    return pd.DataFrame(np.vstack(slopes), patients, titles).loc[:, is_kept]


class _Replay:
    """One site's sums as a function of a column, probed with a random shift of all its values."""

    def __init__(self, analysis, site, column):
        self.name = site
        self._analysis = analysis
        self._column = column
        self.numbers = analysis.cohorts[site].table.columns[column].values  # noqa: PD011 - no data frame
        assert len(set(self.numbers)) == len(self.numbers)
        self.shift = np.random.default_rng(0).uniform(-1, 1, len(self.numbers))
        everything = {exchange.name for exchange in analysis.exchanges}
        below, above, self._sums = (self._answers(self.numbers + sign * self.shift, everything) for sign in (-1, 1, 0))
        self.change = above - self._sums
        self.rounding = ROUNDING * (1 + np.abs(self._sums) + np.abs(self.change))
        self.is_straight = np.abs(above + below - 2 * self._sums) <= self.rounding
        self.moves = np.abs(self.change) > 1e4 * self.rounding

    def slopes(self, exchanges, is_asked):
        slopes = np.zeros((len(self.numbers), len(is_asked)))
        for row, step in enumerate(np.eye(len(self.numbers))):
            slopes[row, is_asked] = self._answers(self.numbers + step, exchanges) - self._sums[is_asked]
        return np.where(np.abs(slopes) > 1e-3 * self.rounding, slopes, 0)

    def _answers(self, values, exchanges):
        member = self._analysis.members[self.name]
        self._reopen(member.table, values)
        sums = [np.zeros(0)]
        for exchange in self._analysis.exchanges:
            if exchange.name in exchanges:
                part = exchange.answer(member)
                sums += [np.array(part[name], dtype=float).ravel() for name in exchange.totals]
        return np.concatenate(sums)

    def _reopen(self, trainer, values):
        """Read the cohort or the file with other values, under the verdict that the true ones got."""
        analysis = self._analysis

        def changed(table):
            column = replace(table.columns[self._column], values=values)
            return replace(table, columns={**table.columns, self._column: column})

        if analysis.clearance:
            cohort = replace(analysis.cohorts[self.name], table=changed(analysis.cohorts[self.name].table))
            reading = mock.patch.object(frozen, "load_cohort", lambda _: cohort)  # noqa: PT008 - a mock is slow
        else:
            reading = mock.patch.object(study_table, "read_table", lambda *options: changed(read_table(*options)))
        guard = trainer._open(replace(trainer._job, clearance=analysis.clearance))
        guard.source.strict_rules = None
        with reading:
            guard.source.site.design = analysis.preparation.design
        trainer.answer_from(guard)
        trainer.preparation = None
        trainer.prepare(analysis.preparation)
