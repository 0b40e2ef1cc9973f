"""Judge a study at a site that has no others to count with: outside a project, or in a project of two sites.

These are the tests of `by_site`, with the site's own ledger. No flags are exchanged, so a refusal names its term. Three
things differ from a project's cohort:

- The whole table is no column, since a study sums only its complete rows.
- Two models differ by the patients with *gaps*, who lack a value that only one of them needs. Among twenty such
  patients, some group nearly always has a few, so the plain rule would refuse to add a covariate. These patients are
  therefore judged only in the models' rows as a whole, and among the models that have the same complete rows.
- The table changes between studies, and a policy may have waived the rule for some. So the earlier columns can fail by
  themselves. A study must then pass together with those that have passed on a table of this size, and with all others
  it must isolate no further patient.
"""

import logging
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import NamedTuple, Protocol

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client.data.dataset import Array
from fedjob_client.errors import RefusedError
from fedjob_workloads._tables.pooled import refusals
from fedjob_workloads._tables.pooled.by_site import SiteTest
from fedjob_workloads._tables.pooled.ledger import Column, unique
from fedjob_workloads._tables.pooled.submission import ColumnSource, Figure, columns_of
from fedjob_workloads._tables.strict.studies import PastStudy, StudyRecord

_log = logging.getLogger(__name__)


class OwnFit(NamedTuple):
    """One fit, as in a `Submission`. It has no optional figures, since the site has chosen what it withholds."""

    model: str
    required: tuple[Figure, ...]
    """The first has the flag of the analysed rows."""
    fitted: tuple[Figure, ...]
    complete: Column
    """The flag of the rows that have a value in each column of the model and of its subset."""


class OwnStudy(Protocol):
    """A study as its workload describes it."""

    record: StudyRecord
    rows: ColumnSource

    @property
    def fits(self) -> Sequence[OwnFit]:
        """The fits that have rows at this site. Raises `RefusedError` if they are too large to be listed."""

    def listed(self, records: Sequence[StudyRecord]) -> tuple[ColumnSource, list[Sequence[OwnFit]]]:
        """Return the rows with all that earlier studies read, and each one's fits, as far as they can be computed."""


class _Term(NamedTuple):
    model: str
    figure: Figure


class _Earlier(NamedTuple):
    fit: OwnFit
    study: PastStudy


class _Failure(NamedTuple):
    term: _Term
    study: PastStudy | None
    """The last earlier study that it takes."""


def judge_study(study: OwnStudy, limits: Disclosure) -> None:
    """Raise `RefusedError` if a study by itself sets a few patients apart."""
    if not _forbids_small_groups(limits):
        return
    min_cell = limits.min_cell
    for fit in study.fits:
        for figures in (fit.required, fit.fitted):
            terms = [_Term(fit.model, figure) for figure in figures]
            if failed := _first_failure(terms, SiteTest(study.rows, _columns(terms), min_cell).passes):
                raise RefusedError(refusals.small_at_site(failed.figure, fit.model, min_cell))
    is_plan = len({fit.model for fit in study.fits}) > 1
    if is_plan and not limits.allow_similar_rows and (failure := _combined(study.fits, (), study.rows, min_cell)):
        model, figure = failure.term
        raise RefusedError(refusals.combined_at_site(figure, model, min_cell, "the plan's other models"))


def is_judged_by_ledger(limits: Disclosure) -> bool:
    """Return whether a site forbids the small groups that a combination of studies gives."""
    return _forbids_small_groups(limits) and not limits.allow_similar_rows


def judge_with_earlier(study: OwnStudy, studies: Sequence[PastStudy], min_cell: int) -> None:
    """Raise `RefusedError` if a study sets a few patients apart together with earlier ones."""
    if not studies:
        return
    rows, listed = study.listed([past.record for past in studies])
    earlier = [_Earlier(fit, past) for past, fits in zip(studies, listed, strict=True) for fit in fits]
    if failure := _combined(study.fits, earlier, rows, min_cell):
        model, figure = failure.term
        if past := failure.study:  # it may be that of another server, so only the site learns its name
            cause = f"the study {past.job}, accepted at {past.at}, and perhaps those before it"
            _log.warning("%s sets a few patients apart together with %s", figure.name, cause)
        raise RefusedError(refusals.combined_at_site(figure, model, min_cell, "earlier studies"))


