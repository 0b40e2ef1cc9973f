"""Build Table 1 of a report: for each column of the files, its counts or its mean at each site and overall.

The figures come from the survey. Counts below ``min_count`` are hidden, also a count of 0 for a value, and the mean of
equal values. Totals are true, so further cells are hidden as a cover. A site may also have withheld a count; the totals
of that column are then *partial*, and add only the cells that are shown.

A *level* is one value of a column with categories, or with yes and no. A site's summary ``has_rare`` or
``hides_values`` if it withholds figures of few rows, and ``counted`` is the number of values in its mean.
A `BySite` has the summaries of one column by the name of the site.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence

from fedjob_operator._report.document import Cell, Row, Variable
from fedjob_operator._report.numerals import decimals_for_spread
from fedjob_operator._report.performance import HiddenClasses
from fedjob_operator._report.suppression import (
    hidden_cells,
    is_constant,
    min_cell,
    suppressed,
    telling_zeros,
    with_cover,
)
from fedjob_protocol._tables.keys import in_order
from fedjob_protocol._tables.preparation import OTHER
from fedjob_protocol._tables.summary import NO, YES, ColumnSummary, Outcome, SiteSummary, SurveyedSite
from fedjob_workloads._tables.paper.columns import has_levels, is_categorical, name_of, spelling
from fedjob_workloads._tables.paper.row_counts import sites_of_hidden_size, sum_of_shown
from fedjob_workloads._tables.survey.columns import BySite, by_column, is_left_out, level_rows, spread
from fedjob_workloads._tables.survey.level_counts import rows_by_level
from fedjob_workloads._tables.survey.totals import ALL_SITES


def table_one(sites: Sequence[SurveyedSite], *, is_evaluated: bool = False) -> tuple[Variable, ...]:
    """Describe the training rows: the columns in the order of the first site, then the outcome.

    Args:
        sites: The sites of a survey without errors.
        is_evaluated: The model was evaluated on these training rows, so its metrics reveal the total of each class.
    """
    if not sites:
        return ()
    first = sites[0].summary
    by_key = by_column(sites)
    columns = [by_key[summary.key] for summary in first.columns if not is_left_out(by_key[summary.key])]
    survival_times = {site.name: site.summary.time for site in sites if site.summary.time}
    if survival_times:
        columns.append(survival_times)

    sizes = {site.name: site.summary.rows for site in sites}
    min_count = min_cell(sites)
    hidden_sites = sites_of_hidden_size(sites)
    variables = [_variable(column, sizes, min_count, hidden_sites) for column in columns]
    if first.design.outcome is not Outcome.NONE:
        variables.append(_outcome(sites, is_evaluated=is_evaluated))
    return tuple(variables)


def _outcome(sites: Sequence[SurveyedSite], *, is_evaluated: bool) -> Variable:
    """Describe the outcome, the last variable of `table_one`."""
    sizes = {site.name: site.summary.rows for site in sites}
    column = {site.name: site.summary.outcome for site in sites}
    hidden_sites = sites_of_hidden_size(sites)
    if is_evaluated:
        hidden_sites |= with_cover(_rare_outcomes(sites), sizes)
    outcome = _variable(column, sizes, min_cell(sites), hidden_sites)
    # Rows without an outcome are left out, so everyone knows that none is missing.
    missing = Row(name="missing", sites=dict.fromkeys(sizes, Cell(count=0)), overall=Cell(count=0))
    return outcome.model_copy(update={"missing": missing})


def hidden_classes(sites: Sequence[SurveyedSite]) -> HiddenClasses:
    """Return the sizes of classes that Table 1 hides."""
    if not sites:
        return HiddenClasses()
    outcome = _outcome(sites, is_evaluated=True)
    design = sites[0].summary.design
    are_plain_texts = design.data_set and design.outcome is Outcome.NONE
    return HiddenClasses(
        in_total=any(row.overall.count is None for row in outcome.levels),
        at_sites=set() if are_plain_texts else outcome.hidden_sites,
        rare_at=_rare_outcomes(sites),
    )


def _rare_outcomes(sites: Sequence[SurveyedSite]) -> set[str]:
    """Return the names of the sites at which few or no training rows have some class."""
    min_count = min_cell(sites)
    column = {site.name: site.summary.outcome for site in sites}
    classes = len(level_rows(column.values())) if has_levels(column) else 0
    return {site for site, own in column.items() if _has_small_level(own, min_count) or 0 < len(own.levels) < classes}


def _has_small_level(summary: ColumnSummary, min_count: int) -> bool:
    has_withheld_one = summary.has_rare or summary.hides_values
    return has_withheld_one or any(level.rows < min_count for level in summary.levels)


def _variable(column: BySite, sizes: Mapping[str, int], min_count: int, hidden_sites: Collection[str]) -> Variable:
    """Describe one column; ``sizes`` are the training rows by site."""
    if not has_levels(column):
        presence = {site: [sizes[site] - summary.missing, summary.missing] for site, summary in column.items()}
        _, missing = _rows_with_true_totals(["present", "missing"], presence, min_count, levels=0)
        return Variable(name=name_of(column), numbers=_means(column, min_count, hidden_sites), missing=missing)

    keys = _listed_levels(column, min_count)
    names = [spelling(column, key) for key in keys] + ["missing"]
    exact_counts = _exact_counts(column, keys, sizes)
    if exact_counts is not None:
        *levels, missing = _rows_with_true_totals(names, exact_counts, min_count, levels=len(keys))
    else:
        shown: dict[str, Sequence[int | None]] = {}
        for site, summary in column.items():
            if site in hidden_sites:
                shown[site] = [None] * len(names)
            else:
                counts = _sent_counts(summary, keys, sizes[site])
                shown[site] = suppressed(counts, min_count, telling_zeros(counts[:-1], min_count))
        *levels, missing = _rows_with_partial_totals(names, shown, sizes)
    if len(levels) == 1 and min_count > 1:  # its name would be the value of every row
        levels = [Row(name=OTHER, sites=dict.fromkeys(column, Cell()), overall=Cell())]
    return Variable(name=name_of(column), levels=tuple(levels), missing=missing)


def _listed_levels(column: BySite, min_count: int) -> tuple[str, ...]:
    """Return the keys of the values that get a line. Even the name of a rare one could identify a patient."""
    if not is_categorical(column):
        return NO, YES
    totals = level_rows(column.values())
    frequent = in_order(key for key, rows in totals.items() if rows >= min_count)
    has_unnamed = any(summary.has_unknown for summary in column.values())
    if has_unnamed or len(frequent) < len(totals):
        return (*frequent, OTHER)
    return frequent


def _exact_counts(column: BySite, keys: Sequence[str], sizes: Mapping[str, int]) -> dict[str, list[int]] | None:
    """Return each site's rows by value, then its missing values; ``None`` if any count is unknown."""
    if ALL_SITES in column:  # in a secure sum, each count may lack the rows of some site
        return None
    counts = {}
    for site, summary in column.items():
        rows = rows_by_level(summary, keys, sizes[site])
        if rows is None:
            return None
        counts[site] = [*rows, summary.missing]
    return counts


