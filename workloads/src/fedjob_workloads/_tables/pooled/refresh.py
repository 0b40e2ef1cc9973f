"""Keep the patients whom a refresh has added out of each analysis that does not pass with them.

The same analysis before and after a refresh differs by the new patients, so these have to meet the rule by themselves.
If they are too few, the analysis may still run on the rows of an earlier epoch, as if that were its subset. The sites
judge both samples in the same exchanges, and take all rows if they can.
"""

from collections.abc import Iterable
from dataclasses import replace

from typing_extensions import override

from fedjob_client.errors import RefusedError
from fedjob_workloads._tables.pooled import refusals
from fedjob_workloads._tables.pooled.exchange import Dialogue, Verdict
from fedjob_workloads._tables.pooled.judge import judge
from fedjob_workloads._tables.pooled.ledger import Column, Ledger, in_all_epochs, last_epoch, unique, until
from fedjob_workloads._tables.pooled.submission import Analysis, CohortRows, Figure, Submission, Terms, columns_of


def epoch_to_fall_back_on(ledger: Ledger, analysis: Analysis, epoch: int) -> int | None:
    """Return the earlier epoch in which the project has summed most of an analysis's columns, or else the latest."""
    earlier = set(ledger.in_epoch(epoch).columns)
    epochs = {limit for limit in map(last_epoch, earlier) if limit is not None}
    if len(epochs) <= 1:
        return max(epochs, default=None)
    try:
        columns = columns_of(analysis.submission(_seen_from(ledger, min(epochs))).all_required)
    except RefusedError:  # it is refused on any rows
        return None
    return max(epochs, key=lambda each: (sum(until(column, each) in earlier for column in columns), each))


def judge_without_refresh(
    ledger: Ledger, analysis: "EarlierAnalysis", rows: CohortRows, terms: Terms
) -> Dialogue[Verdict]:
    """Judge an analysis of some of the ``rows``, as `judge` does."""
    current = ledger.in_epoch(rows.epoch)
    # A column may have two values in the earlier rows, and more in all.
    verdict = yield from judge(current.with_fields(is_two_valued={}, has_gaps={}), analysis, rows, terms)
    if verdict.refusal:
        is_about_counts = verdict.refusal.startswith("statistics.")
        return replace(verdict, ledger=ledger, refusal=verdict.refusal + refusals.WITH_REFRESH * is_about_counts)
    return replace(
        verdict,
        ledger=verdict.ledger.with_fields(is_two_valued=current.is_two_valued, has_gaps=current.has_gaps),
        last_epoch=analysis.epoch,
    )


class EarlierAnalysis(Analysis):
    """An analysis that was set up for the rows of an earlier epoch, with its columns as the whole cohort has them."""

    def __init__(self, analysis: Analysis, earlier_rows: CohortRows) -> None:
        self._analysis = analysis
        self.further_models = analysis.further_models
        self.needed = analysis.needed
        self.earlier_rows = earlier_rows
        self.epoch = earlier_rows.epoch

    @override
    def submission(self, ledger: Ledger) -> Submission:
        in_own_epoch = {_weight(column) for column in ledger.columns if last_epoch(column) == self.epoch}
        later = {_weight(column) for column in ledger.columns if until(column, self.epoch) != column} - in_own_epoch
        return self._restricted(self._analysis.submission(_seen_from(ledger, self.epoch)), later)

    def _restricted(self, fit: Submission, later: set[Column]) -> Submission:
        """Leave out the added rows. The ``later`` columns have passed with them, so only they can make one fail."""

        def columns(each: Iterable[Column]) -> tuple[Column, ...]:
            return tuple(until(column, self.epoch) for column in each)

        def figures(each: Iterable[Figure]) -> tuple[Figure, ...]:
            return tuple(figure._replace(columns=columns(figure.columns)) for figure in each)

        required = [
            figure if later.isdisjoint(map(_weight, figure.columns)) else figure._replace(advice=refusals.MIXED_EPOCHS)
            for figure in fit.required
        ]
        return replace(
            fit,
            further=tuple(self._restricted(other, later) for other in fit.further),
            analysed=until(fit.analysed, self.epoch),
            required=figures(required),
            optional=figures(fit.optional),
            fitted=figures(fit.fitted),
            separable=columns(fit.separable),
            terms=figures(fit.terms),
            spreads=tuple(spread._replace(cell=until(spread.cell, self.epoch)) for spread in fit.spreads),
            measured=figures([fit.measured])[0] if fit.measured else None,
        )


def _weight(column: Column) -> Column:
    """Return a column without the parts that only choose the complete rows of some epoch."""
    return tuple(part for part in in_all_epochs(column) if part.role != "known")


def _seen_from(ledger: Ledger, epoch: int) -> Ledger:
    """Return a ledger without epochs, by which a workload words its advice for the rows of one."""
    empty = [cell for cell in ledger.empty if last_epoch(until(cell, epoch)) == epoch]
    return ledger.with_fields(
        by_site=unique(map(in_all_epochs, ledger.by_site)),
        pooled=unique(map(in_all_epochs, ledger.pooled)),
        empty=unique(map(in_all_epochs, empty)),
    )
