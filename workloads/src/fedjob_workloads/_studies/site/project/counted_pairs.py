"""List the groups that a fit counts although no term names them.

A fit multiplies the outcome and all terms with each other, so it counts the patients in the cells of any two. Such a
count may be small, but not a count *within* a small group. ``heavy ~ old * hiv`` counts the old and heavy patients who
have the diagnosis, and so tells it if only one is old and heavy. The same holds with ``hiv`` as the subset.

So two kinds of cells are listed:

- the *margins* of each pair, which are its cells without the conditions on one column;
- all cells of a pair with a chosen outcome, or with a threshold that joins columns and so has no margins.

A *chosen* group is one like a threshold, which a researcher can move until one patient is left.
"""

from collections.abc import Iterable, Iterator
from itertools import combinations

from fedjob_protocol._tables.keys import is_number, value_key
from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.columns import CodedStudy
from fedjob_workloads._studies.site.project.parts import Grouping
from fedjob_workloads._studies.site.project.variables import crossed
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.functions import operands, source_column, unwrapped
from fedjob_workloads._tables.formula.terms import Term, distinct
from fedjob_workloads._tables.formula.tree import Node, column
from fedjob_workloads._tables.pooled.ledger import Column, Part, product, unique
from fedjob_workloads._tables.pooled.submission import Figure


def chosen_margins(study: CodedStudy) -> Iterator[Figure]:
    """Yield the margins that have a chosen group. In the ledger, they keep two close thresholds from leaving one."""
    for pair in _pairs(study):
        for first, second in _margins(study, pair):
            if _is_chosen(study, [*first, *second]):
                yield study.figure([*first, *second], _cells(study, [*first, *second]))


def in_analysed_rows(study: CodedStudy) -> Iterator[Figure]:
    """Yield the margins, and then the cells, so that a refusal does not depend on the attribute that is sought."""
    pairs = _pairs(study)
    for pair in pairs:
        for first, second in _margins(study, pair):
            yield study.figure([*first, *second], _cells(study, [*first, *second]))
    outcome = study.formula.outcome
    for first, second in pairs:
        has_chosen_outcome = outcome in first and _is_chosen(study, [outcome])
        if has_chosen_outcome or any(map(_joins_columns, [*first, *second])):
            yield study.figure([*first, *second], _cells(study, [*first, *second]))


def beyond_subset(study: CodedStudy) -> Iterator[list[Figure]]:
    """Yield for each column that selects rows the cells of the pairs, in the rows that meet the other conditions."""
    selecting = [part for part in study.analysed if _selects(part)]
    for key in sorted({key for part in selecting for key in _node(part).columns}):
        conditions = [part for part in selecting if key in _node(part).columns]
        of_subset = [part for part in conditions if part in study.eligible]
        others = [part for part in study.analysed if part not in conditions]
        rows = product(others, study.variables.known(column(key)))
        rest = [node for part in of_subset for node in _apart_from(key, _node(part))]
        figures = []
        for pair in _pairs(study):
            first, second = (_without(study, key, term) for term in pair)
            if first and second and (of_subset or _is_chosen(study, [*first, *second])):
                figure = study.figure([*first, *second], ())
                cells = _cells(study, [*first, *second, *rest])
                name = f"{figure.name}, which the choice of rows divides further,"
                figures.append(figure._replace(name=name, columns=unique(product(rows, cell) for cell in cells)))
        yield figures


def _selects(part: Part) -> bool:
    """Return whether a part is a condition of the subset, or a factor that can omit rows as one does."""
    node = _node(part)
    if part.role == "known":
        return node.kind == "Call" and functions.has_levels(node)
    return not _only_tests_gaps(node)


def _node(part: Part) -> Node:
    return parts.parsed(part.expression)


def _only_tests_gaps(condition: Node) -> bool:
    node = unwrapped(condition)
    return node.is_call("is.na") or (node.is_call("!") and _only_tests_gaps(node.arguments[0]))


def _pairs(study: CodedStudy) -> list[tuple[Term, Term]]:
    """Return each two multipliers that have groups. The outcome comes first."""
    grouped = (tuple(node for node in term if study.variables.groupings(node)) for term in study.multipliers)
    return list(combinations(dict.fromkeys(filter(None, grouped)), 2))


def _margins(study: CodedStudy, pair: tuple[Term, Term]) -> Iterator[tuple[Term, Term]]:
    """Yield the pair without each column. Where a side then has nothing left, the other is in the ledger already."""
    for key in sorted({key for term in pair for node in term for key in node.columns}):
        first, second = (_without(study, key, term) for term in pair)
        if first and second and len(distinct([*first, *second])) > 1:
            yield first, second


def _without(study: CodedStudy, key: str, term: Term) -> Term:
    return distinct(part for node in term for part in _apart_from(key, node) if study.variables.groupings(part))


def _apart_from(key: str, node: Node) -> Iterator[Node]:
    """Yield the largest parts of an expression that do not read a column: ``a > 1`` of ``a > 1 & b``, without ``b``."""
    if key not in node.columns:
        yield node
    elif node.kind == "Call":
        for operand in distinct(operands(node)):
            yield from _apart_from(key, operand)


def _is_chosen(study: CodedStudy, nodes: Iterable[Node]) -> bool:
    """Return whether some variable divides a measurement, or joins columns."""
    for node in nodes:
        has_measurement = any(not _has_listed_values(study, key) for key in node.columns)
        if source_column(node) is None and (has_measurement or len(node.columns) > 1):
            return True
    return False


def _joins_columns(variable: Node) -> bool:
    """Return whether a variable has a condition on several columns at once, such as ``weight / height^2 > 30``."""
    cuts = (node for node in variable.walk() if node.is_call(*functions.COMPARISONS, "cut", "pmin", "pmax"))
    return any(len(node.columns) > 1 for node in cuts)


def _has_listed_values(study: CodedStudy, key: str) -> bool:
    return key in study.variables.declared.levels or key in study.variables.two_valued


def _cells(study: CodedStudy, nodes: Iterable[Node]) -> tuple[Column, ...]:
    return crossed(grouping for node in distinct(nodes) for grouping in _groupings(study, node))


def _groupings(study: CodedStudy, node: Node) -> list[Grouping]:
    """Return a variable's groups. Of an outcome with ``positive``, a fit tells only the events from the rest."""
    settings = study.selection.parameters
    if node != study.formula.outcome or not settings.positive or settings.competing:
        return study.variables.groupings(node)
    keys = map(value_key, settings.positive)
    events = [key if is_number(key) else Node(kind="Text", name=key).text for key in keys]
    if functions.is_logical(node) or len(study.variables.levels(node)) <= 2:
        return study.variables.groupings(node)
    return [parts.level_flags(parts.parsed(f"{parts.bare(node).key} %in% c({', '.join(events)})"))]
