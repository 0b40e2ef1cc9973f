"""The columns of ``ns(x, knots, Boundary.knots)``: a natural cubic spline, in the basis that R uses.

Such a spline is a cubic polynomial between its *knots*, and a straight line beyond the outer two. Any basis gives the
same curve, but only R's gives R's single coefficients. A site computes it when it builds its model matrix.

The knots 30, 50, 65 and 85 have six cubic B-splines. One is dropped for the intercept, and two more dimensions go to
the condition that the curvature is 0 at 30 and at 85. That leaves three columns, which are all 0 at 30.
"""

from collections.abc import Sequence

import numpy as np

from fedjob_protocol._numerics.array_types import Floats


def natural_spline(x: Floats, knots: Sequence[float]) -> Floats:
    """Return the basis at some values, as ``(len(knots) - 1, len(x))``. ``knots`` include the outer two."""
    low = knots[0]
    high = knots[-1]
    ends = np.array([low, high])
    padded_knots = np.array([low, low, low, *knots, high, high, high])
    # Beyond an end, each function continues along its tangent there. Between the ends, x - inside is 0.
    inside = np.clip(x, low, high)
    nearer_end = (x > inside).astype(int)  # a position in `ends`
    end_slopes = _b_splines(ends, padded_knots, derivative=1)
    basis = _b_splines(inside, padded_knots, derivative=0) + end_slopes[:, nearer_end] * (x - inside)

    # The first function is dropped for the intercept. Adding zero turns -0.0 into 0.0, since QR goes by that sign and
    # would give another basis than R's.
    end_curvatures = _b_splines(ends, padded_knots, derivative=2)[1:] + 0.0
    # The columns of Q after the first two are orthogonal to the curvatures at both ends.
    without_curvature = np.linalg.qr(end_curvatures, mode="complete").Q[:, 2:]
    return np.asarray(without_curvature.T @ basis[1:])


def _b_splines(x: Floats, knots: Floats, derivative: int) -> Floats:
    """Return a derivative of the cubic B-splines, as ``(len(knots) - 4, len(x))``.

    Those of degree 0 mark the interval of each value. Each higher degree blends two neighbours, or for a derivative
    subtracts them (de Boor, "A Practical Guide to Splines", 2001, chapters 9 and 10).
    """
    last_interval = len(knots) - 5  # the highest knot occurs four times, and belongs to the interval before it
    interval = np.minimum(np.searchsorted(knots, x, side="right") - 1, last_interval)
    basis: Floats = (np.arange(len(knots) - 1)[:, None] == interval) * 1.0
    for degree in (1, 2, 3):
        widths = knots[degree:] - knots[:-degree]
        shares = basis / np.where(widths > 0, widths, 1.0)[:, None]  # a function without width is 0 anyway
        if degree > 3 - derivative:  # the last steps each take one derivative
            basis = degree * (shares[:-1] - shares[1:])
        else:
            starts = knots[: -degree - 1, None]
            ends = knots[degree + 1 :, None]
            basis = (x - starts) * shares[:-1] + (ends - x) * shares[1:]
    return basis
