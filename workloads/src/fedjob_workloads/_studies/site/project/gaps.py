"""Find the columns whose missing values can make a study's rows differ from those of earlier analyses.

This reads only the formula and the ledger, which has what accepted analyses have shown. Columns go by their keys.
"""

from typing import NamedTuple

from fedjob_workloads._studies.schemas.needed import needed_columns
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.declared import Declared
from fedjob_workloads._tables.formula.tree import column
from fedjob_workloads._tables.pooled.ledger import Ledger


class Gaps(NamedTuple):
    """The columns that may have gaps."""

    own: tuple[str, ...] = ()
    """Those of this study."""
    earlier: tuple[str, ...] = ()
    """Those for which earlier analyses have left out rows that this study has."""
    accepted: frozenset[str] = frozenset()
    """The variables that earlier analyses have had. If one fails now, the cause is in the rows."""
    can_amend: bool = False
    """True until the project's first analysis, after which its sample is fixed."""


def gaps_of(selection: Selection, declared: Declared, ledger: Ledger) -> Gaps:
    """Return the columns that may have gaps, without those that are known to have none."""
    incomplete = [key for key in declared.keys if key not in declared.complete and ledger.has_gaps.get(key, True)]
    possible = [key for key in incomplete if parts.missing(column(key)) not in ledger.empty]
    used = needed_columns(selection)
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
        own=tuple(key for key in used if key in possible),
        earlier=tuple(key for key in possible if key in required_before.difference(used, in_subset)),
        accepted=frozenset(part.expression for each in ledger.columns for part in each if part.role == "level"),
        can_amend=ledger.is_tentative or not (ledger.columns or ledger.has_unlisted_sums),
    )
