"""Apply the pooled rule to the columns of an analysis, in up to four exchanges of masked counts.

1. The depth of each new column, and the number of analysed patients, each only up to its limit.
2. Flags: is a total too small without this site's part? Do this site's own rules object?
3. The rough spread of each computed number. Flags, only if a column without depth is not explained yet: has this site
   a patient in some plain cell?
4. Flags: is an explanation false at this site? Does a term vary here? Does one patient dominate it?

The order protects patients. In a subset of one patient, the flags of 3 and 4 would list that patient's categories, so
they are asked only about columns that come before any failure.

The models of an analysis are judged in their order, each against the ledger and those before it. A further model with
too few patients is left out, and nothing more is asked about it. Any other failure refuses the whole analysis.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from fedjob_workloads._tables.pooled import refusals
from fedjob_workloads._tables.pooled.exchange import Counts, Dialogue, RuleError, Verdict, add_up
from fedjob_workloads._tables.pooled.fit_count import FitCount
from fedjob_workloads._tables.pooled.ledger import Column, Ledger, fingerprint, unique
from fedjob_workloads._tables.pooled.submission import CohortRows, Figure, Submission, Terms, columns_of
from fedjob_workloads._tables.pooled.trial import Trial


class _Demand(NamedTuple):
    """A figure without which the analysis is refused."""

    trial: Trial
    figure: Figure
    refusal: str
    is_waived: bool
    is_separable: bool = False


class PooledCount:
    """One site's part. With ``if_earlier_fail``, the ledger's pooled columns are judged again, with that refusal."""

    def __init__(
        self, ledger: Ledger, submission: Submission, rows: CohortRows, terms: Terms, if_earlier_fail: str | None
    ) -> None:
        self._ledger = ledger.with_fields(settled=()) if if_earlier_fail else ledger
        self.submission = submission
        """The analysis, without the models that have been left out so far."""
        self._rows = rows
        self._terms = terms
        self._if_earlier_fail = if_earlier_fail
        self._lacks_cover = False

        settled = set(self._ledger.settled)
        self._fits = [FitCount(fit, rows, terms, settled) for fit in submission.fits]
        # A figure that was withheld is not tried again, unless its columns have been accepted since.
        accepted = {*ledger.columns, *columns_of(submission.all_required)}
        self._optional = [
            figure
            for figure in submission.all_optional
            if fingerprint("withheld", figure.columns) not in settled
            or all(column in accepted or fingerprint(column) in settled for column in figure.columns)
        ]
        submitted = columns_of([*submission.all_required, *self._optional])
        new = [column for column in submitted if fingerprint(column) not in settled]
        if if_earlier_fail:
            self._main = Trial(ledger.by_site, [*ledger.pooled, *new], terms.min_cell)
        else:
            self._main = Trial(ledger.columns, new, terms.min_cell, ledger.waived)
        self._demands = list(self._listed_demands())

    def _listed_demands(self) -> Iterator[_Demand]:
        terms = self._terms
        if self._if_earlier_fail:
            earlier = tuple(column for column in self._ledger.pooled if column not in self._ledger.waived)
            is_waived = terms.is_resumed if self._if_earlier_fail == refusals.PAUSED else terms.is_exception
            yield _Demand(self._main, Figure("", earlier), self._if_earlier_fail, is_waived)
        for count in self._fits:
            fit = count.fit
            for trial, figures, separable in ((self._main, fit.required, ()), (count.trial, fit.fitted, fit.separable)):
                for figure in figures:
                    refusal = refusals.in_model(fit.name, refusals.small_group(figure, terms.min_cell))
                    if not set(figure.columns).isdisjoint(separable):
                        refusal += refusals.SEPARABLE
                    yield _Demand(trial, figure, refusal, terms.is_exception, bool(separable))

    def verdict(self) -> Dialogue[Verdict]:
        """Accept the analysis, or raise `RuleError`."""
        totals = yield from add_up(self._depths())
        yield from self._subtract_own(totals)
        is_filled = self._unexplained_cells()
        totals = yield from add_up(dict([*is_filled.items(), *self._covers().items()]))
        self._explain_by([cell for cell in is_filled if not totals[cell]])
        flags = yield from add_up(self._confirmations(totals))
        for trial in self._trials:
            trial.note_contradictions(flags)
        self._check_demands()
        for count in self._fits:
            count.check_variation(flags)
        return self._accepted()

    @property
    def _trials(self) -> list[Trial]:
        return [self._main, *(count.trial for count in self._fits)]

    def _depths(self) -> Counts:
        gives_cover = self._terms.gives_cover
        counts = self._main.own_depths(self._rows, gives_cover=gives_cover)
        for count in self._fits:
            counts |= count.depths(gives_cover=gives_cover)
        if counts:
            counts["no cover"] = not gives_cover
            counts["not computed"] = not self._rows.can_compute(self._all_columns)
            for count in self._fits if self.submission.further else ():
                counts[count, "not computed"] = not self._rows.can_compute(columns_of(count.fit.required))
        return counts

    @property
    def _all_columns(self) -> Sequence[Column]:
        return [*self._main.earlier, *(column for trial in self._trials for column in trial.candidates)]

    def _subtract_own(self, totals: Counts) -> Dialogue[None]:
        if totals.get("not computed"):
            names = (count.fit.name for count in self._fits if totals.get((count, "not computed")))
            raise RuleError(refusals.in_model(next(names, ""), refusals.NOT_COMPUTED))
        self._lacks_cover = bool(totals.get("no cover"))
        # Before any flag, since even a site's objection could describe these few.
        self._leave_out([count for count in self._fits if count.has_few_in_all(totals)])
        own_flags = self._main.shortfalls(totals)
        for count in self._fits:
            own_flags |= count.shortfalls(totals)
            if count.fit.is_pooled:
                own_flags["objects", count.fit.name] = not self._terms.local_ok(count.fit.is_pooled, count.fit.name)
        flags = yield from add_up(own_flags)
        self._leave_out([count for count in self._fits if count.has_few_without_a_site(flags)])
        for fit in self.submission.fits:
            if flags.get(("objects", fit.name)):
                raise RuleError(refusals.in_model(fit.name, refusals.LOCAL_RULES))
        for trial in self._trials:
            trial.note_shortfalls(flags)

    def _leave_out(self, with_few_patients: Sequence[FitCount]) -> None:
        """Go on without some models; raise `RuleError` if the main one is among them."""
        names = {count.fit.name for count in with_few_patients}
        main = self.submission.name
        if main in names:
            least = max(count.least_patients for count in self._fits if count.fit.name == main)
            raise RuleError(refusals.too_few_patients(least))
        self.submission = self.submission.without(names)
        self._fits = [count for count in self._fits if count.fit.name not in names]
        remaining = set(self.submission.all_optional)
        self._optional = [figure for figure in self._optional if figure in remaining]
        self._demands = list(self._listed_demands())

    def _open_figures(self, trial: Trial) -> list[Figure]:
        """Return the figures about which more may be asked.

        Those before a failure are still completed. Otherwise the term that a refusal names would tell none from few.
        """
        figures: list[Figure] = []
        for demand in self._demands:
            if demand.trial.has_failed(demand.figure) and not demand.is_waived:
                return figures
            if demand.trial is trial:
                figures.append(demand.figure)
        if trial is self._main:
            figures += [figure for figure in self._optional if not trial.has_failed(figure)]
        return figures

    def _covers(self) -> Counts:
        """Return the spreads, unless the analysis has failed already and they could describe a small group."""
        counts: Counts = {}
        if not any(demand.trial.has_failed(demand.figure) and not demand.is_waived for demand in self._demands):
            for count in self._fits:
                counts |= count.covers(gives_cover=self._terms.gives_cover)
        return counts

    def _unexplained_cells(self) -> dict[Column, int]:
        """Say for each plain cell that could explain a column by being empty whether it has a patient here."""
        unexplained = self._find_relations()
        if not unexplained:
            return {}
        known = self._ledger.empty
        cells = [cell for cell in self._rows.plain_cells(unexplained, self._all_columns) if cell not in known]
        return {cell: bool(self._rows.column(cell).any()) or not self._rows.can_compute([cell]) for cell in cells}

    def _explain_by(self, empty_cells: Sequence[Column]) -> None:
        known = self._ledger.empty
        empty = list(known)
        for cell in sorted(empty_cells, key=len):
            if not any(set(wider) <= set(cell) for wider in empty):
                empty.append(cell)
        if len(empty) > len(known):
            self._ledger = self._ledger.with_fields(empty=tuple(empty))
            self._find_relations()

    def _find_relations(self) -> list[Column]:
        """Explain the columns without depth on made-up rows, and return those for which that fails."""
        open_columns = {trial: trial.without_depth(self._open_figures(trial)) for trial in self._trials}
        if not any(open_columns.values()):
            return []
        made_up = self._rows.made_up(self._all_columns, self._ledger, self.submission.analysed)
        return [column for trial, columns in open_columns.items() for column in trial.explain(made_up, columns)]

    def _confirmations(self, covers: Counts) -> Counts:
        flags: Counts = {}
        for trial in self._trials:
            flags |= trial.contradictions(self._rows)
        if not self._unmet_demand():
            for count in self._fits:
                flags |= count.variation(covers)
        return flags

    def _unmet_demand(self) -> _Demand | None:
        binding = (demand for demand in self._demands if not demand.is_waived)
        return next((demand for demand in binding if not demand.trial.clears(*demand.figure.columns)), None)

    def _check_demands(self) -> None:
        if demand := self._unmet_demand():
            allows_retry_by_site = (
                self._lacks_cover or demand.is_separable or demand.trial.may_be_at_one_site(demand.figure)
            )
            note = refusals.NO_COVER if self._lacks_cover and demand.refusal != refusals.PAUSED else ""
            raise RuleError(demand.refusal + note, allows_retry_by_site=allows_retry_by_site)

    def _accepted(self) -> Verdict:
        submission = self.submission
        trial = self._main
        required = set(columns_of(submission.all_required))
        sent = submission.all_required
        withheld = []
        for figure in submission.all_optional:
            if figure in self._optional and trial.clears(*(set(figure.columns) - required)):
                sent.append(figure)
            else:
                withheld.append(figure)

        # An explained column is not stored. The columns that explain it are, even if their own figure is withheld.
        summed = {*self._ledger.pooled, *columns_of(sent)}
        needed = {other for column in summed for other in trial.relations.get(column, [column])}
        added = [column for column in trial.candidates if column in needed]
        pooled = unique([*trial.earlier[len(self._ledger.by_site) :], *added])
        still_waived = [column for column in self._ledger.waived if column in trial.earlier]
        waived = unique([*still_waived, *(column for column in added if not trial.clears(column))])

        failures = [fingerprint("withheld", figure.columns) for figure in withheld]
        settled = [*failures, *(fingerprint(column) for column in trial.relations if column in summed)]
        if submission.is_pooled and not self._terms.is_exception:
            settled += [count.fingerprint for count in self._fits]
        ledger = self._ledger.with_fields(pooled=pooled, waived=waived, min_cell=self._terms.min_cell)
        return Verdict(
            ledger=ledger.with_settled(settled),
            is_pooled=submission.is_pooled,
            withheld=(*submission.withheld, *(figure.name for figure in withheld)),
        )
