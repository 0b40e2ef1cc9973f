"""The inner loops of boosted trees, for Numba. Load them with `running.compiled`; each is compiled at its first call.

In order, they compute gradients, find bins, sum histograms, divide rows at a split, choose a split, and predict.

The curvature in a row's pair is *packed*: it is shifted left by ``row_bits`` above a count of 1. ``factors`` has the
integers per unit of gradient and of curvature, the largest gradient, and the scale of the loss. A loss is summed as two
*limbs*, its high and its low bits. The last bin of each column is for missing values.

The kernels check no index. They use neither ``fastmath`` nor a library's ``exp`` and ``log``, only operations that IEEE
754 defines to the bit, so a row's result depends on neither the processor nor its place in a vector. Indices are
unsigned, which spares the test for negative ones. All is in one file, since Numba's cache notices changes of no other.
"""

# mypy: disable-error-code="untyped-decorator"

import math
from typing import Any, Final

import numba
import numpy as np
from llvmlite import ir  # type: ignore[import-untyped]  # comes with Numba
from numba import extending, types

from fedjob_workloads._trees.boosting.arrays import Array

u64: Final = np.uint64
AHEAD: Final = 16
"""The rows by which a fetch precedes the use."""
BLOCK: Final = 256
"""Rows whose intermediate values stay in the first-level cache."""
STRIDE: Final = 260
"""Cells from one column to the next. With 256, the first cells of all would compete for one set of the cache."""
ROUNDER: Final = 1.5 * 2.0**52
"""Adding this to a number leaves that number, rounded to an integer, in the last bits of the sum."""
LIMB_BITS: Final = 25
LIMB_MASK: Final = (1 << LIMB_BITS) - 1
LOSS_STEPS: Final = 4.0**LIMB_BITS
"""The integer that stands for a row's scaled loss of 1, the most that it can have."""
LN2: Final = 0.6931471805599453
EXP_TERMS: Final = tuple(1 / math.factorial(power) for power in range(10, -1, -1))
LOG_TERMS: Final = tuple(2 / power for power in range(17, 0, -2))
"""The series of log x = 2 (r + r³/3 + r⁵/5 + …) with r = (x - 1) / (x + 1), from the highest power."""

# The two integers of a pair or a cell.
GRADIENT: Final = 0
PACKED: Final = 1

# The entries of a node in the ``links`` of `walk`.
LEFT_CHILD: Final = 0
COLUMN: Final = 1
MISSING_STEP: Final = 2
LEVELS: Final = 3
FIRST_WORD: Final = 4

njit: Any = numba.njit
intrinsic: Any = extending.intrinsic
kernel = njit(nogil=True, cache=True, error_model="numpy", no_cfunc_wrapper=True)
inlined = njit(error_model="numpy", no_cpython_wrapper=True, no_cfunc_wrapper=True, forceinline=True)


@intrinsic
def _add_four(_: Any, cells: Any, cell: Any, slots: Any, slot: Any, first: Any, second: Any) -> Any:  # noqa: ARG001 - Numba passes their types
    """Add a pair to the cells of four columns, each with one vector instruction, which LLVM does not find by itself."""

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> None:
        table, first_cell, all_slots, first_slot, gradient, packed = values
        int64 = ir.IntType(64)
        lane = ir.IntType(32)
        pair_type = ir.VectorType(int64, 2)
        table_data = context.make_array(signature.args[0])(context, builder, table).data
        slots_data = context.make_array(signature.args[2])(context, builder, all_slots).data
        target = builder.gep(builder.bitcast(table_data, pair_type.as_pointer()), [first_cell])
        source = builder.gep(slots_data, [first_slot])
        pair = builder.insert_element(pair_type(None), gradient, lane(0))
        pair = builder.insert_element(pair, packed, lane(1))
        for column in range(4):
            row_slot = builder.zext(builder.load(builder.gep(source, [int64(column)])), int64)
            address = builder.gep(builder.gep(target, [row_slot]), [int64(column * STRIDE)])
            builder.store(builder.add(builder.load(address, align=8), pair), address, align=8)

    return types.void(cells, types.int64, slots, types.int64, types.int64, types.int64), generate


