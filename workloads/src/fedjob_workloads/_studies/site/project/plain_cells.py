"""List the groups of which a project may learn that they have no patient.

Studies meet empty groups all the time: no patient is under 18, or no man is pregnant. But if every empty group passed,
a refusal would confirm a guess, such as a woman of exactly 83.4 kg. So only a *plain* cell may be empty. It has at most
two conditions, of which at most one is a threshold on a measurement. Any other is refused like a small group.
"""

from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import Final

from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.declared import Declared
from fedjob_workloads._studies.site.project.parts import parsed
from fedjob_workloads._studies.site.sample import expressions
from fedjob_workloads._tables.formula.functions import unwrapped
from fedjob_workloads._tables.formula.tree import Node, column
from fedjob_workloads._tables.pooled.ledger import Column, Part, product, unique

MAX_CELLS: Final = 1000

# A cell's *narrowness* adds up these numbers for its conditions.
_LEVEL: Final = 2
_THRESHOLD: Final = 3
_PLAIN: Final = _LEVEL + _THRESHOLD
_GUESS: Final = _PLAIN + 1


def plain_cells(declared: Declared, columns: Sequence[Column], earlier: Sequence[Column]) -> Sequence[Column]:
    """Return the plain cells that could explain some columns by being empty, with the widest first."""
    cells = unique(_related_cells(declared, columns, earlier))
    plain = [cell for cell in cells if cell and sum(_narrowness(part, declared) for part in cell) <= _PLAIN]
    return sorted(plain, key=len)[:MAX_CELLS]


def _related_cells(declared: Declared, columns: Sequence[Column], earlier: Sequence[Column]) -> Iterator[Column]:
    for each in columns:
        yield each
        yield from combinations(each, 2)
    own_parts = product(*columns)
    for part in own_parts:
        yield (part,)
        if part.expression:
            yield from _cells_within(parsed(part.expression), declared)

    for part in product(*earlier):
        if part.role == "until":  # a refresh may have added nobody
            yield (part._replace(role="after"),)
        elif part.role == "level":  # another level of the same factor
            yield from ((part,) for own in own_parts if own.expression == part.expression)
        elif part.role == "known":
            yield (part._replace(role="missing"),)
            # The values of one examination are often missing together.
            for own in own_parts:
                if own.role == "known" and own != part:
                    yield product([own, part._replace(role="missing")])
                    yield product([part, own._replace(role="missing")])


def _cells_within(expression: Node, declared: Declared) -> Iterator[Column]:
    for key in sorted(expression.columns - declared.complete):
        yield parts.missing(column(key))
    for node in expressions(expression):
        conditions = [node] if node.is_call(*parts.CONDITIONS) else parts.hidden_conditions(node)
        for condition in conditions:
            yield from parts.level_flags(condition)


def _narrowness(part: Part, declared: Declared) -> int:
    if not part.expression:  # an epoch
        return 0
    node = parsed(part.expression)
    if node.kind == "Column" and part.role == "known":
        return 0
    if node.kind == "Column" and part.role == "missing":
        return _LEVEL
    if node.columns <= declared.levels.keys():
        return _LEVEL * len(node.columns)
    if part.role == "level":
        return _of_condition(node, declared)
    return _THRESHOLD  # where a number is undefined, or is not 0


def _of_condition(node: Node, declared: Declared) -> int:
    node = unwrapped(node)
    if node.columns <= declared.levels.keys():
        return _LEVEL * len(node.columns)
    if node.is_call("&", "|", "!"):
        return sum(_of_condition(operand, declared) for operand in node.arguments)
    if node.is_call("is.na") and node.arguments[0].kind == "Column":
        return _LEVEL
    return _THRESHOLD if node.is_call("<", "<=", ">", ">=") else _GUESS
