"""Judge an analysis whose totals show each site's part, as those of a model with ``.site`` do.

Other sites' patients then hide nobody. So each site applies its own rules, and checks that no combination of all such
columns of the project selects only a few of its patients. The columns then move to the front of the ledger. Its pooled
columns are judged again behind them, since a pooled total minus two sites' known parts is the third site's.
"""

from bisect import bisect
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import count_patients
from fedjob_workloads._tables.pooled import refusals
from fedjob_workloads._tables.pooled.algebra import ROUNDING, owners_of, scaled, telling_rows, triangle_of
from fedjob_workloads._tables.pooled.counting import PooledCount
from fedjob_workloads._tables.pooled.depth import depths
from fedjob_workloads._tables.pooled.exchange import Counts, Dialogue, RuleError, Verdict, add_up
from fedjob_workloads._tables.pooled.isolation import IsolationSearch, TooLongError
from fedjob_workloads._tables.pooled.ledger import Column, Ledger, in_all_epochs, last_epoch, unique, until
from fedjob_workloads._tables.pooled.submission import CohortRows, ColumnSource, Figure, Submission, Terms, columns_of


class SiteTest:
    """Tests lists of some columns on this site's patients alone.

    With ``spared``, which flags some rows, only the combinations that are zero in all of these are tested.
    """

    def __init__(
        self, rows: ColumnSource, columns: Sequence[Column], min_cell: int, spared: Array | None = None
    ) -> None:
        columns = unique(columns)
        sample = telling_rows(rows, columns, min_cell)
        self._rows = rows
        self._position = {column: position for position, column in enumerate(columns)}
        matrix = scaled(rows.matrix(columns, sample))
        is_spared = np.zeros(len(sample), dtype=bool) if spared is None else spared[sample]
        self._spared = matrix[is_spared]
        self._matrix = matrix[~is_spared]
        self._owners = owners_of(rows, sample[~is_spared])
        self._min_cell = min_cell
        self._search = IsolationSearch(min_cell)

    def passes(self, columns: Sequence[Column]) -> bool:
        """Return whether each combination of the columns selects no patient, or enough."""
        matrix = self._combinations(columns)
        return self._rows.can_compute(columns) and (not matrix.size or self._search.is_safe(matrix, self._owners))

    def leave_out_isolated(self, columns: Sequence[Column]) -> None:
        """Go on without the patients whom some columns set apart already, as far as the search finds them."""
        with suppress(TooLongError):
            while (matrix := self._combinations(columns)).size and (
                found := self._search.isolated(matrix, self._owners)
            ):
                is_kept = ~np.isin(self._owners, found)
                self._matrix = self._matrix[is_kept]
                self._owners = self._owners[is_kept]

    def _combinations(self, columns: Sequence[Column]) -> Array:
        positions = [self._position[column] for column in unique(columns)]
        matrix = self._matrix[:, positions]
        spared = self._spared[:, positions]
        if not spared.size:
            return matrix
        _, singular_values, directions = np.linalg.svd(triangle_of(spared))
        return np.asarray(matrix @ directions[(singular_values > ROUNDING).sum() :].T)

    def can_extend(self, ledger: Ledger, columns: Sequence[Column]) -> bool:
        """Return whether further columns pass, and add no small group to those that exceptions have allowed."""
        if not self.passes([*ledger.by_site, *columns]):
            return False
        if not ledger.waived and not ledger.waived_by_site:
            return True
        earlier = [*ledger.by_site, *ledger.waived, *ledger.waived_by_site]
        matrix = self._matrix[:, [self._position[column] for column in (*earlier, *columns)]]
        return set(depths(matrix, self._owners, self._min_cell, first=len(earlier))) <= {0, self._min_cell}


def without_small_models(submission: Submission, rows: CohortRows, terms: Terms) -> Dialogue[Submission]:
    """Leave out the further models for which some site has too few patients, or none."""
    if terms.is_exception:
        return submission
    least = max(terms.min_cell, terms.min_rows)
    analysed = {fit.name: rows.column(fit.analysed) != 0 for fit in submission.further if fit.name}
    sites = yield from add_up({name: count_patients(flags, rows.patients) < least for name, flags in analysed.items()})
    return submission.without([name for name in analysed if sites[name]])