@intrinsic
def _prefetch(_: Any, array: Any, index: Any) -> Any:  # noqa: ARG001 - as above
    """Begin to load ``array.flat[index]``."""

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> None:
        address = ir.IntType(8).as_pointer()
        flag = ir.IntType(32)
        data = context.make_array(signature.args[0])(context, builder, values[0]).data
        kind = ir.FunctionType(ir.VoidType(), [address, flag, flag, flag])
        place = builder.bitcast(builder.gep(data, [values[1]]), address)
        options = map(flag, (0, 3, 1))  # for reading; keep it in all caches; data and not code
        builder.call(builder.module.declare_intrinsic("llvm.prefetch", [address], kind), [place, *options])

    return types.void(array, types.int64), generate


@intrinsic
def _polynomial(_: Any, value: Any, terms: Any) -> Any:  # noqa: ARG001 - as above
    """Apply Horner's rule to a tuple, without the loop that would keep the caller's from using vectors."""

    def generate(_: Any, builder: Any, __: Any, values: Any) -> Any:
        x, coefficients = values
        total = builder.extract_value(coefficients, 0)
        for index in range(1, len(terms)):
            total = builder.fadd(builder.fmul(total, x), builder.extract_value(coefficients, index))
        return total

    return types.float64(types.float64, terms), generate


@intrinsic
def _same_bits(_: Any, value: Any) -> Any:
    """Read a float64 as int64, or the reverse."""
    result = types.int64 if value == types.float64 else types.float64
    return result(value), lambda context, builder, _, values: builder.bitcast(values[0], context.get_value_type(result))


@inlined
def _exp(value: float) -> Any:
    """Return exp of a value up to 0, as a power of two times a Taylor series. The relative error is below 1e-12."""
    value = value if value > -700.0 else -700.0  # noqa: FURB136 - also replaces NaN
    # With value = k log 2 + rest, the result is 2^k exp(rest). The float64 2^k has k + 1023 above 52 zero bits.
    shifted = value * (1 / LN2) + ROUNDER
    rest = value - (shifted - ROUNDER) * LN2
    return _polynomial(rest, EXP_TERMS) * _same_bits((_same_bits(shifted) + 1023) << 52)


@inlined
def _log(value: float) -> Any:
    """Return log of a value from 1, from its exponent and a series for its fraction. The error is below 1e-9."""
    bits = _same_bits(value)
    fraction = _same_bits(bits & ((1 << 52) - 1) | (1023 << 52))  # with the exponent 0, it is from 1 to 2
    ratio = (fraction - 1.0) / (fraction + 1.0)
    return _polynomial(ratio * ratio, LOG_TERMS) * ratio + ((bits >> 52) - 1023) * LN2


@inlined
def _whole(value: float) -> Any:
    """Round a number below 2^51. Unlike a conversion, this has vector instructions on every processor."""
    return _same_bits(value + ROUNDER) - _same_bits(ROUNDER)


@kernel
def squared_error(margins: Array, labels: Array, factors: Array, row_bits: int, out: Array) -> tuple[int, int, int]:
    """Write the pairs of some rows; return the number that exceed the limit, and the two limbs of the loss."""
    to_gradient = factors[0]
    limit = factors[2]
    to_loss = factors[3]
    excess = 0
    high = 0
    low = 0
    for row in range(len(labels)):
        error = margins[row] - labels[row]
        fits = abs(error) <= limit
        out[2 * row] = _whole((error if fits else 0.0) * to_gradient)
        out[2 * row + 1] = (1 << row_bits) + 1  # the curvature 1, and the count 1
        loss = _whole(min((error * to_loss) * (error * to_loss), 1.0) * LOSS_STEPS)
        excess += not fits
        high += loss >> LIMB_BITS
        low += loss & LIMB_MASK
    return excess, high, low


