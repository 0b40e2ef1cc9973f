"""Find the columns whose missing values can make a study's rows differ from those of earlier analyses.

This reads only the formula and the ledger, which has what accepted analyses have shown. Columns go by their keys.
"""

from typing import NamedTuple

from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.declared import Declared
from fedjob_workloads._studies.site.sample import expressions
from fedjob_workloads._tables.formula.functions import joined_conditions, unwrapped
from fedjob_workloads._tables.formula.tree import Node, column
from fedjob_workloads._tables.pooled.ledger import Ledger


class Gaps(NamedTuple):
    """The columns that may have gaps."""

    own: tuple[str, ...] = ()
    """Those of this study."""
    earlier: tuple[str, ...] = ()
    """Those for which earlier analyses have left out rows that this study has."""


def gaps_of(selection: Selection, declared: Declared, ledger: Ledger) -> Gaps:
    """Return the columns that may have gaps, without those that are known to have none."""
    incomplete = [key for key in declared.keys if key not in declared.complete]
    possible = [key for key in incomplete if parts.missing(column(key)) not in ledger.empty]
    used = [key for node in selection.required if not _merges_gaps(node) for key in sorted(node.columns)]
    subset = selection.parameters.subset
    in_subset = subset.columns if subset else frozenset()
    # The ledger stores the flag of an analysis's rows only if it differs from the earlier ones.
    row_flags = [flag for flag in ledger.columns if all(part.role in ("known", "until") for part in flag)]
    required_before = {
        key
        for flag in row_flags
        for part in flag
        if part.role == "known"
        for key in parts.parsed(part.expression).columns
    }
    return Gaps(
        own=tuple(key for key in dict.fromkeys(used) if key in possible),
        earlier=tuple(key for key in possible if key in required_before.difference(used, in_subset)),
    )


def only_drops_gaps(subset: Node) -> bool:
    """Return whether a subset is like ``!is.na(bmi) & !is.na(crp)``."""
    conditions = joined_conditions(subset)
    return all(each.is_call("!") and unwrapped(each.arguments[0]).is_call("is.na") for each in conditions)


def _merges_gaps(variable: Node) -> bool:
    """Return whether a variable is a condition that is false for a gap."""
    variable = unwrapped(variable)
    if variable.is_call("&"):
        return any(node.is_call("is.na") for node in expressions(variable))
    return variable.is_call("%in%")
