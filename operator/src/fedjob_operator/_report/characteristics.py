"""Table 1, and the rows that each site used.

Totals are true, and further cells are hidden to cover the small ones. If a site has not told a count, the totals of its
column cover only the cells that are shown.
"""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from fedjob_operator._report.document import Cell, Row, Variable
from fedjob_operator._report.suppression import hidden_cells, suppressed, with_cover
from fedjob_protocol._survey.totals import ALL_SITES
from fedjob_protocol._tables.columns import BySite, by_column, in_order, is_left_out, level_rows, spread
from fedjob_protocol._tables.level_counts import rows_by_level
from fedjob_protocol._tables.preparation import OTHER
from fedjob_protocol._tables.summary import MIN_CELL, NO, YES, ColumnSummary, Kind, Outcome, SiteSummary, SurveyedSite

_ANSWERS: Final = {NO: "0 (no)", YES: "1 (yes)"}
"""A summary does not say which of the two spellings a column of numbers had."""
_HELD_OUT: Final = "Held out"
_ROW_NOTES: Final = (
    *(f" {unit} without a label are left out" for unit in ("rows", "pictures", "texts")),
    " rows with gaps are left out",
)


def min_cell(sites: Sequence[SurveyedSite]) -> int:
    """Return the smallest count to show. A site's exception is for the job, not for the readers of its report."""
    patients = max([MIN_CELL, *(site.summary.min_cell for site in sites)])
    patient_rows = max((site.summary.patient_rows or 1 for site in sites), default=1)
    return (patients - 1) * patient_rows + 1


def name_of(column: BySite) -> str:
    """Return a column's name as the first site spells it."""
    return next(iter(column.values())).name


def spelling(column: BySite, key: str) -> str:
    """Return a value as the first site that has it spells it; a code such as 1.0 without its decimals."""
    if key in _ANSWERS and all(part.kind is not Kind.CATEGORY for part in column.values()):
        return _ANSWERS[key]
    name = next((level.name for part in column.values() for level in part.levels if level.key == key), key)
    return key if name.rstrip("0") in (f"{key}.", f"{key},") and key.isdigit() else name


def has_levels(column: BySite) -> bool:
    """Return whether a column has categories, or only yes and no."""
    parts = column.values()
    is_binary = any(part.levels for part in parts) and all(part.levels or not part.counted for part in parts)
    return is_binary or any(part.kind is Kind.CATEGORY for part in parts)


def row_counts(sites: Sequence[SurveyedSite], evaluated: int | None = None) -> tuple[Row, ...]:
    """Return the rows that were used, held out and left out; the metrics tell how many were ``evaluated``."""
    if not sites:
        return ()
    least, summaries, small = min_cell(sites), [site.summary for site in sites], _hidden_sizes(sites)
    counts = {
        "Used for training": [item.rows for item in summaries],
        _HELD_OUT: [item.held_out for item in summaries],
        "Left out: no outcome": [item.without_label for item in summaries],
        "Left out: missing values": [item.incomplete for item in summaries],
    }
    if summaries[0].design.outcome is Outcome.NONE:
        del counts["Left out: no outcome"]
        counts = {"Given to the analysis": counts.pop("Used for training"), **counts}

    def line(name: str, found: Sequence[int]) -> Row:
        total, shown = sum(found), suppressed(found, least)
        is_share = name == _HELD_OUT and total > 0  # of each site's rows
        pairs = [*zip((site.name for site in sites), shown, strict=True)]
        if is_share and any(count is not None for site, count in pairs if site in small):
            shown = suppressed([None if site in small else count for site, count in pairs], least)
        row = _counted(name, {site.name: count for site, count in zip(sites, shown, strict=True)}, {})
        is_secret = 0 < total < least or (is_share and 0 < total - (evaluated or 0) < least)
        return row if is_secret else row.model_copy(update={"overall": Cell(count=total)})

    return tuple(line(name, found) for name, found in counts.items())


def without_row_counts(notes: Sequence[str]) -> tuple[str, ...]:
    """Drop the survey's notes that repeat a cell of `row_counts`, which may be hidden there."""
    return tuple(note for note in notes if not note.endswith(_ROW_NOTES))


