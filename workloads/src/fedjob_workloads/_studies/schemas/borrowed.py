"""Choose the variables that Table 1 *borrows* from the further models of a plan.

The main model is often the crude one, while a reader needs the confounders of the weighted one. Only models with the
main subset lend variables, so that no column is described for patients whom the plan does not ask about it.
"""

from collections.abc import Iterable, Iterator

from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.derived import visible_columns
from fedjob_workloads._tables.formula.terms import distinct
from fedjob_workloads._tables.formula.tree import Node


def borrowed_variables(main: Selection, further: Iterable[Selection]) -> tuple[Node, ...]:
    """Return the confounders of propensity formulas, and the labelled factors of columns in ``describe``."""
    if main.parameters.has_dot:  # it has all columns
        return ()
    known = {node.key for node in main.variables}
    modelled = {key for node in main.required for key in node.columns}
    lenders = (model for model in further if model.parameters.subset == main.parameters.subset)
    borrowed = []
    for node in distinct(node for model in lenders for node in _offered(model, main)):
        # A factor of one of the main model's columns would change how that model reads it.
        recodes = any(part.is_call(*functions.FACTORS) and part.columns & modelled for part in node.walk())
        if node.key not in known and not recodes:
            borrowed.append(node)
    return tuple(borrowed)


def _offered(model: Selection, main: Selection) -> Iterator[Node]:
    for term in model.treatment_model.terms if model.treatment_model else ():
        for variable in term:
            yield from [variable] if _has_stated_levels(variable) else visible_columns(variable)
    described = {functions.source_column(node) for node in main.described}
    yield from (node for node in model.modelled if _has_stated_levels(node) and node.columns <= described)


def _has_stated_levels(variable: Node) -> bool:
    return variable.is_call(*functions.FACTORS) and functions.source_column(variable) is None
