"""Table 1, and the rows that each site used. A total covers only the cells that are shown, so it gives none away."""

import math
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from fedjob._results.report.document import Cell, Row, Variable
from fedjob._results.report.suppression import suppressed, with_cover
from fedjob_protocol.tables.columns import BySite, by_column, in_order, is_left_out, level_rows, spread
from fedjob_protocol.tables.preparation import OTHER
from fedjob_protocol.tables.summary import MIN_CELL, NO, YES, ColumnSummary, Kind, Outcome, SiteSummary, SurveyedSite

_ANSWERS: Final = {NO: "0 (no)", YES: "1 (yes)"}
"""A summary does not say which of the two spellings a column of numbers had."""


def min_cell(sites: Sequence[SurveyedSite]) -> int:
    """Return the smallest count to show. A site's exception is for the job, not for the readers of its report."""
    return max([MIN_CELL, *(site.summary.min_cell for site in sites)])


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


def row_counts(sites: Sequence[SurveyedSite]) -> tuple[Row, ...]:
    """Return the rows that were used, held out and left out."""
    if not sites:
        return ()
    least, summaries = min_cell(sites), [site.summary for site in sites]
    counts = {
        # The calibration groups add up to the rows that were evaluated.
        "Used for training": suppressed([item.rows for item in summaries], least),
        "Held out": suppressed([item.held_out for item in summaries], least),
        "Left out: no outcome": [suppressed([item.without_label], least)[0] for item in summaries],
        "Left out: missing values": [suppressed([item.incomplete], least)[0] for item in summaries],
    }
    if summaries[0].design.outcome is Outcome.NONE:
        del counts["Left out: no outcome"]
        counts = {"Given to the analysis": counts.pop("Used for training"), **counts}
    names = [site.name for site in sites]
    return tuple(_counted(name, dict(zip(names, found, strict=True)), {}) for name, found in counts.items())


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
    hidden = {name for name, cell in row_counts(sites)[0].sites.items() if cell.count is None}
    variables = tuple(_variable(column, sizes, least, hidden) for column in used)
    if first.design.outcome is Outcome.NONE:
        return variables
    outcomes = {site.name: site.summary.outcome for site in sites}
    covered = with_cover(rare_outcomes(sites), sizes) if is_evaluated else set()
    outcome = _variable(outcomes, sizes, least, hidden | covered)
    # Rows without an outcome are left out, so its count of gaps is no secret.
    changes = {"missing": _counted("missing", dict.fromkeys(sizes, 0), {})}
    return (*variables, outcome.model_copy(update=changes))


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
        gaps = {
            site: None if site in hidden else suppressed([part.missing, sizes[site] - part.missing], least)[0]
            for site, part in column.items()
        }
        numbers = _numbers(column, least, hidden)
        return Variable(name=name_of(column), numbers=numbers, missing=_counted("missing", gaps, sizes))
    keys: tuple[str, ...] = (NO, YES)
    if any(part.kind is Kind.CATEGORY for part in column.values()):
        keys = in_order(key for key, rows in level_rows(column.values()).items() if rows >= least)
        if any(part.has_unknown for part in column.values()) or len(keys) < len(level_rows(column.values())):
            keys += (OTHER,)
    counts = {site: suppressed(_level_counts(part, keys, sizes[site]), least) for site, part in column.items()}
    *levels, missing = (
        _counted(name, {site: None if site in hidden else found[at] for site, found in counts.items()}, sizes)
        for at, name in enumerate([*(spelling(column, key) for key in keys), "missing"])
    )
    return Variable(name=name_of(column), levels=tuple(levels), missing=missing)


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
    shown = {
        site: part
        for site, part in column.items()
        if site not in hidden and part.counted >= least and not _has_small_level(part, least)
    }
    # Exact means would give away their denominators, and so the hidden counts of gaps.
    centre, width = spread(shown.values())
    decimals = max(0, 1 - math.floor(math.log10((width or abs(centre) or 1) / 3)))

    def cell(names: Collection[str]) -> Cell:
        if not (parts := [shown[site] for site in names if site in shown]):
            return Cell()
        mean, deviation = (round(figure, decimals) + 0.0 for figure in spread(parts, is_sample=True))
        return Cell(mean=mean, standard_deviation=deviation, is_partial=len(parts) < len(names))

    return Row(name="mean (SD)", sites={site: cell([site]) for site in column}, overall=cell(column), decimals=decimals)
