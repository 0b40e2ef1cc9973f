"""Build a report's table of the rows that each site has used, held out for the metrics, or left out.

The counts come from the survey, the summary that each site sends before round 1. A count is small if it is above 0 and
below `min_cell`. `suppressed` replaces it with ``None``, and another site's too, because the total would reveal it.
"""

from collections.abc import Sequence
from typing import Final

from fedjob_operator._report.document import Cell, Row
from fedjob_operator._report.suppression import is_small, min_cell, suppressed
from fedjob_protocol._tables.summary import Outcome, SurveyedSite

_NOTES_WITH_COUNTS: Final = (
    " rows without a label are left out",
    " images without a label are left out",
    " texts without a label are left out",
    " rows with missing values are left out",
    # The stored surveys of version 0.3.0 and earlier have these words.
    " pictures without a label are left out",
    " rows with gaps are left out",
)


def row_counts(sites: Sequence[SurveyedSite], evaluated: int | None = None) -> tuple[Row, ...]:
    """Return the lines of the table; ``evaluated`` is the number of rows behind the overall metrics."""
    if not sites:
        return ()
    summaries = [site.summary for site in sites]
    has_outcome = summaries[0].design.outcome is not Outcome.NONE
    use = "Used for training" if has_outcome else "Given to the analysis"
    lines = [_line(use, sites, [summary.rows for summary in summaries]), held_out_line(sites, evaluated)]
    if has_outcome:
        lines.append(_line("Left out: no outcome", sites, [summary.without_label for summary in summaries]))
    lines.append(_line("Left out: missing values", sites, [summary.incomplete for summary in summaries]))
    return tuple(lines)


def _line(name: str, sites: Sequence[SurveyedSite], counts: Sequence[int]) -> Row:
    min_count = min_cell(sites)
    total = sum(counts)
    shown_total = None if is_small(total, min_count) else total
    return _row(name, sites, suppressed(counts, min_count), shown_total)


def held_out_line(sites: Sequence[SurveyedSite], evaluated: int | None) -> Row:
    """Return the line of the held-out rows, which could reveal two other counts.

    They are a known share of a site's rows, so they are hidden wherever the training rows are. And their total minus
    the ``evaluated`` rows gives the rows of the sites that sent no metrics, so the total is hidden if those are few.
    """
    min_count = min_cell(sites)
    counts = [site.summary.held_out for site in sites]
    total = sum(counts)
    shown = suppressed(counts, min_count)
    if total > 0:
        hidden = sites_of_hidden_size(sites)
        harmless = [None if site.name in hidden else count for site, count in zip(sites, shown, strict=True)]
        if harmless != shown:  # the counts that are newly hidden must not follow from the total either
            shown = suppressed(harmless, min_count)
    not_evaluated = total - (evaluated or 0)
    is_total_hidden = is_small(total, min_count) or is_small(not_evaluated, min_count)
    return _row("Held out", sites, shown, None if is_total_hidden else total)


def _row(name: str, sites: Sequence[SurveyedSite], shown: Sequence[int | None], total: int | None) -> Row:
    """Return a line of counts. In place of a hidden ``total``, it has the sum of the counts that are shown."""
    cells = {site.name: Cell(count=count) for site, count in zip(sites, shown, strict=True)}
    overall = sum_of_shown(shown) if total is None else Cell(count=total)
    return Row(name=name, sites=cells, overall=overall)


def sum_of_shown(counts: Sequence[int | None], rows: int = 0) -> Cell:
    """Return the sum of the counts that are not hidden, with its percentage of ``rows`` if there are any."""
    total = sum(count for count in counts if count is not None)
    is_partial = None in counts
    if is_partial and total == 0:  # it would read as "none"
        return Cell()
    percent = round(100 * total / rows, 1) if rows else None
    return Cell(count=total, percent=percent, is_partial=is_partial)


def sites_of_hidden_size(sites: Sequence[SurveyedSite]) -> set[str]:
    """Return the names of the sites whose number of training rows the report hides."""
    shown = suppressed([site.summary.rows for site in sites], min_cell(sites))
    return {site.name for site, rows in zip(sites, shown, strict=True) if rows is None}


def without_row_counts(notes: Sequence[str]) -> tuple[str, ...]:
    """Drop the survey's notes that repeat a cell of the table, which may be hidden there."""
    return tuple(note for note in notes if not note.endswith(_NOTES_WITH_COUNTS))
