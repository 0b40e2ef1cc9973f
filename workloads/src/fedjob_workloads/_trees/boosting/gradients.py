"""Compute each row's gradient and curvature at a site, and round them once to integers.

For a number, the gradient is the error, margin less label, and the curvature is 1. For two classes and the probability
q, gradient and curvature are q - label and q (1 - q): a row of class 1 at the margin 0 has -0.5 and 0.25. A site
computes them once in a round, as a pair of integers for each row.

A regression also needs the magnitude of its errors, and the mean label. The last three functions give these. A sum that
might overflow travels as a high and a low part, its *limbs*.
"""

from dataclasses import dataclass
from typing import Final

import numpy as np

from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.running import compiled, even_slices, map_in_threads, useful_threads
from fedjob_workloads._trees.boosting.units import MAGNITUDES, Units

_LIMB_BITS: Final = 31
_PIECE: Final = 1 << 16
"""The number of margins whose exponentials stay in the processor's cache."""


@dataclass(frozen=True, slots=True)
class Gradients:
    """The rounded gradients and curvatures of a site's rows in one round."""

    units: Units
    pairs: Array
    """``(outputs, rows, 2)``: the gradient, and the curvature with a count of 1 in its low bits."""
    excess: int
    """The number of rows whose gradient is too large for the units. They add none."""
    loss: tuple[int, int]
    """The two limbs of the loss of all rows."""


def gradients_of(
    margins: Array, labels: Array, weights: Array, units: Units, *, to_loss: float, out: Array, threads: int
) -> Gradients:
    """Write the pairs to ``out``, for margins of the shape ``(outputs, rows)`` and a weight for each class.

    ``to_loss`` is the factor that brings a row's loss, or the error of a number, below 1.
    """
    kernels = compiled()
    threads = useful_threads(threads, margins.size)
    to_gradient = 1 / units.gradient
    to_curvature = 1 / units.curvature
    largest_gradient = 2.0**units.magnitude
    factors = np.array([to_gradient, to_curvature, largest_gradient, to_loss])  # in the order that the kernels read
    is_multiclass = units.classes > 2

    def compute(rows: slice) -> tuple[int, int, int]:
        if is_multiclass:
            return _softmax(margins[:, rows], labels[rows], weights, factors, units.row_bits, out[:, rows])
        arguments = (margins[0, rows], labels[rows], factors, units.row_bits, out[0, rows].reshape(-1))
        if units.is_regression:
            return tuple(kernels.squared_error(*arguments))
        return tuple(kernels.logistic(*arguments, weights))

    pieces = threads
    if is_multiclass:
        pieces = max(threads, margins.size // _PIECE)
    by_piece = map_in_threads(compute, even_slices(len(labels), pieces), threads)
    excess, high, low = map(sum, zip(*by_piece, strict=True))
    return Gradients(units, pairs=out, excess=excess, loss=(high, low))


def _softmax(
    margins: Array, labels: Array, weights: Array, factors: Array, row_bits: int, out: Array
) -> tuple[int, int, int]:
    """Write the pairs of some rows for more than two classes; return their excess, and the limbs of their loss."""
    kernels = compiled()
    classes = labels.astype(np.intp)
    row_weights = weights[classes]
    highest = margins.max(axis=0)  # it is subtracted, so that no exponential overflows
    powers = np.empty(margins.shape)
    totals = np.zeros(len(labels))
    for class_margins, class_powers in zip(margins, powers, strict=True):
        kernels.add_powers(class_margins, highest, class_powers, totals)
    for output, class_powers in enumerate(powers):
        kernels.softmax(class_powers, totals, labels, row_weights, output, factors, row_bits, out[output].reshape(-1))
    # A row's loss is log(total) plus the distance of its true class's margin from the highest.
    shortfalls = highest - margins[classes, np.arange(len(labels))]
    *_, to_loss = factors
    return tuple(kernels.softmax_loss(totals, shortfalls, row_weights, to_loss))


def count_magnitudes(errors: Array) -> Array:
    """Count each error under the first of `MAGNITUDES` that is above it: 5 under 2⁴, and 20 under 2⁸."""
    _, exponents = np.frexp(errors)
    exponents = np.where(errors == 0, MAGNITUDES[0], exponents)
    positions = -((MAGNITUDES[0] - exponents) // MAGNITUDES.step)  # a division that rounds up
    return np.bincount(np.clip(positions, 0, len(MAGNITUDES) - 1), minlength=len(MAGNITUDES))


def sum_labels(labels: Array, magnitude: int) -> Array:
    """Return the two limbs of the sum of the labels, in multiples of ``2 ** (magnitude - 62)``."""
    limit = 2.0**magnitude
    whole = np.rint(np.ldexp(np.clip(labels, -limit, limit), 2 * _LIMB_BITS - magnitude)).astype(np.int64)
    high = (whole >> _LIMB_BITS).sum()
    low = (whole & ((1 << _LIMB_BITS) - 1)).sum()
    return np.array([high, low])


def mean_label(limbs: Array, magnitude: int, rows: int) -> float:
    """Return the mean from the total of `sum_labels`."""
    high, low = map(int, limbs)
    total = (high << _LIMB_BITS) + low
    return float(np.ldexp(total / rows, magnitude - 2 * _LIMB_BITS))
