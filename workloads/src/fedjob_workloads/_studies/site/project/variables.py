"""Say which columns and groups a study's variables give, from the formula and the project's declarations alone."""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import product as combinations_of

import numpy as np

from fedjob_client.errors import RefusedError
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.declared import Declared
from fedjob_workloads._studies.site.project.parts import Grouping
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.functions import Levels, source_column
from fedjob_workloads._tables.formula.tree import Node, column
from fedjob_workloads._tables.pooled.judge import MAX_COLUMNS
from fedjob_workloads._tables.pooled.ledger import EVERYONE, Column, Part, product, unique
from fedjob_workloads._tables.pooled.refusals import too_many_columns
from fedjob_workloads._tables.site.cells import is_binary


def crossed(groupings: Iterable[Sequence[Column]]) -> Grouping:
    """Return each product of one column from every grouping; raise `RefusedError` if they are too many."""
    different = list(dict.fromkeys(map(tuple, groupings)))
    if math.prod(map(len, different)) > MAX_COLUMNS:
        raise RefusedError(too_many_columns(MAX_COLUMNS))
    return unique(product(*columns) for columns in combinations_of(*different))


@dataclass(frozen=True, slots=True)
class Variables:
    """The coding of a study's variables. Columns go by their keys."""

    declared: Declared
    categorical: frozenset[str]
    """The columns whose levels the job counts."""
    two_valued: frozenset[str]
    """The columns that have two values, which the project does not declare."""

    def levels(self, node: Node) -> Levels:
        """Return the levels of a variable; none for a measurement."""
        key = source_column(node)
        if key is None:
            return functions.levels(node, self.declared.levels.get) or ()
        levels = self.declared.levels.get(key, ())
        return levels if key in self.categorical or len(levels) <= 2 else ()

    def is_factor(self, node: Node) -> bool:
        """Return whether a variable divides the rows into groups."""
        return bool(self.levels(node)) or source_column(node) in self.two_valued

    def is_date(self, node: Node) -> bool:
        """Return whether a variable is a column of dates, of which no sum leaves a site."""
        return self.declared.is_date(source_column(node) or "")

    def columns(self, node: Node) -> Grouping:
        """Return the columns of a variable in a model, also that of its reference level."""
        if levels := self.levels(node):
            return parts.level_flags(node, levels)
        if node.is_call("ns"):
            count = len(functions.knots(node)) - 1
            return tuple((Part("spline", node.key, str(position)),) for position in range(count))
        return () if self.is_date(node) else (parts.value(node),)

    def described(self, node: Node) -> Grouping:
        """Return the weights in a variable's summary: its known rows, its levels and its numbers."""
        key = source_column(node)
        has_numbers = node.is_call("ns") or (key in self.declared.levels and not self.declared.is_category(key or ""))
        return unique([self.known(node), *self.columns(node), *([parts.value(node)] if has_numbers else [])])

    def known(self, node: Node) -> Column:
        """Return the flag of the rows in which a variable has a value."""
        node = parts.bare(node)
        if node.kind == "Column" and node.columns <= self.declared.complete:
            return EVERYONE
        is_comparison = node.is_call(*functions.COMPARISONS)
        if is_comparison and all(side.kind in ("Column", "Number", "Text") for side in node.arguments):
            return product(*(self.known(side) for side in node.arguments if side.columns))
        return (Part("known", node.key),)

    def groupings(self, *variables: Node) -> list[Grouping]:
        """Return the factors among some variables or within their arithmetic, and the sides of each bend."""
        found = []
        for variable in variables:
            for node in parts.arithmetic(variable):
                if self.levels(node):
                    found.append(self.columns(node))
                elif self.is_factor(node):  # whichever its two values are, these columns tell them apart
                    found.append((EVERYONE, parts.value(node)))
                elif not node.is_call("ns"):
                    found += map(parts.level_flags, parts.hidden_conditions(node))
        return list(dict.fromkeys(found))


def own_variables(columns: Mapping[str, Values], categorical: Collection[str]) -> Variables:
    """Return the coding that one site's rows give, for a study without a project's declarations."""
    kinds = {key: Kind.DATE if values.kind == "Date" else Kind.NUMBER for key, values in columns.items()}
    factors = {key: values for key, values in columns.items() if values.kind == "Category" or key in categorical}
    levels = {key: values.as_category(column(key)).levels for key, values in factors.items()}
    numbers = {key: values.data for key, values in columns.items() if kinds[key] is Kind.NUMBER}
    two_valued = frozenset(key for key, data in numbers.items() if is_binary(data[~np.isnan(data)]))
    declared = Declared(columns, kinds, {key: levels.get(key, ()) for key in columns})
    return Variables(declared, frozenset(declared.levels), two_valued)
