"""The natural cubic spline in the basis of R's ``ns``, so that single coefficients are R's too."""

from collections.abc import Sequence

import numpy as np

from fedjob_protocol._numerics.array_types import Floats


def natural_spline(x: Floats, knots: Sequence[float]) -> Floats:
    """Return a row for each function of the basis. ``knots`` include the two beyond which the spline is linear."""
    padded, ends = np.array([*[knots[0]] * 3, *knots, *[knots[-1]] * 3]), np.array([knots[0], knots[-1]])
    inside = np.clip(x, knots[0], knots[-1])
    basis = _b_splines(inside, padded, 0) + _b_splines(ends, padded, 1)[:, (x > inside).astype(int)] * (x - inside)
    # Without the first function there is no intercept. Adding zero removes -0.0, which would flip a reflection.
    rotation = np.linalg.qr(_b_splines(ends, padded, 2)[1:] + 0.0, mode="complete").Q
    return np.asarray(rotation[:, 2:].T @ basis[1:])


def _b_splines(x: Floats, knots: Floats, derivative: int) -> Floats:
    """Return a derivative of the cubic B-splines (de Boor, "A Practical Guide to Splines", 2001, chapters 9 and 10)."""
    interval = np.minimum(np.searchsorted(knots, x, side="right") - 1, len(knots) - 5)
    basis: Floats = (np.arange(len(knots) - 1)[:, None] == interval) * 1.0
    for degree in (1, 2, 3):
        widths = knots[degree:] - knots[:-degree]
        shares = basis / np.where(widths > 0, widths, 1.0)[:, None]
        if degree > 3 - derivative:
            basis = degree * (shares[:-1] - shares[1:])
        else:
            basis = (x - knots[: -degree - 1, None]) * shares[:-1] + (knots[degree + 1 :, None] - x) * shares[1:]
    return basis
