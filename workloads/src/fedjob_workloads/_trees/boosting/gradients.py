"""At a site: each row's gradient and curvature, rounded once, and the sums of its labels."""

from dataclasses import dataclass
from typing import Final

import numpy as np

from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.running import compiled, each, shares, worthwhile
from fedjob_workloads._trees.boosting.units import MAGNITUDES, Units

_LIMB_BITS: Final = 31
_PIECE: Final = 1 << 16
"""Margins whose powers stay in the processor's cache."""


@dataclass(frozen=True, slots=True)
class Gradients:
    """Those of one round."""

    units: Units
    pairs: Array
    """``(outputs, rows, 2)``: what each row adds to its cells."""
    excess: int
    """Rows whose gradient is too large for the units. They add none."""
    loss: tuple[int, int]
    """See `units.total_loss`."""


def gradients_of(
    margins: Array, labels: Array, weights: Array, units: Units, *, to_loss: float, out: Array, threads: int
) -> Gradients:
    """Return the gradients at margins of the shape ``(outputs, rows)``, with a weight for each class."""
    kernels, threads = compiled(), worthwhile(threads, margins.size)
    factors = np.array([1 / units.gradient, 1 / units.curvature, 2.0**units.magnitude, to_loss])

    def compute(rows: slice) -> tuple[int, int, int]:
        if units.classes > 2:
            return _softmax(margins[:, rows], labels[rows], weights, factors, units.row_bits, out[:, rows])
        common = (margins[0, rows], labels[rows], factors, units.row_bits, out[0, rows].reshape(-1))
        return tuple(kernels.logistic(*common, weights) if units.classes else kernels.squared_error(*common))

    pieces = shares(len(labels), max(threads, margins.size // _PIECE if units.classes > 2 else 1))
    excess, high, low = map(sum, zip(*each(compute, pieces, threads), strict=True))
    return Gradients(units, out, excess, (high, low))


def _softmax(
    margins: Array, labels: Array, weights: Array, factors: Array, row_bits: int, out: Array
) -> tuple[int, int, int]:
    kernels, classes = compiled(), labels.astype(np.intp)
    tops, powers, totals, weights = (
        margins.max(axis=0),
        np.empty(margins.shape),
        np.zeros(len(labels)),
        weights[classes],
    )
    for own, power in zip(margins, powers, strict=True):
        kernels.add_powers(own, tops, power, totals)
    for output, power in enumerate(powers):
        kernels.softmax(power, totals, labels, weights, output, factors, row_bits, out[output].reshape(-1))
    return tuple(kernels.softmax_loss(totals, tops - margins[classes, np.arange(len(labels))], weights, factors[3]))


def count_magnitudes(errors: Array) -> Array:
    """Return for each of `MAGNITUDES` the errors for which it is the first that is above them."""
    powers = np.where(errors == 0, MAGNITUDES[0], np.frexp(errors)[1])
    places = np.clip(-((MAGNITUDES[0] - powers) // MAGNITUDES.step), 0, len(MAGNITUDES) - 1)
    return np.bincount(places, minlength=len(MAGNITUDES))


def sum_labels(labels: Array, magnitude: int) -> Array:
    """Return the answer to `questions.Labels`."""
    limit = 2.0**magnitude
    whole = np.rint(np.ldexp(np.clip(labels, -limit, limit), 2 * _LIMB_BITS - magnitude)).astype(np.int64)
    return np.array([(whole >> _LIMB_BITS).sum(), (whole & ((1 << _LIMB_BITS) - 1)).sum()])


def mean_label(limbs: Array, magnitude: int, rows: int) -> float:
    """Return the mean from the total of `sum_labels`."""
    return float(np.ldexp(((int(limbs[0]) << _LIMB_BITS) + int(limbs[1])) / rows, magnitude - 2 * _LIMB_BITS))
