"""Read the conditions on ``.site`` in a subset, such as ``.site != "north" & age >= 18``.

Such a *test* compares the site with stated names. It has the same answer for all rows of a site, and needs no data.
A subset chooses whole sites: the rows of each chosen one are selected by the same conditions.
"""

from collections.abc import Iterator

from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.tree import SITE, FormulaError, Node


def names_sites(subset: Node | None) -> bool:
    """Return whether a subset depends on the site."""
    return subset is not None and any(node.is_constant(SITE) for node in subset.walk())


def is_test(node: Node) -> bool:
    """Return whether the outermost operator of an expression compares ``.site``."""
    return node.is_call("==", "!=", "%in%") and any(side.is_constant(SITE) for side in node.arguments)


def check_subset(node: Node) -> None:
    """Raise `FormulaError` unless a subset can be computed row by row, and has ``.site`` only in tests."""
    if not names_sites(node):
        functions.check(node)
    elif node.is_call("|", "!") and node.columns:
        remedy = 'join the choice of sites to the other conditions with &, as in .site != "north" & age >= 18'
        raise FormulaError(f"{node.text} selects rows differently at each site; {remedy}")
    elif node.is_call("&", "|", "!", *functions.WRAPPERS):
        for operand in functions.operands(node):
            check_subset(operand)
    else:
        _stated_names(node)


def named_sites(subset: Node | None) -> Iterator[str]:
    """Yield each name with which a subset compares the site, in lower case."""
    for node in subset.walk() if subset else ():
        if is_test(node):
            yield from _stated_names(node)


def leaves_out(subset: Node | None, site: str) -> bool:
    """Return whether a subset has no row of a site, whatever its data are."""
    return subset is not None and not _keeps(subset, site)


def _keeps(condition: Node, site: str) -> bool:
    if not names_sites(condition):
        return True
    if is_test(condition):
        is_named = site.lower() in _stated_names(condition)
        return not is_named if condition.is_call("!=") else is_named
    answers = [_keeps(operand, site) for operand in condition.arguments]
    if condition.is_call("!"):
        return not answers[0]
    return any(answers) if condition.is_call("|") else all(answers)


def _stated_names(test: Node) -> list[str]:
    others = [side for side in test.arguments if not side.is_constant(SITE)]
    if is_test(test) and len(test.arguments) == 2 and len(others) == 1:
        (stated,) = others
        is_list = test.is_call("%in%") and stated is test.arguments[1] and stated.is_call("c")
        names = stated.arguments if is_list else (stated,)
        if all(name.kind == "Text" for name in names):
            return [name.name.lower() for name in names]
    remedy = 'write .site != "north", or .site %in% c("north", "south")'
    raise FormulaError(f"{test.text}: a subset can only compare .site with names in quotes; {remedy}")