def _sent_counts(summary: ColumnSummary, keys: Sequence[str], size: int) -> list[int | None]:
    """Return one site's rows by value, then its missing values; ``None`` for a count that it may have withheld."""
    sent = {level.key: level.rows for level in summary.levels if level.key in keys}
    has_withheld = summary.has_rare or summary.hides_values
    covers_all_rows = sum(sent.values()) + summary.missing == size
    if covers_all_rows and not has_withheld:
        return [*(sent.get(key, 0) for key in keys), summary.missing]
    counts = [sent.get(key) for key in keys]
    # If all lines were shown, the site's size less their sum would be the withheld rows.
    has_hidden_line = None in counts
    counts.append(summary.missing if has_hidden_line else None)
    return counts


def _rows_with_true_totals(
    names: Sequence[str], counts: Mapping[str, Sequence[int]], min_count: int, levels: int
) -> Iterator[Row]:
    """Yield a line for each name, of which the first ``levels`` are values.

    ``counts`` has one count for each name by site, which add up to the site's rows.
    """
    table = list(counts.values())
    sizes = [sum(site_counts) for site_counts in table]
    sums = [sum(line) for line in zip(*table, strict=True)]
    totals = suppressed(sums, min_count, telling_zeros(sums[:levels], min_count))
    zeros = {(index, line) for index, own in enumerate(table) for line in telling_zeros(own[:levels], min_count)}
    hidden = hidden_cells(table, min_count, zeros)
    for line, (name, total) in enumerate(zip(names, totals, strict=True)):
        cells = {}
        for index, site in enumerate(counts):
            is_hidden = (index, line) in hidden and total != 0  # a total of 0 tells each cell anyway
            cells[site] = Cell() if is_hidden else _count_cell(table[index][line], sizes[index])
        yield Row(name=name, sites=cells, overall=_count_cell(total, sum(sizes)))


