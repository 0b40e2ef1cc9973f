"""Find the columns that a model takes as *factors*, that is, as categories even if they have numbers.

A plan has one survey of the sites' columns. If one model has ``factor(dose)`` and another ``dose``, the survey lists
the levels of that column, and the second model must still take it as a number.
"""

from collections.abc import Mapping

from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula import functions


def factor_columns(selection: Selection) -> frozenset[str]:
    """Return the columns whose levels a model needs, or which it relabels, as in ``factor(x, labels = …)``."""
    parameters = selection.parameters
    trees = filter(None, (parameters.formula, parameters.propensity, *selection.variables))
    calls = [node for tree in trees for node in tree.walk() if node.is_call(*functions.FACTORS)]
    keys = [functions.source_column(functions.bound(call)["x"]) for call in calls]
    return selection.categorical.union(filter(None, keys))


def declared_factors(selection: Selection) -> frozenset[str]:
    """Return the columns that a model needs with their categories in ``privacy.columns``."""
    return selection.categorical | (factor_columns(selection) - selection.plain)


def factors_by_model(selections: Mapping[str, Selection]) -> dict[str, frozenset[str]]:
    """Return the factors of each model. A column that one only describes is a factor if it is one in any other."""
    categorical = {key for selection in selections.values() for key in selection.categorical}
    factors = {}
    for name, selection in selections.items():
        described = {key for node in selection.described if node.kind == "Column" for key in node.columns}
        modelled = {key for node in selection.required for key in node.columns}
        factors[name] = factor_columns(selection) | (categorical & (described - modelled))
    return factors


def factors_of_others(selections: Mapping[str, Selection]) -> dict[str, frozenset[str]]:
    """Return, for each model, the columns that only other models take as factors."""
    own = factors_by_model(selections)
    of_any = frozenset[str]().union(*own.values())
    return {name: of_any - keys for name, keys in own.items()}
