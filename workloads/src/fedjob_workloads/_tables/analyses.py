"""Check a proposal's columns against the sites' offers, merge their descriptions, and compare listed analyses.

Columns are matched by key. Everything here is pure.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

from typing_extensions import override

from fedjob_protocol._codes.errors import shortened, with_close_match
from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._federation.offered_values import spellings
from fedjob_protocol._federation.units import Columns, unit_key
from fedjob_protocol._federation.workload import WorkloadAnalyses
from fedjob_protocol._tables.keys import in_order, name_key
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.parser import parse
from fedjob_workloads._tables.formula.tree import FormulaError
from fedjob_workloads._tables.listing.covering import covers
from fedjob_workloads._tables.listing.derived import check_derived

MAX_SHOWN: Final = 5
MAX_LEVELS: Final = 1000
"""As many as an `OfferedColumn` can list."""


class TableAnalyses(WorkloadAnalyses):
    """The part ``analyses`` of tables."""

    covers = staticmethod(covers)
    check_derived = staticmethod(check_derived)

    @override
    def sample_problems(self, columns: Collection[str], complete: Collection[str], subset: str | None) -> Iterator[str]:
        keys = [name_key(name) for name in columns]
        for name in complete:
            if name_key(name) not in keys:
                yield f"complete: {name!r} is not among the columns; {with_close_match(name, columns, 'add it there')}"
        if subset:
            yield from _subset_problems(subset, keys)

    @override
    def column_problems(self, columns: Collection[str], offered: Columns, sites: Collection[str]) -> Iterator[str]:
        for name in columns:
            by_site = offered.get(name_key(name))
            if by_site is None:
                hint = with_close_match(name_key(name), offered, f"they offer {shortened(list(offered), 20)}")
                yield f"columns: no site offers {name!r}; {hint}"
            elif difference := _column_problem(by_site, sites):
                yield f"columns: {name!r} {difference}"

    @override
    def declared(self, columns: Collection[str], offered: Columns) -> tuple[OfferedColumn, ...]:
        return tuple(_declared(name, offered[name_key(name)].values()) for name in columns)


ANALYSES: Final = TableAnalyses()


def _subset_problems(subset: str, keys: Collection[str]) -> Iterator[str]:
    try:
        tree = parse(subset)
        functions.check(tree)
    except FormulaError as error:
        yield f"subset: {error}"
        return
    if not tree.columns:
        yield f"subset: {tree.text} reads no column; write a condition such as age >= 18"
    elif tree.is_call("+", "-", "*", "/", "^"):
        yield f"subset: {tree.text} is not a condition; compare it, as in age >= 18"
    for key in sorted(tree.columns.difference(keys)):
        remedy = with_close_match(key, keys, "add it there, or put a value in quotes")
        yield f"subset: {key!r} is not among the columns; {remedy}"


def _column_problem(by_site: Mapping[str, OfferedColumn], sites: Collection[str]) -> str | None:
    if lacking := [site for site in sites if site not in by_site]:
        return f"is not offered by {shortened(lacking, MAX_SHOWN)}; remove it, or ask for it there"
    units = {unit_key(column.unit): f"{column.unit!r} at {site}" for site, column in by_site.items() if column.unit}
    if len(units) > 1:
        remedy = "ask a site to convert it with factor and unit in its policy's offer"
        return f"has the units {shortened(list(units.values()), MAX_SHOWN)}; {remedy}"
    kinds = _kinds(by_site.values())
    if len(kinds) > 1 and kinds != {Kind.NUMBER, Kind.CATEGORY}:  # numbers can be read as categories
        return f"has the kinds {' and '.join(sorted(kinds))}; ask the sites to agree on one in their offers"
    if len(_levels(by_site.values())) > MAX_LEVELS:
        return f"has more than {MAX_LEVELS} categories; remove it, or ask the sites to merge them"
    return None


def _declared(name: str, offered: Collection[OfferedColumn]) -> OfferedColumn:
    """Merge the sites' descriptions of a column."""
    kinds = _kinds(offered)
    return OfferedColumn(
        name=name,
        kind=Kind.CATEGORY if Kind.CATEGORY in kinds else min(kinds, default=None),
        unit=next((column.unit for column in offered if column.unit), None),
        categories=_levels(offered) or None,
    )


def _kinds(offered: Collection[OfferedColumn]) -> set[Kind]:
    return {column.kind for column in offered if column.kind and column.kind is not Kind.EMPTY}


def _levels(offered: Collection[OfferedColumn]) -> tuple[str, ...]:
    """Return all listed values in order, each in the spelling of the first site that has it."""
    with_values = [column for column in offered if column.kind is not Kind.EMPTY]
    if Kind.CATEGORY not in _kinds(offered) and not all(column.categories for column in with_values):
        return ()  # a measurement, of which some site happens to have few values
    levels: dict[str, str] = {}
    for column in offered:
        for key, spelling in spellings(column.categories).items():
            levels.setdefault(key, spelling)
    return tuple(levels[key] for key in in_order(levels))
