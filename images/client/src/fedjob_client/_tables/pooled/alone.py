"""Judge an analysis in a project that has too few sites to count together.

Each site then applies its own rules, as to any job. Its researchers still need no approval, so it adds those rules of
projects that need no other site: the groups that a fit counts, and leverage.
"""

from fedjob_client._tables.pooled import refusals
from fedjob_client._tables.pooled.by_site import SiteTest
from fedjob_client._tables.pooled.ledger import Ledger
from fedjob_client._tables.pooled.leverage import LeverageTest
from fedjob_client._tables.pooled.submission import Analysis, CohortRows, Submission, columns_of
from fedjob_client.errors import RefusedError


def judge_alone(analysis: Analysis, rows: CohortRows, min_cell: int) -> None:
    """Raise `RefusedError` unless an analysis passes on this site's rows."""
    has_many_values = rows.has_many_values(known=())
    ledger = Ledger(is_two_valued={key: not has_many for key, has_many in has_many_values.items()})
    fits = analysis.submission(ledger).fits
    for fit in fits if min_cell > 1 else ():
        if refusal := _refusal(fit, rows, min_cell):
            raise RefusedError(refusals.in_model(fit.name, refusal))


def _refusal(fit: Submission, rows: CohortRows, min_cell: int) -> str | None:
    if fit.only_counts:
        test = SiteTest(rows, columns_of(fit.fitted), min_cell)
        for figure in fit.fitted:
            if not test.passes(figure.columns):
                return refusals.small_at_site(figure, min_cell)
    dominated = LeverageTest(fit.spreads, rows, min_cell).dominated({})
    return next((refusals.too_much_leverage(name) for name, is_dominated in dominated.items() if is_dominated), None)
