"""Store the covariance of a model's coefficients, with the smallest group of rows that it describes.

The inverse of the covariance has a sum for each two columns. In a linear model, those of two factors count the rows of
their table. In a logistic one, a cell with one patient has that patient's risk. The report therefore needs the size of
the smallest cell. It follows from the fit's first step, in which all rows weigh the same.
"""

from typing import Final

import numpy as np

from fedjob_protocol._formula.terms import Term
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._schemas.study_effects import Covariance
from fedjob_workloads._studies.effects.contrasts import Fitted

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
    """Return ``None`` if the model's baselines have centred its sums, so that they count nothing."""
    design = fitted.design
    directions = fitted.memory.get("directions", np.zeros((0, 0)))[: len(design)]
    kept = np.flatnonzero(directions.any(axis=1))  # the others are aliased
    is_centred = not design.has_intercept and any(column.centre for column in design.columns)
    if is_centred or not len(kept):
        return None
    # The directions have made the first information the identity, and each standardised column has the mean square 1.
    information = np.linalg.pinv(directions[kept] @ directions[kept].T, hermitian=True)
    from_units = np.linalg.inv(design.to_units[np.ix_(kept, kept)])
    products = from_units.T @ information @ from_units * rows / information[0, 0]
    columns = [design.columns[position] for position in kept]
    # Without an intercept, the levels of the first factor add up to 1.
    spanning = next((column.term for column in columns if all(factor.levels for factor in column.factors)), None)
    constant = np.array([column.term == spanning for column in columns], dtype=float)
    is_flag = np.isclose(np.diagonal(products), products @ constant, rtol=1e-6)  # only for 0 and 1 is x² = x
    flags: dict[Term, list[Floats]] = {}
    for position in np.flatnonzero(is_flag):
        flags.setdefault(columns[position].term, []).append(np.eye(len(kept))[position])
    references = [constant - np.sum(levels, axis=0) for levels in flags.values()]
    groups = np.array([constant, *references, *(level for levels in flags.values() for level in levels)])
    cells = groups @ products @ groups.T
    # Offsets and weights make these sums approximate.
    return min((max(round(cell), 1) for cell in cells[cells > 1e-3].tolist()), default=None)