def _forbids_small_groups(limits: Disclosure) -> bool:
    return limits.min_cell > 1 and not limits.allow_small_groups


def _combined(fits: Sequence[OwnFit], earlier: Sequence[_Earlier], rows: ColumnSource, least: int) -> _Failure | None:
    """Return the first failure of some fits together with earlier ones."""
    if not fits:
        return None
    flags = {fit.complete: rows.column(fit.complete) != 0 for fit in (*fits, *(each.fit for each in earlier))}
    has_gaps = ~np.all([*flags.values()], axis=0) & np.any([*flags.values()], axis=0)

    def failure(chosen: Callable[[OwnFit], Sequence[Figure]], spared: Array | None = None) -> _Failure | None:
        terms = [_Term(fit.model, figure) for fit in fits for figure in chosen(fit)]
        before = [(columns_of(chosen(each.fit)), each.study) for each in earlier]
        return _failure(terms, before, rows, lambda columns: SiteTest(rows, columns, least, spared))

    def with_same_gaps(complete: Column, fit: OwnFit) -> Sequence[Figure]:
        return fit.required if np.array_equal(flags[fit.complete], flags[complete]) else ()

    def failures() -> Iterator[_Failure | None]:
        yield failure(lambda fit: fit.required, has_gaps)
        if has_gaps.any():
            yield failure(lambda fit: fit.required[:1])
            for complete in unique(fit.complete for fit in fits):
                yield failure(partial(with_same_gaps, complete))

    return next(filter(None, failures()), None)


def _failure(
    terms: Sequence[_Term],
    earlier: Sequence[tuple[Sequence[Column], PastStudy]],
    rows: ColumnSource,
    new_test: Callable[[Sequence[Column]], SiteTest],
) -> _Failure | None:
    old = _joined(columns for columns, _ in earlier)
    together = [*old, *_columns(terms)]
    if not terms or new_test(together).passes(together):
        return None
    test = new_test(together)  # each has its own allowance of work
    current = set(_joined(columns for columns, study in earlier if study.judged_rows == len(rows)))
    if current and not test.passes([column for column in old if column in current]):  # cells or limits have changed
        current.clear()
    further = new_test(together)
    further.leave_out_isolated(old)

    def passes(columns: Sequence[Column], before: Sequence[Column] = old) -> bool:
        is_repeated = set(columns) <= set(old)
        passes_now = test.passes([*(column for column in before if column in current), *columns])
        return passes_now and (is_repeated or further.passes([*before, *columns]))

    failed = _first_failure(terms, passes)
    if failed is None or not earlier:
        return None if failed is None else _Failure(failed, None)
    needed = _columns(terms[: terms.index(failed) + 1])

    def fails_with(last: int) -> bool:
        return not passes(needed, _joined(columns for columns, _ in earlier[: last + 1]))

    _, study = earlier[bisect_left(range(len(earlier) - 1), 1, key=fails_with)]
    return _Failure(failed, study)


def _joined(lists: Iterable[Sequence[Column]]) -> tuple[Column, ...]:
    return unique(column for columns in lists for column in columns)


def _columns(terms: Sequence[_Term]) -> tuple[Column, ...]:
    return columns_of(term.figure for term in terms)


def _first_failure(terms: Sequence[_Term], passes: Callable[[Sequence[Column]], bool]) -> _Term | None:
    """Return the first term that fails together with those before it."""
    if passes(_columns(terms)):
        return None
    return terms[bisect_left(range(len(terms) - 1), 1, key=lambda last: not passes(_columns(terms[: last + 1])))]
