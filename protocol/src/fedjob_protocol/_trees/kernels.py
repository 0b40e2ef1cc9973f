"""The loops of boosted trees, for Numba. Import them through `running.compiled`; each is compiled at its first call.

They check no index. They use neither ``fastmath`` nor a library's ``exp`` and ``log``, only operations that IEEE 754
defines to the bit, so a row's result depends on neither the processor nor its place in a vector. Indices are unsigned,
which spares the test for negative ones. All is in one file, because Numba's cache notices changes of no other.
"""

import math
from typing import Any, Final

import numba
import numpy as np
from numba import types
from numba.core.cgutils import ir
from numba.extending import intrinsic

from fedjob_protocol._trees.forest import Array

u64: Final = np.uint64
AHEAD: Final = 16
"""The rows by which a fetch precedes the use."""
BLOCK: Final = 256
"""Rows whose intermediate values stay in the first-level cache."""
LIMB: Final = float(1 << 26)
LN2: Final = 0.6931471805599453
EXP_TERMS: Final = tuple(1 / math.factorial(power) for power in range(10, -1, -1))
LOG_TERMS: Final = tuple(2 / power for power in range(17, 0, -2))

kernel = numba.njit(nogil=True, cache=True, error_model="numpy", no_cfunc_wrapper=True)
helper = numba.njit(error_model="numpy", no_cpython_wrapper=True, no_cfunc_wrapper=True, forceinline=True)


@intrinsic
def _add_pair(_: Any, cells: Any, at: Any, first: Any, second: Any) -> Any:  # noqa: ARG001 - Numba passes their types
    """Add two numbers to ``cells[at]`` with one instruction, which LLVM does not find by itself."""

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> None:
        pair, lane = ir.VectorType(ir.IntType(64), 2), ir.IntType(32)
        data = context.make_array(signature.args[0])(context, builder, values[0]).data
        place = builder.gep(builder.bitcast(data, pair.as_pointer()), [values[1]])
        both = builder.insert_element(builder.insert_element(pair(None), values[2], lane(0)), values[3], lane(1))
        builder.store(builder.add(builder.load(place, align=8), both), place, align=8)

    return types.void(cells, types.int64, types.int64, types.int64), generate


@intrinsic
def _prefetch(_: Any, array: Any, at: Any) -> Any:  # noqa: ARG001 - as above
    """Begin to load ``array.flat[at]``."""

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> None:
        address, flag = ir.IntType(8).as_pointer(), ir.IntType(32)
        data = context.make_array(signature.args[0])(context, builder, values[0]).data
        kind = ir.FunctionType(ir.VoidType(), [address, flag, flag, flag])
        place = builder.bitcast(builder.gep(data, [values[1]]), address)
        builder.call(builder.module.declare_intrinsic("llvm.prefetch", [address], kind), [place, *map(flag, (0, 3, 1))])

    return types.void(array, types.int64), generate


@helper
def _exp(value: float) -> float:
    """For values up to 0, with a relative error below 1e-12."""
    value = value if value > -700.0 else -700.0  # noqa: FURB136 - also replaces NaN
    power = np.floor(value * (1 / LN2) + 0.5)
    rest, total = value - power * LN2, 0.0
    for term in EXP_TERMS:
        total = total * rest + term
    return total * np.int64((np.int64(power) + 1023) << 52).view(np.float64)  # type: ignore[no-any-return]


@helper
def _log(value: float) -> float:
    """For values from 1, with an error below 1e-9."""
    bits = np.float64(value).view(np.int64)
    fraction = np.int64(bits & ((1 << 52) - 1) | (1023 << 52)).view(np.float64)
    ratio, total = (fraction - 1.0) / (fraction + 1.0), 0.0
    for term in LOG_TERMS:
        total = total * (ratio * ratio) + term
    return total * ratio + ((bits >> 52) - 1023) * LN2  # type: ignore[no-any-return]


@helper
def _limbs(share: float) -> tuple[Any, Any]:
    """Return the first and the second 26 bits of a number from 0 to 1."""
    scaled = (share if share < 1.0 else 1.0) * LIMB  # noqa: FURB136 - also replaces NaN
    high = np.floor(scaled)
    return np.int32(high), np.int32((scaled - high) * LIMB)