def _rows_with_partial_totals(
    names: Sequence[str], shown: Mapping[str, Sequence[int | None]], sizes: Mapping[str, int]
) -> Iterator[Row]:
    """Yield a line for each name, whose total and percentage cover only the sites whose count is shown."""
    for line, name in enumerate(names):
        counts = {site: site_counts[line] for site, site_counts in shown.items()}
        cells = {site: _count_cell(count, sizes[site]) for site, count in counts.items()}
        covered_rows = sum(sizes[site] for site, count in counts.items() if count is not None)
        yield Row(name=name, sites=cells, overall=sum_of_shown(list(counts.values()), covered_rows))


def _count_cell(count: int | None, rows: int) -> Cell:
    if count is None or not rows:
        return Cell(count=count)
    return Cell(count=count, percent=round(100 * count / rows, 1))


def _means(column: BySite, min_count: int, hidden_sites: Collection[str]) -> Row:
    """Return the line of means and standard deviations.

    A site is *sensitive* if its mean would describe only a few rows, or be the value of each. The overall mean and
    those of all other sites would reveal it, so one more site is hidden. Without such a cover, the overall mean leaves
    the sensitive sites out, unless they have enough rows together.
    """
    sent = {site: summary for site, summary in column.items() if summary.counted and not summary.hides_values}
    sensitive = set()
    possible_covers = {}
    for site, summary in sent.items():
        if summary.counted < min_count or _has_small_level(summary, min_count) or _tells_each([summary], min_count):
            sensitive.add(site)
        else:
            possible_covers[site] = summary.counted

    hidden = {*hidden_sites, *sensitive}
    has_cover = any(site in possible_covers for site in hidden_sites)
    if not has_cover:
        hidden |= with_cover(sensitive, possible_covers)

    rows_of_tiny_sites = sum(summary.counted for summary in sent.values() if summary.counted < min_count)
    if possible_covers or (rows_of_tiny_sites >= min_count and not _tells_each(sent.values(), min_count)):
        included = sent
    else:
        included = {site: summary for site, summary in sent.items() if site not in sensitive}

    mean, deviation = spread(included.values())
    decimals = decimals_for_spread(mean, deviation)
    cells = dict.fromkeys(column, Cell())
    for site, summary in included.items():
        if site not in hidden:
            cells[site] = _mean_cell([summary], decimals, is_partial=False)
    left_out = [summary for site, summary in column.items() if site not in included]
    is_partial = any(summary.counted or summary.hides_values for summary in left_out)
    overall = _mean_cell(list(included.values()), decimals, is_partial=is_partial)
    return Row(name="mean (SD)", sites=cells, overall=overall, decimals=decimals)


def _tells_each(summaries: Collection[ColumnSummary], min_count: int) -> bool:
    return min_count > 1 and is_constant(*spread(summaries))


def _mean_cell(summaries: Sequence[ColumnSummary], decimals: int, *, is_partial: bool) -> Cell:
    if not summaries:
        return Cell()
    mean, deviation = spread(summaries, is_sample=True)
    return Cell(
        mean=round(mean, decimals) + 0.0,  # adding zero turns -0.0 into 0.0
        standard_deviation=round(deviation, decimals) + 0.0,
        is_partial=is_partial,
    )


def only_totals(
    rows: Sequence[Row], table1: Sequence[Variable], totals: SiteSummary
) -> tuple[tuple[Row, ...], tuple[Variable, ...]]:
    """Keep only the overall cells, for a survey under secure aggregation, whose single "site" is the sum of all.

    A site adds nothing to a count of which it has only a few rows. Totals that lack such rows are marked as partial.
    """
    summaries = {summary.name: summary for summary in (*totals.columns, totals.time, totals.outcome) if summary}
    variables = []
    for variable in table1:
        summary = summaries[variable.name]
        described_rows = sum(level.rows for level in summary.levels) if variable.levels else summary.counted
        is_partial = described_rows + summary.missing < totals.rows
        numbers = _only_total(variable.numbers, is_partial=is_partial) if variable.numbers else None
        levels = tuple(_only_total(row, is_partial=is_partial) for row in variable.levels)
        missing = _only_total(variable.missing)
        variables.append(Variable(name=variable.name, numbers=numbers, levels=levels, missing=missing))
    return tuple(map(_only_total, rows)), tuple(variables)


def _only_total(row: Row, *, is_partial: bool = False) -> Row:
    overall = row.overall.model_copy(update={"is_partial": is_partial and not row.overall.is_hidden})
    return row.model_copy(update={"sites": {}, "overall": overall})
