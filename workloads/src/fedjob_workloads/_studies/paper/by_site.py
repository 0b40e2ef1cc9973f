"""Give the survey's table by site the totals of the table by arm, and hide what their difference would tell.

Members leave small counts out of the survey, but the study's totals have them.
"""

from collections.abc import Collection, Iterator, Mapping

from fedjob_operator._report.document import ArmCell, ArmRow, ArmTable, ArmVariable, Cell, Report, Row, Variable
from fedjob_protocol._schemas.study_result import StudyResult
from fedjob_protocol._tables.columns import spread
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.summary import NO, YES, Kind
from fedjob_workloads._studies.paper.by_arm import tells_small_count
from fedjob_workloads._studies.paper.names import Names


def site_table(
    report: Report, arms: ArmTable, result: StudyResult, names: Names, sizes: Mapping[str, int]
) -> Iterator[Variable]:
    """Yield the variables of the survey, in the order of the table by arm; ``sizes`` are the rows by site."""
    table, least = report.table1, report.min_cell
    known = {each.name: each for each in (*_implied(arms, result, names), *arms.variables)}
    order = {name: at for at, name in enumerate([arms.by, *(each.name for each in arms.variables)])}
    for surveyed in sorted(table, key=lambda each: order.get(each.name, len(order))):
        column, variable = names.columns.get(name_key(surveyed.name), {}), surveyed
        if variable.levels and column and all(part.kind is not Kind.CATEGORY for part in column.values()):
            spelt = (names.level(name_key(variable.name), key) for key in (NO, YES))
            levels = (row.model_copy(update={"name": name}) for row, name in zip(variable.levels, spelt, strict=False))
            variable = variable.model_copy(update={"levels": tuple(levels)})
        if variable.name not in known and any(row.overall.count is None for row in variable.levels):
            continue  # the events, or a variable that is computed from it, could give its hidden levels
        if variable.name not in known and any(part.is_masked and part.has_unknown for part in column.values()):
            continue  # a site has withheld all its figures, so even its count of gaps is unknown
        few = {
            site
            for site, part in column.items()
            if variable.numbers and part.counted
            if tells_small_count(part.counted, *spread([part], is_sample=True), least)
        }
        present = {site: sizes[site] for site, part in column.items() if sizes.get(site, 0) > part.missing}
        yield _reconciled(variable, known.get(variable.name), few, present, least)


def hidden_sites(variable: Variable) -> set[str]:
    """Return the sites that have a hidden level or mean."""
    rows = filter(None, (variable.numbers, *variable.levels))
    return {site for row in rows for site, cell in row.sites.items() if cell == Cell()}


def _implied(arms: ArmTable, result: StudyResult, names: Names) -> Iterator[ArmVariable]:
    """Yield the columns whose totals follow from the sizes of the arms, and from the events."""
    total = result.flow.analysed

    def line(name: str, count: int | None) -> ArmRow:
        return ArmRow(
            name=name, groups={}, overall=ArmCell(count=count, percent=count and round(100 * count / total, 1))
        )

    if arms.by:
        sizes = [cell.count for cell in arms.rows.groups.values()]
        missing = line("missing", None if None in sizes else total - sum(filter(None, sizes)))
        yield ArmVariable(name=arms.by, role="", levels=tuple(map(line, arms.rows.groups, sizes)), missing=missing)
    if arms.events and (key := result.outcome.column) and len(result.events) == len(result.other_levels) == 1:
        values, events = (*result.events, *result.other_levels), arms.events.overall.count
        levels = map(line, (names.level(key, value) for value in values), (events, events and total - events))
        yield ArmVariable(name=names.variable(key), role="", levels=tuple(levels), missing=line("missing", 0))


def _reconciled(
    variable: Variable, true: ArmVariable | None, few: Collection[str], sizes: Mapping[str, int], least: int
) -> Variable:
    totals = {value_key(row.name): row.overall for row in true.levels} if true else {}
    pairs = [(row, totals.get(value_key(row.name), ArmCell() if totals else None)) for row in variable.levels]
    if variable.numbers:  # codes such as 1 and 2 have levels in the other table
        total = true.numbers.overall if true and true.numbers else ArmCell() if ArmCell() in totals.values() else None
        pairs.append((variable.numbers, total))
    pairs.append((variable.missing, true.missing.overall if true else None))
    covers = sorted((site for site in sizes if site not in few), key=sizes.__getitem__)
    for count in range(len(covers) + 1):
        rows = [_with_total(row, total, {*few, *covers[:count]}) for row, total in pairs]
        if not any(_is_exposed(row, sizes, least) for row in rows):
            break
    parts = {"numbers": rows[0]} if variable.numbers else {"levels": tuple(rows[:-1])}
    return variable.model_copy(update={**parts, "missing": rows[-1]})


def _with_total(row: Row, total: ArmCell | None, hidden: Collection[str]) -> Row:
    overall = row.overall if total is None else Cell(**total.model_dump(include={*Cell.model_fields}, by_alias=False))
    sites = {site: Cell() if site in hidden or total == ArmCell() else cell for site, cell in row.sites.items()}
    return row.model_copy(update={"sites": sites, "overall": overall})


def _is_exposed(row: Row, present: Collection[str], least: int) -> bool:
    """Return whether the total less the cells that are shown is a single hidden cell, or a small count."""
    hidden = sum(row.sites.get(site) == Cell() for site in present)  # a site without values covers no other
    if not hidden or row.overall.is_partial or row.overall == Cell() or row.overall.count == 0:
        return False
    return hidden == 1 or 0 < (row.overall.count or 0) - sum(cell.count or 0 for cell in row.sites.values()) < least
