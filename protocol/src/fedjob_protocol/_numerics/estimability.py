"""Newton's step when some coefficients have no estimate.

A column is *aliased* if it follows from earlier ones; as in R, it is left out. A direction is *flat* if the likelihood
has its maximum at infinity there, as for a category without events. The steps follow it until its rows have no weight
left, which leaves the other coefficients at their limits (Geyer, Electronic Journal of Statistics 3, 2009).
"""

from typing import Any, Final, NamedTuple

import numpy as np

from fedjob_protocol._numerics.array_types import Floats

ALIASED: Final = 1e-11
"""The share of a column's information that earlier columns must leave. Sums of products have no more digits."""
FLAT: Final = 1e-9
"""The share of its first information below which a direction can be flat."""
_NO_GAIN: Final = 1e-7
_ROUNDING: Final = 1e-13
_INVOLVED: Final = 1e-5


class Basis(NamedTuple):
    """Coordinates in which the information at the start is the identity."""

    directions: Floats
    """A column for each parameter that is not aliased. The rows of aliased parameters are zero."""
    causes: Floats
    """A row for each aliased parameter, with 1 for those that it follows from."""


class Step(NamedTuple):
    """Newton's step within the directions that are not flat."""

    change: Floats
    gain: float
    """Its squared length in standard errors."""
    covariance: Floats
    flat: Floats
    """The flat directions, as columns."""


def basis_of(information: Floats, rows: int) -> Basis:
    """Orthonormalise the parameters of standardised columns in their order."""
    size, causes, rank = len(information), [], 0
    directions = np.zeros((size, size))
    for at, direction in enumerate(np.eye(size)):
        for _ in range(2):  # the second pass removes the rounding of the first
            direction -= directions[:, :rank] @ (directions[:, :rank].T @ (information @ direction))  # noqa: PLW2901
        rest = direction @ information @ direction
        if rest > ALIASED * information[at, at] + _ROUNDING * rows:
            directions[:, rank], rank = direction / np.sqrt(rest), rank + 1
        else:
            causes.append((np.abs(direction) > _INVOLVED) & (np.arange(size) < at))
    return Basis(directions[:, :rank], np.array(causes, dtype=float).reshape(len(causes), size))


def newton_step(directions: Floats, score: Floats, information: Floats) -> Step:
    """Return the step. Where the likelihood is not concave, it still leads uphill."""
    values, vectors = np.linalg.eigh(directions.T @ information @ directions)
    axes, values = directions @ vectors, np.maximum(np.abs(values), _ROUNDING)
    slopes = score @ axes
    is_flat = (values < FLAT) & (slopes**2 / values < _NO_GAIN)
    inverse = np.where(is_flat, 0.0, 1 / values)
    return Step(axes @ (inverse * slopes), float(inverse @ slopes**2), (axes * inverse) @ axes.T, axes[:, is_flat])


def are_unbounded(directions: Floats, flat: Floats, to_units: Floats) -> Any:
    """Return for each coefficient, in the units of the files, whether a flat direction changes it."""
    return np.linalg.norm(to_units @ flat, axis=1) > _INVOLVED * np.linalg.norm(to_units @ directions, axis=1)
