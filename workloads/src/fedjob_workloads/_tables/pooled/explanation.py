"""Show that a column adds nothing to the accepted ones, as ``men`` adds nothing to ``everyone`` and ``women``.

It is not enough that each site finds some combination, since the coefficients could differ between sites. A flag that
is 1 for all patients of one small site would pass that test. So the coefficients come from made-up rows, which are the
same everywhere, and each site then confirms them on its real rows. Poor made-up rows only cause refusals.
"""

from collections.abc import Mapping, Sequence
from typing import TypeAlias

import numpy as np

from fedjob_workloads._tables.pooled.algebra import DISTINCT, ROUNDING, are_new, scales_of, triangle_of
from fedjob_workloads._tables.pooled.ledger import Column
from fedjob_workloads._tables.pooled.submission import ColumnSource

Relation: TypeAlias = Mapping[Column, float]
"""The coefficients of the columns that add up to another one."""


def relations(made_up: ColumnSource, accepted: Sequence[Column], columns: Sequence[Column]) -> dict[Column, Relation]:
    """Return the relation of each column that is a combination of accepted ones. Earlier ones are preferred."""
    if not columns or not len(made_up):
        return {}
    matrix = made_up.matrix([*accepted, *columns])
    scales = scales_of(matrix)
    triangle = triangle_of(matrix / scales)
    first = len(accepted)
    used = np.flatnonzero(are_new(triangle[:, :first])).tolist()
    coefficients = np.linalg.lstsq(triangle[:, used], triangle[:, first:])[0]  # (used, columns)
    misfits = np.linalg.norm(triangle[:, first:] - triangle[:, used] @ coefficients, axis=0)

    found: dict[Column, Relation] = {}
    for column, misfit, weights, scale in zip(columns, misfits, coefficients.T, scales[first:], strict=True):
        if misfit < DISTINCT and made_up.can_compute([column]):
            found[column] = {
                accepted[position]: float(weight * scale / scales[position])
                for position, weight in zip(used, weights, strict=True)
                if abs(weight) > ROUNDING
            }
    return found


def holds(rows: ColumnSource, column: Column, relation: Relation) -> bool:
    """Return whether a relation is true in every row, apart from rounding."""
    difference = rows.column(column)
    magnitude = np.abs(difference)
    for other, coefficient in relation.items():
        summand = coefficient * rows.column(other)
        difference -= summand
        magnitude += np.abs(summand)
    return bool((np.abs(difference) <= ROUNDING * magnitude.max(initial=0)).all())