def _hidden_sizes(sites: Sequence[SurveyedSite]) -> set[str]:
    shown = suppressed([site.summary.rows for site in sites], min_cell(sites))
    return {site.name for site, rows in zip(sites, shown, strict=True) if rows is None}


def table_one(sites: Sequence[SurveyedSite], *, is_evaluated: bool = False) -> tuple[Variable, ...]:
    """Describe the training rows: the columns in the order of the first site, then the outcome.

    Args:
        sites: The sites of a survey without errors.
        is_evaluated: The metrics are of the same rows, so they tell the total of each class.
    """
    if not sites:
        return ()
    least, columns, first = min_cell(sites), by_column(sites), sites[0].summary
    sizes = {site.name: site.summary.rows for site in sites}
    used = [columns[part.key] for part in first.columns if not is_left_out(columns[part.key])]
    if times := {site.name: site.summary.time for site in sites if site.summary.time}:
        used.append(times)
    hidden = _hidden_sizes(sites)
    variables = tuple(_variable(column, sizes, least, hidden) for column in used)
    if first.design.outcome is Outcome.NONE:
        return variables
    return (*variables, outcome_of(sites, is_evaluated=is_evaluated))


def outcome_of(sites: Sequence[SurveyedSite], *, is_evaluated: bool) -> Variable:
    """Return the last variable of `table_one`."""
    sizes = {site.name: site.summary.rows for site in sites}
    outcomes = {site.name: site.summary.outcome for site in sites}
    covered = with_cover(rare_outcomes(sites), sizes) if is_evaluated else set()
    outcome = _variable(outcomes, sizes, min_cell(sites), _hidden_sizes(sites) | covered)
    # Rows without an outcome are left out, so its count of gaps is no secret.
    return outcome.model_copy(update={"missing": _counted("missing", dict.fromkeys(sizes, 0), {})})


def only_totals(
    rows: Sequence[Row], table1: Sequence[Variable], totals: SiteSummary
) -> tuple[tuple[Row, ...], tuple[Variable, ...]]:
    """Drop the one site of a secure survey, and mark the totals to which some site has not added its few rows."""

    def total(row: Row, *, is_partial: bool = False) -> Row:
        is_shown = row.overall.count is not None or row.overall.mean is not None
        overall = row.overall.model_copy(update={"is_partial": is_partial and is_shown})
        return row.model_copy(update={"sites": {}, "overall": overall})

    parts = {part.name: part for part in (*totals.columns, totals.time, totals.outcome) if part}
    variables = []
    for each in table1:
        part = parts[each.name]
        told = sum(level.rows for level in part.levels) if each.levels else part.counted
        is_partial = told + part.missing < totals.rows
        numbers = total(each.numbers, is_partial=is_partial) if each.numbers else None
        levels = tuple(total(row, is_partial=is_partial) for row in each.levels)
        variables.append(Variable(name=each.name, numbers=numbers, levels=levels, missing=total(each.missing)))
    return tuple(map(total, rows)), tuple(variables)


def rare_outcomes(sites: Sequence[SurveyedSite]) -> set[str]:
    """Return the sites at which few training rows have some class."""
    least = min_cell(sites)
    return {site.name for site in sites if _has_small_level(site.summary.outcome, least)}


def _has_small_level(part: ColumnSummary, least: int) -> bool:
    return part.has_rare or part.is_masked or any(level.rows < least for level in part.levels)


def _variable(column: BySite, sizes: Mapping[str, int], least: int, hidden: Collection[str]) -> Variable:
    if not has_levels(column):
        gaps = {site: [sizes[site] - part.missing, part.missing] for site, part in column.items()}
        _, missing = _with_totals(["present", "missing"], gaps, least)
        return Variable(name=name_of(column), numbers=_numbers(column, least, hidden), missing=missing)
    keys: tuple[str, ...] = (NO, YES)
    if any(part.kind is Kind.CATEGORY for part in column.values()):
        keys = in_order(key for key, rows in level_rows(column.values()).items() if rows >= least)
        if any(part.has_unknown for part in column.values()) or len(keys) < len(level_rows(column.values())):
            keys += (OTHER,)
    names = [*(spelling(column, key) for key in keys), "missing"]
    exact = {
        site: [*rows, part.missing]
        for site, part in column.items()
        # In a secure sum, each count may lack the rows of some site.
        if site != ALL_SITES and (rows := rows_by_level(part, keys, sizes[site])) is not None
    }
    if len(exact) == len(column):
        *levels, missing = _with_totals(names, exact, least)
    else:
        counts = {site: suppressed(_level_counts(part, keys, sizes[site]), least) for site, part in column.items()}
        *levels, missing = (
            _counted(name, {site: None if site in hidden else found[at] for site, found in counts.items()}, sizes)
            for at, name in enumerate(names)
        )
    return Variable(name=name_of(column), levels=tuple(levels), missing=missing)