@helper
def _packed(curvature: float, row_bits: int) -> Any:
    """Return a row's curvature above its count. It is at least one unit, so that no sum of curvatures is 0."""
    return (np.int64(np.rint(curvature if curvature > 1.0 else 1.0)) << row_bits) + 1  # noqa: FURB136


@kernel
def squared_error(
    margins: Array, labels: Array, begin: int, end: int, factors: Array, row_bits: int, out: Array
) -> tuple[int, int, int]:
    """Write the gradients of some rows; return the number that exceed the limit, and the two limbs of the loss."""
    to_gradient, limit, to_loss = factors[0], factors[2], factors[3]
    excess = high = low = 0
    for row in range(u64(begin), u64(end)):
        error = margins[0, row] - labels[row]
        fits = abs(error) <= limit
        out[0, row, 0] = np.int64(np.rint((error if fits else 0.0) * to_gradient))
        out[0, row, 1] = (1 << row_bits) + 1
        first, second = _limbs((error * to_loss) * (error * to_loss))
        excess, high, low = excess + (not fits), high + first, low + second
    return excess, high, low


@kernel
def logistic(
    margins: Array, labels: Array, begin: int, end: int, factors: Array, row_bits: int, out: Array, weights: Array
) -> tuple[int, int, int]:
    """As `squared_error`, for two classes."""
    to_gradient, to_curvature, to_loss, of_no, of_yes = factors[0], factors[1], factors[3], weights[0], weights[1]
    high = low = 0
    for row in range(u64(begin), u64(end)):
        is_yes = labels[row] > 0.5
        against, weight = (-margins[0, row], of_yes) if is_yes else (margins[0, row], of_no)
        power = _exp(-abs(against))
        likelier = 1.0 / (1.0 + power)
        wrong = (likelier if against > 0.0 else power * likelier) * weight
        out[0, row, 0] = np.int64(np.rint((-wrong if is_yes else wrong) * to_gradient))
        out[0, row, 1] = _packed(power * likelier * likelier * weight * to_curvature, row_bits)
        first, second = _limbs((_log(1.0 + power) + (against if against > 0.0 else 0.0)) * weight * to_loss)  # noqa: FURB136
        high, low = high + first, low + second
    return 0, high, low


@kernel
def softmax(  # noqa: PLR0913, PLR0917 - a kernel takes no objects
    margins: Array,
    labels: Array,
    begin: int,
    end: int,
    factors: Array,
    row_bits: int,
    out: Array,
    weights: Array,
    scratch: Array,
) -> tuple[int, int, int]:
    """As `squared_error`, for more classes. ``scratch`` has `BLOCK` columns, and three rows more than ``margins``."""
    to_gradient, to_curvature, to_loss, classes = factors[0], factors[1], factors[3], len(margins)
    top, total, weight = u64(classes), u64(classes + 1), u64(classes + 2)
    high = low = 0
    for first_row in range(begin, end, BLOCK):
        first, size = u64(first_row), u64(min(BLOCK, end - first_row))
        for at in range(size):
            scratch[top, at], scratch[total, at] = -np.inf, 0.0
        for output in range(u64(classes)):
            for at in range(size):
                scratch[top, at] = max(scratch[top, at], margins[output, first + at])
        for output in range(u64(classes)):
            for at in range(size):
                scratch[output, at] = _exp(margins[output, first + at] - scratch[top, at])
                scratch[total, at] += scratch[output, at]
        for at in range(size):
            label = u64(labels[first + at])
            scratch[weight, at] = weights[label]
            loss = _log(scratch[total, at]) + (scratch[top, at] - margins[label, first + at])
            upper, lower = _limbs(loss * weights[label] * to_loss)
            high, low = high + upper, low + lower
        for output in range(u64(classes)):
            for at in range(size):
                share = scratch[output, at] / scratch[total, at]
                error = share - 1.0 if labels[first + at] == output else share
                out[output, first + at, 0] = np.int64(np.rint(error * scratch[weight, at] * to_gradient))
                curvature = 2.0 * share * (1.0 - share) * scratch[weight, at]  # XGBoost's factor
                out[output, first + at, 1] = _packed(curvature * to_curvature, row_bits)
    return 0, high, low


