"""Make a study's Table 1 by site agree with its Table 1 by arm, and hide what their difference would reveal.

The table by site comes from the survey, in which a site may withhold its small counts (those below ``min_count``). The
table by arm comes from the study's sums, whose totals are true. A true total less the sites that are shown would give
the withheld count. So the table by site gets the true totals, and hides further sites until no such difference is left.

A site is a *cover* if it is hidden only so that subtraction does not reveal another.
"""

from collections.abc import Collection, Iterator, Mapping

from fedjob_operator._report.document import ArmCell, ArmRow, ArmTable, ArmVariable, Cell, Report, Row, Variable
from fedjob_operator._report.suppression import is_small
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.paper.by_arm import HIDDEN_CELL, count_cell, tells_small_count
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.schemas.result import StudyResult
from fedjob_workloads._tables.paper.columns import is_categorical
from fedjob_workloads._tables.survey.columns import BySite, spread


def site_table(
    report: Report, arms: ArmTable, result: StudyResult, names: Names, sizes: Mapping[str, int]
) -> Iterator[Variable]:
    """Yield the variables of the survey, in the order of the table by arm; ``sizes`` are the rows by site."""
    min_count = report.min_cell
    implied = _variables_with_implied_totals(arms, result, names)
    with_true_totals = {variable.name: variable for variable in (*implied, *arms.variables)}
    listed = [arms.by, *(variable.name for variable in arms.variables)]
    order = {name: index for index, name in enumerate(listed)}
    for surveyed in sorted(report.table1, key=lambda variable: order.get(variable.name, len(order))):
        column = names.columns.get(name_key(surveyed.name), {})
        variable = _with_names_of_study(surveyed, column, names)
        by_arm = with_true_totals.get(variable.name)
        if by_arm is None and not _can_stand_alone(variable, column):
            continue
        sensitive = _sites_with_revealing_mean(column, min_count) if variable.numbers else set()
        with_values = {site: sizes[site] for site, summary in column.items() if sizes.get(site, 0) > summary.missing}
        yield _reconciled(variable, by_arm, sensitive, with_values, min_count)


def _with_names_of_study(variable: Variable, column: BySite, names: Names) -> Variable:
    """Spell the two levels of a yes-or-no column as the table by arm does."""
    if not variable.levels or not column or is_categorical(column):
        return variable
    spellings = (names.level(name_key(variable.name), key) for key in (NO, YES))
    levels = (row.model_copy(update={"name": name}) for row, name in zip(variable.levels, spellings, strict=False))
    return variable.model_copy(update={"levels": tuple(levels)})


def _can_stand_alone(variable: Variable, column: BySite) -> bool:
    """Return whether a column may be shown although the table by arm lacks it."""
    if any(row.overall.count is None for row in variable.levels):
        return False  # the events, or a variable that is computed from it, could give its hidden levels
    # If a site has withheld all its figures, even the count of missing values is unknown.
    return not any(summary.hides_values and summary.has_unknown for summary in column.values())


def _sites_with_revealing_mean(column: BySite, min_count: int) -> set[str]:
    spreads = {site: spread([summary], is_sample=True) for site, summary in column.items() if summary.counted}
    return {site for site, figures in spreads.items() if tells_small_count(column[site].counted, *figures, min_count)}


def _variables_with_implied_totals(arms: ArmTable, result: StudyResult, names: Names) -> Iterator[ArmVariable]:
    """Yield the columns whose totals follow from the sizes of the arms, and from the events."""
    total = result.flow.analysed

    def line(name: str, count: int | None) -> ArmRow:
        return ArmRow(name=name, groups={}, overall=count_cell(count, total))

    if arms.by:
        levels = tuple(line(arm, cell.count) for arm, cell in arms.rows.groups.items())
        sizes = [cell.count for cell in arms.rows.groups.values()]
        without_arm = None if None in sizes else total - sum(filter(None, sizes))
        yield ArmVariable(name=arms.by, role="", levels=levels, missing=line("missing", without_arm))

    outcome = result.outcome.column
    has_two_levels = len(result.events) == len(result.other_levels) == 1
    if arms.events and outcome and has_two_levels:
        events = arms.events.overall.count
        others = total - events if events else events  # a hidden count of events hides the other level too
        (event_level,) = result.events
        (other_level,) = result.other_levels
        levels = (line(names.level(outcome, event_level), events), line(names.level(outcome, other_level), others))
        yield ArmVariable(name=names.variable(outcome), role="", levels=levels, missing=line("missing", 0))