def judge_by_site(ledger: Ledger, submission: Submission, rows: CohortRows, terms: Terms) -> Dialogue[Verdict]:
    """Accept an analysis, or raise `RuleError`."""
    submission = _joined(
        [replace(fit, required=(*fit.required, _before_refresh(ledger, fit))) for fit in submission.fits]
    )
    flags = yield from add_up(_objections(ledger, submission, rows, terms))
    for position, fit in enumerate(submission.fits):
        if flags["objects", position]:
            if terms.is_exception:
                cause = refusals.LOCAL_RULES
            elif submission.is_pooled:  # the pooled count has named the term
                cause = refusals.by_site(fit.by_site_advice)
            else:
                figure = yield from _small(ledger, submission, position, rows, terms)
                cause = refusals.by_site(fit.by_site_advice, figure)
            raise RuleError(refusals.in_model(fit.name, cause))

    required = columns_of(submission.all_required)
    if_earlier_fail = refusals.PAUSED if terms.has_changed else None
    if flags["small group"]:  # only with an exception. The columns stay pooled, so that other analyses can use them.
        ledger = ledger.with_fields(waived_by_site=unique([*ledger.waived_by_site, *required]))
    else:
        optional = [figure for figure in submission.all_optional if flags.get(figure) == 0]
        by_site = unique([*ledger.by_site, *required, *columns_of(optional)])
        # An exception waives this refusal, so it must not take the place of a pause.
        if by_site != ledger.by_site and not (terms.is_exception and terms.has_changed):
            if_earlier_fail = refusals.by_site(submission.by_site_advice)
        ledger = ledger.with_fields(
            by_site=by_site,
            pooled=tuple(column for column in ledger.pooled if column not in by_site),
            waived=tuple(column for column in ledger.waived if column not in by_site),
        )
    return (
        yield from PooledCount(ledger, _remainder(submission, ledger, flags), rows, terms, if_earlier_fail).verdict()
    )


def _small(ledger: Ledger, submission: Submission, fit: int, rows: CohortRows, terms: Terms) -> Dialogue[Figure | None]:
    """Return a fit's first figure that fails at some site. That site flags all later ones, so they tell nothing."""
    before = columns_of(figure for each in submission.fits[:fit] for figure in each.required)
    figures = submission.fits[fit].required
    earlier = [*ledger.by_site, *ledger.waived, *ledger.waived_by_site]
    test = SiteTest(rows, [*earlier, *before, *columns_of(figures)], terms.min_cell)
    places = range(len(figures))
    first = bisect(places, False, key=lambda at: not test.can_extend(ledger, [*before, *columns_of(figures[: at + 1])]))
    sites = yield from add_up({at: at >= first for at in places})
    return next((figures[at] for at in places if sites[at]), None)


def _joined(fits: Sequence[Submission]) -> Submission:
    return replace(fits[0], further=tuple(fits[1:]))


def _remainder(submission: Submission, ledger: Ledger, flags: Counts) -> Submission:
    """Return the figures that the pooled rule may still clear, since their totals show no site's part."""
    fits = []
    withheld = list(submission.withheld)
    for position, fit in enumerate(submission.fits):
        passed = {*ledger.by_site, *columns_of(fit.required)}
        optional = tuple(each for each in fit.optional if not fit.omits_sites or passed.issuperset(each.columns))
        withheld += [figure.name for figure in fit.optional if figure not in optional]
        fitted = fit.fitted if flags["fitted", position] else ()
        fits.append(replace(fit, is_pooled=False, terms=(), fitted=fitted, optional=optional))
    return replace(_joined(fits), withheld=tuple(withheld))


def _before_refresh(ledger: Ledger, submission: Submission) -> Figure:
    """Return the same columns in earlier epochs. They go by site too, since only one site may have added patients."""
    columns = set(map(in_all_epochs, columns_of(submission.required)))
    own_epoch = last_epoch(submission.analysed)
    earlier = (old for old in ledger.pooled if in_all_epochs(old) in columns and until(old, own_epoch) == old)
    return Figure("the refresh", tuple(earlier))


def _objections(ledger: Ledger, submission: Submission, rows: CohortRows, terms: Terms) -> Counts:
    """Flag what fails at this site. A site that objects raises all later flags, so that they tell nothing more."""
    required = columns_of(submission.all_required)
    # At the front of the ledger, an optional figure could make a pooled column fail, and with it the analysis.
    optional = submission.all_optional if set(ledger.pooled) <= set(required) else []
    earlier = [*ledger.by_site, *ledger.waived, *ledger.waived_by_site]
    fitted = columns_of(figure for fit in submission.fits for figure in fit.fitted)
    test = SiteTest(rows, [*earlier, *required, *fitted, *columns_of(optional)], terms.min_cell)

    flags: Counts = {}
    columns: tuple[Column, ...] = ()
    objects = False
    has_small_group = False
    for position, fit in enumerate(submission.fits):
        columns = unique([*columns, *columns_of(fit.required)])
        has_small_group = has_small_group or not test.can_extend(ledger, columns)
        needs_cover = objects or not test.passes(columns_of(fit.fitted))
        needs_exception = has_small_group or (needs_cover and fit.omits_sites)
        objects = objects or (needs_exception and not terms.is_exception)
        objects |= not terms.local_ok(False, fit.name)
        flags["objects", position] = objects
        flags["fitted", position] = objects or needs_cover
    flags["small group"] = objects or has_small_group
    for figure in optional:
        extended = unique([*columns, *figure.columns])
        flags[figure] = flags["small group"] or (extended != columns and not test.can_extend(ledger, extended))
        if not flags[figure]:
            columns = extended
    return flags
