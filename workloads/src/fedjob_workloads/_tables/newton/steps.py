"""Take a step of Newton's method for a regression, also when some coefficients have no estimate.

The strategy Newton and the studies call `basis_of` once, and then `advance` with the totals of each round: the
*score* (the gradient of the log-likelihood) and the *information* (minus its second derivatives).

A column is *aliased* if it follows from earlier ones; as in R, it is left out. With the columns intercept, ``male`` and
``female``, the third is the first less the second. So the rank is 2, and the causes of ``female`` are ``[1, 1, 0]``.

A direction is *flat* if the likelihood has its maximum at infinity there, as for a category without events. The steps
follow it until its rows have no weight left, which leaves the other coefficients at their limits (Geyer, Electronic
Journal of Statistics 3, 2009).

The *gain* of a step is the decrease of the deviance that it promises. All columns are *standardised*: they are scaled,
so that one threshold suits them all.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import numpy as np

from fedjob_protocol._numerics.array_types import Floats

ALIASED: Final = 1e-11
"""A column is aliased if earlier ones leave less than this share of its information. Less may be only rounding."""
FLAT: Final = 1e-9
"""A direction can be flat once its information has fallen below this share of its value at the start."""
MAX_STEPS: Final = 80
"""The steps after which a fit counts as not converged. Following a flat direction takes dozens."""
CONVERGED: Final = 1e-15
"""The gain below which the estimates are final."""
STALLED: Final = 1e-10
"""The gain below which a step that is hardly shorter than the last one comes from rounding."""
LONGEST_STEP: Final = 5.0
"""The most that a step changes a standardised coefficient, unless these are large already."""
_NO_GAIN: Final = 1e-7
"""The gain along a direction below which following it further changes nothing."""
_ROUNDING: Final = 1e-13
"""The information per row that may be only rounding."""
_INVOLVED: Final = 1e-5
"""The weight from which a parameter counts as part of a direction."""


class ColumnBasis(NamedTuple):
    """Coordinates in which the information at the start is the identity."""

    directions: Floats
    """``(parameters, rank)``: a column for each parameter that is not aliased. The rows of aliased ones are zero."""
    causes: Floats
    """``(aliased, parameters)``: a row for each aliased parameter, with 1 for those that it follows from."""


class Derivatives(NamedTuple):
    """A likelihood of all sites at one point."""

    loss: float
    """Half the deviance."""
    score: Floats
    information: Floats


class NewtonStep(NamedTuple):
    """Newton's step within the directions that are not flat."""

    change: Floats
    """``(parameters,)``: the amounts to add to the parameters."""
    gain: float
    """The squared length of the step in standard errors, which is also the expected decrease of the deviance."""
    covariance: Floats
    """``(parameters, parameters)``: the inverse of the information."""
    flat: Floats
    """``(parameters, flat directions)``: the directions that the step leaves out."""


def basis_of(information: Floats, rows: int) -> ColumnBasis:
    """Orthonormalise the parameters of standardised columns in their order, by the method of Gram and Schmidt."""
    size = len(information)
    directions = np.zeros((size, size))
    causes = []
    rank = 0
    for position, direction in enumerate(np.eye(size)):
        earlier = directions[:, :rank]
        for _ in range(2):  # the second pass removes the rounding of the first
            direction -= earlier @ (earlier.T @ (information @ direction))  # noqa: PLW2901
        remaining_information = direction @ information @ direction
        threshold = ALIASED * information[position, position] + _ROUNDING * rows
        if remaining_information > threshold:
            directions[:, rank] = direction / np.sqrt(remaining_information)
            rank += 1
        else:
            is_earlier = np.arange(size) < position
            causes.append((np.abs(direction) > _INVOLVED) & is_earlier)
    return ColumnBasis(directions[:, :rank], np.array(causes, dtype=float).reshape(len(causes), size))


def advance(
    memory: Mapping[str, Any], parameters: Floats, derivatives: Derivatives, rows: int, *, is_least_squares: bool
) -> dict[str, Any]:
    """Return the entries of a fit's memory that change: for a halved step, for the result, or for a new step.

    The memory begins with `ColumnBasis`. ``at`` are the parameters of the next evaluation, and ``accepted`` the last
    that lowered the ``loss``. Only the result has ``estimate``, ``covariance`` and ``flat``.
    """
    loss, score, information = derivatives
    is_first = "loss" not in memory
    if not is_first and not is_least_squares:
        rounding = 1e-10 * (rows + abs(memory["loss"]))
        if loss > memory["loss"] + rounding:  # the last step went too far
            return {"at": (parameters + memory["accepted"]) / 2}

    change, gain, covariance, flat = newton_step(memory["directions"], score, information)
    has_converged = gain < CONVERGED or has_stalled(gain, memory.get("gain", np.inf))
    is_final = not is_first if is_least_squares else has_converged  # least squares needs one more for its residuals
    if is_final:
        return {"at": parameters, "estimate": parameters + change, "loss": loss, "covariance": covariance, "flat": flat}
    if not is_least_squares:
        change = capped(change, parameters)
    return {"at": parameters + change, "accepted": parameters, "loss": loss, "gain": gain}


def newton_step(directions: Floats, score: Floats, information: Floats) -> NewtonStep:
    """Divide the score by the information, along each principal axis of the information that is not flat.

    With one parameter, the score 6 and the information 4, the change is 1.5, the gain 9, and the covariance 0.25.
    """
    eigenvalues, eigenvectors = np.linalg.eigh(directions.T @ information @ directions)
    axes = directions @ eigenvectors
    # With absolute values, the step leads uphill also where the likelihood is not concave.
    curvatures = np.maximum(np.abs(eigenvalues), _ROUNDING)
    slopes = score @ axes
    is_flat = (curvatures < FLAT) & (slopes**2 / curvatures < _NO_GAIN)
    variances = np.where(is_flat, 0.0, 1 / curvatures)
    return NewtonStep(
        change=axes @ (variances * slopes),
        gain=float(variances @ slopes**2),
        covariance=(axes * variances) @ axes.T,
        flat=axes[:, is_flat],
    )


def has_stalled(gain: float, previous_gain: float) -> bool:
    """Return whether tiny steps have stopped shrinking, so that further ones would only follow rounding errors."""
    return previous_gain * 0.7 < gain < STALLED


def capped(change: Floats, parameters: Floats) -> Floats:
    """Shorten a wild step at once. Halving it until the loss falls would take a round each time."""
    longest = max(LONGEST_STEP, 2 * np.abs(parameters).max())
    share: float = min(1.0, longest / np.abs(change).max())
    return change * share


def are_unbounded(directions: Floats, flat: Floats, to_units: Floats) -> Any:
    """Return for each coefficient whether a flat direction changes it, so that it has no finite estimate.

    The matrix ``to_units`` converts standardised coefficients to those for the columns as the sites' files have them.
    """
    change_along_flat = np.linalg.norm(to_units @ flat, axis=1)
    change_along_all = np.linalg.norm(to_units @ directions, axis=1)
    return change_along_flat > _INVOLVED * change_along_all
