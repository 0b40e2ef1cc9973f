"""Lead from an analysis to the verdict that all sites of a project share.

An analysis takes one of two *routes*. On the pooled route (`counting`), the patients of all sites together decide. If
its totals would show a site's part, it goes by site (`by_site`). An *exception*, which a person at each site grants,
waives the limits on small groups for one analysis. Its columns still enter the ledger.
"""

from contextlib import suppress
from dataclasses import replace
from typing import Final

from fedjob_client.errors import RefusedError
from fedjob_workloads._tables.pooled import refusals
from fedjob_workloads._tables.pooled.by_site import SiteTest, judge_by_site, without_small_models
from fedjob_workloads._tables.pooled.counting import PooledCount
from fedjob_workloads._tables.pooled.exchange import Counts, Dialogue, RuleError, Verdict, add_up
from fedjob_workloads._tables.pooled.ledger import EVERYONE, Ledger, unique, until
from fedjob_workloads._tables.pooled.submission import Analysis, CohortRows, Figure, Submission, Terms, columns_of

MAX_COLUMNS: Final = 2000
"""The most columns of ledger and analysis together, with the fitted ones of any one model."""
_MAX_FITTED: Final = 5000
"""The most fitted columns of all models. With the others, their counts have to fit into one exchange."""

_COHORT: Final = Figure("the cohort, or its last refresh,", (EVERYONE,), "refresh it when the sites have more patients")


def judge(ledger: Ledger, analysis: Analysis, rows: CohortRows, terms: Terms) -> Dialogue[Verdict]:
    """Yield this site's counts for each exchange, take their totals, and return the verdict."""
    if 0 < ledger.min_cell < terms.min_cell:
        terms = replace(terms, has_changed=True)
    try:
        current = yield from _up_to_date(ledger.in_epoch(rows.epoch), analysis, rows, terms)
        submission = _submission(current, analysis)
        if len(submission.required) == 1:  # only the cohort
            current = current.with_fields(has_unlisted_sums=True)
        return (yield from _on_its_route(current, submission, rows, terms))
    except (RuleError, RefusedError) as error:
        return Verdict(ledger=ledger, refusal=str(error), is_paused=str(error) == refusals.PAUSED)


def _up_to_date(ledger: Ledger, analysis: Analysis, rows: CohortRows, terms: Terms) -> Dialogue[Ledger]:
    """Ask about the whole cohort if it is new or has changed, and about the columns that no model has needed yet."""
    sample = rows if analysis.earlier_rows is None else analysis.earlier_rows
    new_keys = [key for key in analysis.needed if key not in ledger.has_gaps]
    has_many_values = sample.has_many_values(known=ledger.is_two_valued)
    own_flags: Counts = {("many values", key): flag for key, flag in has_many_values.items()}
    own_flags |= {("gaps", key): sample.has_gaps(key) for key in new_keys}
    if terms.has_changed and ledger.by_site:
        own_flags["small group"] = not SiteTest(rows, ledger.by_site, terms.min_cell).passes(ledger.by_site)
    sites = yield from add_up(own_flags)

    if sites.get("small group"):
        if not terms.is_resumed:
            raise RuleError(refusals.PAUSED)
        waived = unique([*ledger.waived_by_site, *ledger.by_site])
        ledger = ledger.with_fields(by_site=(), pooled=ledger.columns, waived_by_site=waived)
    # If only one site has further values, that site still sees two groups in the others' totals.
    is_two_valued = {key: sites["many values", key] <= 1 for key in has_many_values}
    has_gaps = {key: sites["gaps", key] > 0 for key in new_keys}
    return ledger.with_fields(is_two_valued=ledger.is_two_valued | is_two_valued, has_gaps=ledger.has_gaps | has_gaps)


def _submission(ledger: Ledger, analysis: Analysis) -> Submission:
    submission = analysis.submission(ledger)
    columns = {*ledger.columns, *columns_of([*submission.all_required, *submission.all_optional])}
    fitted = [len(columns_of(fit.fitted)) for fit in submission.fits]
    spreads = sum(len(fit.spreads) for fit in submission.fits)
    if len(columns) + max(fitted) > MAX_COLUMNS or sum(fitted) > _MAX_FITTED or spreads > MAX_COLUMNS:
        raise RuleError(refusals.too_many_columns(MAX_COLUMNS))
    epoch = None if analysis.earlier_rows is None else analysis.earlier_rows.epoch
    cohort = _COHORT._replace(columns=(until(EVERYONE, epoch),))
    return replace(submission, required=(cohort, *submission.required))


def _on_its_route(ledger: Ledger, submission: Submission, rows: CohortRows, terms: Terms) -> Dialogue[Verdict]:
    if not submission.is_pooled:
        submission = yield from without_small_models(submission, rows, terms)
        return (yield from judge_by_site(ledger, submission, rows, terms))
    if_earlier_fail = refusals.PAUSED if terms.has_changed else None
    count = PooledCount(ledger, submission, rows, terms, if_earlier_fail)
    try:
        return (yield from count.verdict())
    except RuleError as error:
        if error.allows_retry_by_site:
            with suppress(RuleError):  # the first refusal names the term
                return (yield from judge_by_site(ledger, count.submission, rows, terms))
        raise
