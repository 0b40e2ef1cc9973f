"""Store the covariance of a model's coefficients, with the smallest group of rows that it describes.

The inverse of the covariance has a sum for each two columns. In a linear model, those of two factors count the rows of
their table. In a logistic one, a cell with one patient has that patient's risk. The report therefore needs the size of
the smallest cell. It follows from the fit's first step, in which all rows weigh the same.

That is not so in a model with baselines. An ordinal one weights the rows by their outcome, a Cox model centres its sums
within risk sets, and ``strata(.site)`` within sites. Their cells can only be estimated, with a margin.
"""

from itertools import combinations
from typing import Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.design.model_matrix import Column
from fedjob_workloads._studies.effects.contrasts import Fitted
from fedjob_workloads._studies.schemas.effects import Covariance
from fedjob_workloads._tables.formula.terms import Term

MAX_SIZE: Final = 100
MAX_SIZE_BESIDE_CURVES: Final = 60
"""The parameters for which the results have room, at about 23 bytes for each pair."""


def stored_covariance(fitted: Fitted, rows: int, room: float, *, has_curves: bool) -> Covariance:
    """Return the covariance in the units of the files. ``room`` is this model's share of the usual size of results."""
    estimates = fitted.estimates
    most = int(room**0.5 * (MAX_SIZE_BESIDE_CURVES if has_curves else MAX_SIZE))
    if len(estimates.names) > most:
        return Covariance(reason=f"the results have room only for that of {most} coefficients")
    entries = estimates.covariance.astype(object)
    entries[list(estimates.reasons), :] = None
    entries[:, list(estimates.reasons)] = None
    triangle = tuple(tuple(entries[row, : row + 1]) for row in range(len(estimates.names)))
    return Covariance(lower_triangle=triangle, smallest_cell=_smallest_cell(fitted, rows))


def _smallest_cell(fitted: Fitted, rows: int) -> int | None:
    design = fitted.design
    directions = fitted.memory.get("directions", np.zeros((0, 0)))
    estimable = np.flatnonzero(directions.any(axis=1))  # the others are aliased
    is_centred = not design.has_intercept and any(column.centre for column in design.columns)
    kept = estimable[estimable < len(design)]
    if not len(kept):
        return None
    # The directions have made the first information the identity, and each standardised column has the mean square 1.
    used = directions[estimable if is_centred else kept]
    information = np.linalg.pinv(used @ used.T, hermitian=True)[: len(kept), : len(kept)]
    columns = [design.columns[position] for position in kept]
    if is_centred:
        products = rows * _mean_products(information, columns)
        columns = [Column(), *columns]
    else:
        from_units = np.linalg.inv(design.to_units[np.ix_(kept, kept)])
        products = from_units.T @ information @ from_units * rows / information[0, 0]
    groups = _groups(columns, products, rows)
    if is_centred:
        return _estimated_cell(groups, products, rows)
    stacked = np.concatenate([*groups.values()])
    cells = stacked @ products @ stacked.T
    # Offsets and weights make these sums approximate.
    return min((max(round(cell), 1) for cell in cells[cells > 1e-3].tolist()), default=None)


def _mean_products(information: Floats, columns: list[Column]) -> Floats:
    """Return the mean product of each two columns, after a first column of ones, from their correlations."""
    scales = np.array([column.scale for column in columns]) / np.sqrt(np.diagonal(information))
    means = np.array([1.0, *(column.centre for column in columns)])
    products = np.outer(means, means)
    products[1:, 1:] += information * np.outer(scales, scales)
    return products


def _groups(columns: list[Column], products: Floats, rows: int) -> dict[Term, Floats]:
    """Return for each term with groups the combinations of columns that flag them. The reference is the first."""
    # Without an intercept, the levels of the first factor add up to 1.
    spanning = next((column.term for column in columns if all(factor.levels for factor in column.factors)), None)
    constant = np.array([column.term == spanning for column in columns], dtype=float)
    flags: dict[Term, list[Floats]] = {}
    for column, unit in zip(columns, np.eye(len(columns)), strict=True):
        lower_code = np.floor(unit @ products @ constant / rows)  # 1 for the codes 1 and 2
        flag = unit - lower_code * constant
        is_flag = np.isclose(flag @ products @ flag, flag @ products @ constant, rtol=1e-6)  # x² = x for 0 and 1
        if column.term and is_flag:
            flags.setdefault(column.term, []).append(flag)
    groups = {term: np.array([constant - np.sum(levels, axis=0), *levels]) for term, levels in flags.items()}
    return {(): constant[None], **groups}


def _estimated_cell(groups: dict[Term, Floats], products: Floats, rows: int) -> int:
    """Return the smallest cell, less twice the deviation that chance gives it. An empty one counts as small."""
    sizes = {term: flags @ products[0] for term, flags in groups.items()}  # these are exact
    cells = [size for of_term in sizes.values() for size in of_term.tolist() if size > 0.5]
    variances = {term: (size / rows * (1 - size / rows)).clip(0) for term, size in sizes.items()}
    for first, second in combinations(groups, 2):
        if set(first) <= set(second) or set(second) <= set(first):  # their cells are empty, or counted elsewhere
            continue
        margins = 2 * np.sqrt(rows * np.outer(variances[first], variances[second]))
        cells.append((groups[first] @ products @ groups[second].T - margins).min())
    return max(round(float(min(cells))), 1)