@kernel
def find_bins(values: Array, edges: Array, gap: int, out: Array) -> None:
    """Write how many of 255 edges are at most each value. The search has no branch to mispredict."""
    for row in range(u64(len(values))):
        value, found = values[row], 0
        for step in (128, 64, 32, 16, 8, 4, 2, 1):
            found += step * (edges[u64(found + step - 1)] <= value)
        out[row] = gap if math.isnan(value) else found


@kernel
def add_rows(bins: Array, gradients: Array, rows: Array, starts: Array, cells: Array) -> None:
    """Add the gradients of some rows to the cells of their bins."""
    count, width = len(rows), bins.shape[1]
    for at in range(count):
        later = np.int64(rows[u64(min(at + AHEAD, count - 1))])
        _prefetch(bins, later * width)
        _prefetch(bins, later * width + width - 1)
        _prefetch(gradients, 2 * later)
        row = rows[u64(at)]
        first, second = gradients[row, 0], gradients[row, 1]
        for column in range(u64(width)):
            _add_pair(cells, starts[column] + bins[row, column], first, second)


@kernel
def divide(rows: Array, bins: Array, goes_left: Array, scratch: Array) -> int:
    """Move the rows that go left to the front, and return their number. Both parts keep their order."""
    left = right = u64(0)
    for at in range(u64(len(rows))):
        row = rows[at]
        step = u64(goes_left[bins[row]])
        rows[left] = scratch[right] = row
        left, right = left + step, right + (u64(1) - step)
    for at in range(right):
        rows[left + at] = scratch[at]
    return np.int64(left)  # type: ignore[return-value]


@kernel
def add_by_bin(rows: Array, bins: Array, values: Array, margins: Array) -> None:
    """Add the value of its bin to the margin of each of some rows."""
    for at in range(u64(len(rows))):
        margins[rows[at]] += values[bins[rows[at]]]


@kernel
def best_split(
    cells: Array, starts: Array, gradient: int, packed: int, row_bits: int, l2: float, rows: int, curvature: float
) -> tuple[float, int, int, int, int, int]:
    """Find the split of a node with the highest score, among those that leave enough rows and curvature on each side.

    Returns:
        The score; the column, or -1; the first bin that goes right; 1 if gaps go left; both sums of the left side.
    """
    best, mask = (0.0, -1, 0, 0, 0, 0), (1 << row_bits) - 1
    for column in range(len(starts) - 1):
        first, gap = starts[column], starts[column + 1] - 1
        for gaps_go_left in range(2 if cells[gap, 1] else 1):
            left, left_packed = gaps_go_left * cells[gap, 0], gaps_go_left * cells[gap, 1]
            for cell in range(first, gap):
                right, right_packed = float(gradient - left), packed - left_packed
                below, above = float(left_packed >> row_bits), float(right_packed >> row_bits)
                if min(left_packed & mask, right_packed & mask) >= rows and min(below, above) >= curvature:
                    score = float(left) * float(left) / (below + l2) + right * right / (above + l2)
                    if score > best[0]:
                        best = (score, column, cell - first, gaps_go_left, left, left_packed)
                left, left_packed = left + cells[u64(cell), 0], left_packed + cells[u64(cell), 1]
    return best


@kernel
def walk(
    x: Array, links: Array, thresholds: Array, values: Array, sets: Array, roots: Array, out: Array, at: Array
) -> None:
    """Add the leaves of some trees to the margins. See `walk.Links`; ``at`` has `BLOCK` entries.

    The rows of a block descend together, so that their loads overlap.
    """
    for first in range(0, len(x), BLOCK):
        size = u64(min(BLOCK, len(x) - first))
        for tree in range(len(roots)):
            for row in range(size):
                at[row] = roots[tree]
            is_moving = True
            while is_moving:
                is_moving = False
                for row in range(size):
                    node = u64(at[row])
                    value, levels = x[u64(first) + row, u64(links[node, 1])], links[node, 3]
                    step = np.int64(value >= thresholds[node]) | (np.int64(math.isnan(value)) & links[node, 2])
                    if levels and 0 <= value < levels:
                        step = sets[u64(links[node, 4] + (np.int64(value) >> 5))] >> (np.int64(value) & 31) & 1
                    at[row] = links[node, 0] + step
                    is_moving |= links[u64(at[row]), 0] != at[row]
            output = u64(tree % out.shape[1])
            for row in range(size):
                out[u64(first) + row, output] += values[u64(at[row])]