def _reconciled(
    variable: Variable, by_arm: ArmVariable | None, sensitive: Collection[str], sizes: Mapping[str, int], min_count: int
) -> Variable:
    """Set the true totals, and hide the ``sensitive`` sites, then others from the smallest up, until all is safe.

    ``sizes`` has only the sites with some value, since no other can cover a hidden one.
    """
    lines = _with_true_totals(variable, by_arm)
    rows = [_without_sites(line, sensitive) for line in lines]
    covers = sorted((site for site in sizes if site not in sensitive), key=sizes.__getitem__)
    for site in covers:
        if not any(_is_exposed(row, sizes, min_count, is_level=row is not rows[-1]) for row in rows):
            break
        rows = [_without_sites(row, [site]) for row in rows]
    *figures, missing = rows
    if variable.numbers:
        (means,) = figures
        return variable.model_copy(update={"numbers": means, "missing": missing})
    return variable.model_copy(update={"levels": tuple(figures), "missing": missing})


def _with_true_totals(variable: Variable, by_arm: ArmVariable | None) -> list[Row]:
    """Return the lines of a variable, with that of missing values last, and the totals that the table by arm has."""
    lines = [variable.numbers] if variable.numbers else list(variable.levels)
    if by_arm is None:
        return [*lines, variable.missing]
    level_totals = {value_key(row.name): row.overall for row in by_arm.levels}
    if variable.numbers is None:
        if level_totals:
            lines = [_with_total(row, level_totals.get(value_key(row.name), HIDDEN_CELL)) for row in lines]
    elif by_arm.numbers:
        lines = [_with_total(variable.numbers, by_arm.numbers.overall)]
    elif HIDDEN_CELL in level_totals.values():  # the mean of codes such as 1 and 2 would give their hidden counts
        lines = [_with_total(variable.numbers, HIDDEN_CELL)]
    return [*lines, _with_total(variable.missing, by_arm.missing.overall)]


def _with_total(row: Row, total: ArmCell) -> Row:
    if total == HIDDEN_CELL:  # the sites would add up to it
        row = _without_sites(row, row.sites).model_copy(update={"decimals": 0})
    overall = Cell(
        count=total.count, percent=total.percent, mean=total.mean, standard_deviation=total.standard_deviation
    )
    return row.model_copy(update={"overall": overall})


def _without_sites(row: Row, hidden: Collection[str]) -> Row:
    sites = {site: Cell() if site in hidden else cell for site, cell in row.sites.items()}
    return row.model_copy(update={"sites": sites})


def _is_exposed(row: Row, sites_with_values: Collection[str], min_count: int, *, is_level: bool) -> bool:
    """Return whether the total less the shown cells is a single hidden cell, a small count or a telling zero."""
    total = row.overall
    hidden = [site for site, cell in row.sites.items() if cell.is_hidden and site in sites_with_values]
    total_reveals_nothing = total.is_hidden or total.is_partial or total.count == 0
    if not hidden or total_reveals_nothing:
        return False
    shown_rows = sum(cell.count or 0 for cell in row.sites.values())
    hidden_rows = (total.count or 0) - shown_rows
    is_telling_zero = is_level and total.count is not None and hidden_rows == 0
    return len(hidden) == 1 or is_telling_zero or is_small(hidden_rows, min_count)
