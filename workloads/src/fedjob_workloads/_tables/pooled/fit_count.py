"""One site's counts about one fit of an analysis: its patients, its terms, and the columns under its weights.

Unlike the other columns, these are not compared with the ledger or with other fits. `counting` sends the counts of all
fits together.
"""

import math
from collections.abc import Collection
from typing import Final

import numpy as np

from fedjob_protocol._numerics.patients import count_patients
from fedjob_workloads._tables.pooled import refusals
from fedjob_workloads._tables.pooled.exchange import Counts, RuleError
from fedjob_workloads._tables.pooled.ledger import fingerprint
from fedjob_workloads._tables.pooled.leverage import LeverageTest
from fedjob_workloads._tables.pooled.submission import CohortRows, Submission, Terms, columns_of
from fedjob_workloads._tables.pooled.trial import Trial

MIN_SITES: Final = 3


class FitCount:
    """Asks nothing if an exception waives the answers, or if the fit is among the ledger's ``settled`` questions."""

    def __init__(self, fit: Submission, rows: CohortRows, terms: Terms, settled: Collection[str]) -> None:
        self.fit = fit
        self._rows = rows
        self._is_analysed = rows.column(fit.analysed) != 0
        self.least_patients = max(terms.min_cell, terms.min_rows, math.ceil(fit.parameters / terms.max_parameter_ratio))
        self._own_patients = min(count_patients(self._is_analysed, rows.patients), self.least_patients)
        self.fingerprint = fingerprint(  # without the figures' advice, which changes with the ledger
            fit.analysed,
            self.least_patients,
            [(figure.name, figure.columns) for figure in fit.fitted],
            [(figure.name, figure.columns) for figure in fit.terms],
            fit.measured,
            *([fit.spreads, fit.has_site_estimates] if fit.spreads else ()),
        )
        self._is_open = self.fingerprint not in settled and not terms.is_exception
        self._counts_patients = self._is_open and fit.is_pooled  # otherwise each site has applied its own limits
        self.trial = Trial((), columns_of(fit.fitted) if self._is_open else (), terms.min_cell, separable=fit.separable)
        self._leverage = LeverageTest(fit.spreads if self._is_open else (), rows, terms.min_cell)

    def depths(self, *, gives_cover: bool) -> Counts:
        """Return this site's depths and its number of patients."""
        counts = self.trial.own_depths(self._rows, gives_cover=gives_cover and self.fit.informs_fit)
        if self._counts_patients:
            counts[self, "patients"] = self._own_patients
        return counts

    def has_few_in_all(self, totals: Counts) -> bool:
        """Return whether the totals of `depths` already have too few patients."""
        return self._counts_patients and totals[self, "patients"] <= self.least_patients

    def shortfalls(self, totals: Counts) -> Counts:
        """Flag the totals that are too small without this site's part."""
        flags = self.trial.shortfalls(totals)
        if self._counts_patients:
            flags[self, "too few"] = totals[self, "patients"] - self._own_patients < self.least_patients
        return flags

    def has_few_without_a_site(self, flags: Counts) -> bool:
        """Return whether some site has flagged the number of patients in `shortfalls`."""
        return bool(flags.get((self, "too few")))

    def covers(self, *, gives_cover: bool) -> Counts:
        """Return the spread with which this site's patients hide an extreme one elsewhere."""
        if self.fit.has_site_estimates:
            return {}
        return self._leverage.covers(gives_cover=gives_cover and self.fit.informs_fit)

    def variation(self, covers: Counts) -> Counts:
        """Flag the terms that vary here or that one patient dominates, and an outcome that is not only 0 and 1."""
        fit = self.fit
        flags: Counts = {}
        if not self._is_open:
            return flags
        for column in columns_of(fit.terms):
            values = self._rows.column(column)[self._is_analysed]
            flags[self, column] = fit.informs_fit and bool((values != values[:1]).any())
        for name, is_dominated in self._leverage.dominated(covers).items():
            flags[self, "dominated", name] = is_dominated
        if fit.measured:
            flags[self, "measured"] = not np.isin(self._rows.matrix(fit.measured.columns), (0, 1)).all()
        return flags

    def check_variation(self, sites: Counts) -> None:
        """Raise `RuleError` if the totals of `variation` refuse the fit."""
        fit = self.fit
        if not self._is_open:
            return
        if fit.measured and not sites[self, "measured"]:
            raise RuleError(refusals.in_model(fit.name, refusals.not_measured(fit.measured)))
        for spread in fit.spreads:
            if sites[self, "dominated", spread.name]:
                raise RuleError(refusals.in_model(fit.name, refusals.too_much_leverage(spread.name)))
        for term in fit.terms:
            if any(0 < sites[self, column] < MIN_SITES for column in term.columns):
                raise RuleError(refusals.in_model(fit.name, refusals.too_few_sites(term)), allows_retry_by_site=True)
