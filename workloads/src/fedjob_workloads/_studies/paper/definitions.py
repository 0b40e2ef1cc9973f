"""Tell which variables a study's own definitions settle, so that their zeros say nothing about patients.

With the subset ``sex == "f"``, everyone knows that all rows are female. With ``by: stage``, everyone knows that one
group has all rows of ``stage == "IV"``. Where it is not that plain, the variable's zeros are hidden.
"""

from collections.abc import Iterable

from fedjob_workloads._tables.formula.functions import COMPARISONS, joined_conditions, unwrapped
from fedjob_workloads._tables.formula.tree import SITE, Node


def columns_of(nodes: Iterable[Node | None]) -> set[str]:
    """Return the keys of the columns that some expressions read. The site counts as one."""
    trees = list(filter(None, nodes))
    reads_site = any(part.is_constant(SITE) for tree in trees for part in tree.walk())
    return {key for tree in trees for key in tree.columns} | ({SITE} if reads_site else set())


def is_fixed(variable: Node, subsets: Iterable[Node | None], *, is_binary: bool = False) -> bool:
    """Return whether some subsets leave a variable one value. Any comparison does that to one of 0 and 1."""
    conditions = [condition for subset in subsets for condition in joined_conditions(subset)]
    fixed = [*conditions, *(unwrapped(each.arguments[0]) for each in conditions if each.is_call("!"))]
    for condition in conditions:
        is_one_of_one = condition.is_call("%in%") and _is_one_value(condition.arguments[1])
        if is_one_of_one or condition.is_call(*(COMPARISONS if is_binary else ["=="])):
            sides = [unwrapped(side) for side in condition.arguments if columns_of([side])]
            if len(sides) == 1 and (condition.is_call("==", "%in%") or sides[0].key == variable.key):
                fixed += sides
    keys = {node.key for node in fixed}
    columns = columns_of(node for node in fixed if node.kind != "Call")
    return columns_of([variable]) <= columns or all(part.key in keys for part in joined_conditions(variable))


def _is_one_value(values: Node) -> bool:
    return values.kind != "Call" or (
        values.is_call("c") and len(values.arguments) == 1 and _is_one_value(*values.arguments)
    )


def follows_groups(variable: Node, by: Node | None) -> bool:
    """Return whether a variable is that of the groups, or is computed from the same single column."""
    if by is None:
        return False
    columns = columns_of([by])
    is_same = variable.key == by.key or bool(by.alias and by.alias == variable.alias)
    return is_same or (len(columns) == 1 and columns == columns_of([variable]))