def _with_totals(names: Sequence[str], counts: Mapping[str, Sequence[int]], least: int) -> Iterator[Row]:
    """Yield a line for each name, given counts that add up to the rows of each site."""

    def cell(count: int | None, rows: int) -> Cell:
        return Cell(count=count, percent=round(100 * count / rows, 1) if rows and count is not None else None)

    table, sizes = [*counts.values()], [*map(sum, counts.values())]
    hidden, totals = hidden_cells(table, least), suppressed([*map(sum, zip(*table, strict=True))], least)
    for j, (name, total) in enumerate(zip(names, totals, strict=True)):
        cells = {
            site: Cell() if (i, j) in hidden and total != 0 else cell(table[i][j], sizes[i])
            for i, site in enumerate(counts)
        }
        yield Row(name=name, sites=cells, overall=cell(total, sum(sizes)))


def _level_counts(part: ColumnSummary, keys: Sequence[str], rows: int) -> list[int | None]:
    """Return the rows of each value, then the gaps; ``None`` where the site has not told."""
    told = {level.key: level.rows for level in part.levels if level.key in keys}
    is_whole = not (part.has_rare or part.is_masked) and sum(told.values()) + part.missing == rows
    counts = [told.get(key, 0 if is_whole else None) for key in keys]
    return [*counts, part.missing if is_whole or None in counts else None]


def _counted(name: str, counts: Mapping[str, int | None], sizes: Mapping[str, int]) -> Row:
    def cell(names: Collection[str]) -> Cell:
        shown = {site: count for site in names if (count := counts[site]) is not None}
        total, rows = sum(shown.values()), sum(sizes.get(site, 0) for site in shown)
        percent = round(100 * total / rows, 1) if rows else None
        is_partial = len(shown) < len(names)
        # A partial total of 0 would read as "none".
        return Cell(count=total, percent=percent, is_partial=is_partial) if total or not is_partial else Cell()

    return Row(name=name, sites={site: cell([site]) for site in counts}, overall=cell(counts))


def _numbers(column: BySite, least: int, hidden: Collection[str]) -> Row:
    told = {site: part for site, part in column.items() if part.counted and not part.is_masked}
    few = {site for site, part in told.items() if part.counted < least or _has_small_level(part, least)}
    covers = {site: part.counted for site, part in told.items() if site not in few and spread([part])[1]}
    if few and covers.keys().isdisjoint(hidden):  # the total less the other sites must not describe only a few rows
        hidden = {*hidden, *with_cover(few, covers)}
    is_covered = covers or sum(told[site].counted for site in few if told[site].counted < least) >= least
    added = {site: part for site, part in told.items() if is_covered or site not in few}
    # Exact means would give away their denominators, and so the hidden counts of gaps.
    centre, width = spread(added.values())
    decimals = max(0, 1 - math.floor(math.log10((width or abs(centre) or 1) / 3)))

    def cell(names: Collection[str]) -> Cell:
        if not (parts := [added[site] for site in names if site in added]):
            return Cell()
        mean, deviation = (round(figure, decimals) + 0.0 for figure in spread(parts, is_sample=True))
        is_partial = any(column[site].counted or column[site].is_masked for site in names if site not in added)
        return Cell(mean=mean, standard_deviation=deviation, is_partial=is_partial)

    sites = {site: Cell() if site in hidden or site in few else cell([site]) for site in column}
    return Row(name="mean (SD)", sites=sites, overall=cell(column), decimals=decimals)