@kernel
def logistic(
    margins: Array, labels: Array, factors: Array, row_bits: int, out: Array, weights: Array
) -> tuple[int, int, int]:
    """Do as `squared_error` for two classes. A curvature is at least one unit, so that no sum of them is 0."""
    to_gradient = factors[0]
    to_curvature = factors[1]
    to_loss = factors[3]
    weight_of_no = weights[0]
    weight_of_yes = weights[1]
    high = 0
    low = 0
    for row in range(len(labels)):
        sign = 1.0 - 2.0 * labels[row]  # 1 for the class 0, and -1 for the class 1
        wrong_log_odds = sign * margins[row]
        weight = weight_of_no if sign > 0.0 else weight_of_yes
        power = _exp(-abs(wrong_log_odds))
        likelier = 1.0 / (1.0 + power)  # the probability of the likelier class
        wrong_probability = likelier if wrong_log_odds > 0.0 else power * likelier
        out[2 * row] = _whole(sign * wrong_probability * weight * to_gradient)
        curvature = max(_whole(power * likelier * likelier * weight * to_curvature), 1)
        out[2 * row + 1] = (curvature << row_bits) + 1
        loss = _whole(min((_log(1.0 + power) + max(wrong_log_odds, 0.0)) * weight * to_loss, 1.0) * LOSS_STEPS)
        high += loss >> LIMB_BITS
        low += loss & LIMB_MASK
    return 0, high, low


@kernel
def add_powers(margins: Array, highest: Array, powers: Array, totals: Array) -> None:
    """Write the exponentials of one class's margins, less each row's highest, and add them to the rows' totals."""
    for row in range(len(margins)):
        powers[row] = _exp(margins[row] - highest[row])
        totals[row] += powers[row]


@kernel
def softmax(
    powers: Array, totals: Array, labels: Array, weights: Array, output: int, factors: Array, row_bits: int, out: Array
) -> None:
    """Write the pairs of some rows for one of several classes, with a weight for each row."""
    to_gradient = factors[0]
    to_curvature = 2.0 * factors[1]  # XGBoost's factor
    for row in range(len(labels)):
        share = powers[row] / totals[row]
        out[2 * row] = _whole((share - (labels[row] == output)) * weights[row] * to_gradient)
        curvature = max(_whole(share * (1.0 - share) * weights[row] * to_curvature), 1)
        out[2 * row + 1] = (curvature << row_bits) + 1


@kernel
def softmax_loss(totals: Array, shortfalls: Array, weights: Array, to_loss: float) -> tuple[int, int, int]:
    """Return 0 and the limbs of the loss, given how far the margin of each row's class is below its highest."""
    high = 0
    low = 0
    for row in range(len(totals)):
        loss = _whole(min((_log(totals[row]) + shortfalls[row]) * weights[row] * to_loss, 1.0) * LOSS_STEPS)
        high += loss >> LIMB_BITS
        low += loss & LIMB_MASK
    return 0, high, low


@kernel
def find_bins(values: Array, edges: Array, missing_bin: int, out: Array) -> None:
    """Write how many of 255 edges are at most each value. They form a heap, whose search needs no branch."""
    for row in range(len(values)):
        value = values[row]
        node = 1
        for _ in range(8):
            node = 2 * node + (edges[u64(node)] <= value)
        out[row] = missing_bin if math.isnan(value) else node - 256


@kernel
def add_rows(slots: Array, pairs: Array, rows: Array, table: Array, places: Array, out: Array) -> None:
    """Add the pairs of some rows to a table of zeros, and move some places of it to ``out``.

    A row and column have the place ``column * STRIDE + slots[row, column]``. A constant stride is part of the
    instruction, which saves a quarter of the time.
    """
    count = len(rows)
    width = slots.shape[1]
    for index in range(count):
        later = np.int64(rows[u64(min(index + AHEAD, count - 1))])
        _prefetch(slots, later * width)
        _prefetch(slots, later * width + width - 1)
        _prefetch(pairs, 2 * later)
        row = rows[u64(index)]
        column = 0
        gradient = pairs[row, GRADIENT]
        packed = pairs[row, PACKED]
        while column < width:
            _add_four(table, column * STRIDE, slots, row * width + column, gradient, packed)
            column += 4
    for cell in range(len(places)):
        place = u64(places[cell])
        out[cell, GRADIENT] = table[place, GRADIENT]
        out[cell, PACKED] = table[place, PACKED]
        table[place, GRADIENT] = 0
        table[place, PACKED] = 0


@kernel
def divide(rows: Array, bins: Array, goes_left: Array, scratch: Array) -> int:
    """Move the rows that go left to the front, and return their number. Both parts keep their order."""
    left = u64(0)
    right = u64(0)
    for index in range(u64(len(rows))):
        row = rows[index]
        step = u64(goes_left[bins[row]])
        # Writing to both sides spares a branch. Only the side that advances keeps the row.
        rows[left] = row
        scratch[right] = row
        left += step
        right += u64(1) - step
    for index in range(right):
        rows[left + index] = scratch[index]
    return np.int64(left)  # type: ignore[return-value]


@kernel
def add_leaves(rows: Array, bins: Array, goes_left: Array, left: float, right: float, margins: Array) -> None:
    """Add the value of its side to the margin of each of some rows."""
    # The bits of right ^ mask are those of left. So multiplying the mask by 1 or 0 chooses the side.
    mask = _same_bits(left) ^ _same_bits(right)
    for index in range(len(rows)):
        row = rows[index]
        margins[row] += _same_bits(_same_bits(right) ^ (mask * goes_left[bins[row]]))  # without a branch


@kernel
def best_split(
    cells: Array,
    starts: Array,
    gradient: int,
    packed: int,
    row_bits: int,
    l2: float,
    min_rows: int,
    min_curvature: float,
) -> tuple[float, int, int, int, int, int]:
    """Find the split of a node with the highest score, among those that leave enough rows and curvature on each side.

    Returns:
        The score; the column, or -1; the first bin that goes right; 1 if missing values go left;
        and both sums of the left side.
    """
    best = (0.0, -1, 0, 0, 0, 0)
    rows_mask = (1 << row_bits) - 1
    for column in range(len(starts) - 1):
        first = starts[column]
        missing = starts[column + 1] - 1
        # Missing values are tried on the left only if the node has some. `left` and `right` are sums of gradients.
        for missing_go_left in range(2 if cells[missing, PACKED] else 1):
            left = missing_go_left * cells[missing, GRADIENT]
            left_packed = missing_go_left * cells[missing, PACKED]
            for cell in range(first, missing):
                right = float(gradient - left)
                right_packed = packed - left_packed
                left_curvature = float(left_packed >> row_bits)
                right_curvature = float(right_packed >> row_bits)
                fewest_rows = min(left_packed & rows_mask, right_packed & rows_mask)
                if fewest_rows >= min_rows and min(left_curvature, right_curvature) >= min_curvature:
                    score = float(left) * float(left) / (left_curvature + l2) + right * right / (right_curvature + l2)
                    if score > best[0]:
                        best = (score, column, cell - first, missing_go_left, left, left_packed)
                left += cells[u64(cell), GRADIENT]
                left_packed += cells[u64(cell), PACKED]
    return best


@kernel
def walk(  # noqa: PLR0913, PLR0917 - a kernel takes no objects
    x: Array,
    links: Array,
    thresholds: Array,
    values: Array,
    sets: Array,
    roots: Array,
    depths: Array,
    out: Array,
    nodes: Array,
) -> None:
    """Add the leaves that the rows ``x`` reach in some trees to their margins, ``out``.

    For each node, ``links`` has its left child, its column, the step of missing values (1 to the right), the levels of
    its column, and its first word in ``sets``. A leaf links to itself. The rows of a block descend together, so that
    their loads overlap; ``nodes`` is unsigned scratch space for their `BLOCK` positions.
    """
    for first in range(0, len(x), BLOCK):
        begin = u64(first)
        size = u64(min(BLOCK, len(x) - first))
        for tree in range(len(roots)):
            for row in range(size):
                nodes[row] = roots[tree]
            for _ in range(depths[tree]):
                for row in range(size):
                    node = nodes[row]
                    value = x[begin + row, links[node, COLUMN]]
                    step = np.int64(value >= thresholds[node])
                    if math.isnan(value):
                        step = np.int64(links[node, MISSING_STEP])
                    elif links[node, LEVELS] and 0 <= value < links[node, LEVELS]:
                        level = np.int64(value)
                        word = sets[links[node, FIRST_WORD] + (level >> 5)]  # a word has the bits of 32 levels
                        step = word >> (level & 31) & 1
                    nodes[row] = links[node, LEFT_CHILD] + step
            output = u64(tree % out.shape[1])
            for row in range(size):
                out[begin + row, output] += values[nodes[row]]
