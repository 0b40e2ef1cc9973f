"""The columns of a regression, as R's ``model.matrix`` builds them with treatment contrasts.

With the arms a and b, the formula ``~ arm * age`` has four columns::

    arm  age      intercept  arm=b  age  arm=b:age
    a    40       1          0      40   0
    b    60       1          1      60   60

A `Column` is a product, and a `Factor` is one of its operands. A *contrast* is a level that is compared with the first,
the reference. A `Design` lists the columns, and is the same at the aggregator and all sites. A site computes their
values from its frame in blocks and anew in each round. Its memory then follows the size of its file, and not the number
of categories. In a formula, ``ns()`` is a natural spline.
"""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import product
from typing import Any, Final, NamedTuple, Self

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._records.site_names import site_level
from fedjob_protocol._tables.fit import MAX_PARAMETERS
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.splines import natural_spline
from fedjob_workloads._studies.schemas.result import term_name
from fedjob_workloads._tables.formula.functions import Levels, knots, source_column
from fedjob_workloads._tables.formula.terms import Term, label
from fedjob_workloads._tables.formula.tree import SITE, FormulaError, Node
from fedjob_workloads._tables.schemas.estimates import Part

BLOCK_ROWS: Final = 16_384
"""The rows of the matrix that exist at a time."""


class Factor(NamedTuple):
    """A variable within a column: its numbers, one of its levels, or one function of its spline."""

    variable: Node
    levels: Levels = ()
    position: int = 0
    """The position of its level, or of its function of the spline."""
    is_contrast: bool = False

    @property
    def part(self) -> Part:
        """The description of this factor in a result."""
        return Part(
            variable=label((self.variable,)),
            column=source_column(self.variable),
            level=self.levels[self.position] if self.levels else None,
            reference=self.levels[0] if self.is_contrast else None,
            basis=self.position + 1 if self.variable.is_call("ns") else None,
        )

    def values(self, frame: Frame, rows: Any) -> Any:
        """Return the factor's values in some rows. A level of ``.site`` has a single one for all."""
        variable = self.variable
        if variable.is_constant(SITE):
            return self.levels[self.position] == site_level(frame.client)
        if self.levels:
            return frame.codes(variable, self.levels)[rows] == self.position
        if variable.is_call("ns"):
            spline = partial(natural_spline, frame.numbers(variable), knots(variable))
            basis = frame.once(("spline", variable.key), spline)  # cached for later rounds
            return basis[self.position, rows]
        return frame.numbers(variable)[rows]


class Column(NamedTuple):
    """The product of some factors, standardised. The intercept has none."""

    factors: tuple[Factor, ...] = ()
    centre: float = 0.0
    scale: float = 1.0

    @property
    def term(self) -> Term:
        """The term of the formula that this column belongs to."""
        return tuple(factor.variable for factor in self.factors)

    @property
    def parts(self) -> tuple[Part, ...]:
        """The description of this column in a result."""
        return tuple(factor.part for factor in self.factors)

    @property
    def name(self) -> str:
        """The name of this column in a message, such as ``arm=b:age``."""
        return term_name(self.parts)


@dataclass(frozen=True)
class Design:
    """The right side of a model. An intercept is the first column."""

    columns: tuple[Column, ...]
    offsets: tuple[Node, ...] = ()

    def __len__(self) -> int:
        return len(self.columns)

    @property
    def has_intercept(self) -> bool:
        """True if the first column is the intercept."""
        return bool(self.columns) and not self.columns[0].factors

    @property
    def to_units(self) -> Floats:
        """The square matrix that converts coefficients of the standardised columns to the units of the files.

        With the centre 50 and the scale 10, ``1 + 2 * (age - 50) / 10`` becomes ``-9 + 0.2 * age``.
        """
        matrix = np.diag([1 / column.scale for column in self.columns])
        if self.has_intercept:
            matrix[0] -= [column.centre / column.scale for column in self.columns]
        return matrix

    def only(self, terms: Collection[Term]) -> Self:
        """Return the design with the columns of some terms; the empty term is the intercept."""
        return replace(self, columns=tuple(column for column in self.columns if column.term in terms))

    def blocks(self, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        """Yield the matrix of a site piece by piece, each with its rows."""
        for begin in range(0, len(frame), BLOCK_ROWS):
            rows = slice(begin, begin + BLOCK_ROWS)
            yield rows, self.matrix(frame, rows)

    def matrix(self, frame: Frame, rows: Any = slice(None)) -> Floats:
        """Return the standardised values of some rows, as ``(rows, columns)``."""
        x = np.empty((len(self), len(frame.rows[rows])))  # transposed, so that each column is contiguous
        for position, column in enumerate(self.columns):
            out = x[position]
            out[:] = column.factors[0].values(frame, rows) if column.factors else 1.0
            for factor in column.factors[1:]:
                out *= factor.values(frame, rows)
            out -= column.centre
            out *= 1 / column.scale
        return x.T

    def offset(self, frame: Frame) -> Floats:
        """Return the sum of the offsets in each row."""

        def total() -> Floats:
            return sum((frame.numbers(offset) for offset in self.offsets), start=np.zeros(len(frame)))

        return frame.once(("offset", self.offsets), total)

    def predictors(self, frame: Frame, coefficients: Floats) -> Floats:
        """Return the linear predictor of each row, with its offset."""
        by_block = (x @ coefficients for _, x in self.blocks(frame))
        return np.concatenate([np.zeros(0), *by_block]) + self.offset(frame)  # a site without rows has no block


def coded_columns(
    terms: Sequence[Term], levels: Mapping[str, Levels], *, has_intercept: bool, worded: Collection[str] = ()
) -> tuple[Column, ...]:
    """Return the columns of some terms, without the intercept; raise `FormulaError` if they are too many.

    A category has a column for each level but the first if the rest of its term is part of an earlier one, and
    otherwise for each level (Chambers and Hastie, "Statistical Models in S", 1992, section 2.4.1). So ``arm:age`` has
    only ``arm=b:age`` after the term ``age``, and also ``arm=a:age`` without it.

    Args:
        terms: The terms in R's order, with the main effects first.
        levels: The levels of each categorical variable, by its key, which is its normalised spelling.
        has_intercept: Without one, the first category has a column for each level.
        worded: Keys of the variables whose 1 and 0 are yes and no in the files. As a contrast, such a column is named
            ``smoker``, and not ``smoker=yes``.
    """
    columns: list[Column] = []
    earlier_terms: list[set[str]] = [set()]
    spans_constant = has_intercept
    for term in terms:
        keys = {variable.key for variable in term}
        factors_by_variable = []
        for variable in term:
            rest_of_term = keys - {variable.key}
            is_contrast = any(rest_of_term <= earlier for earlier in earlier_terms)
            is_categorical = variable.key in levels or variable.key in worded
            if is_categorical and not spans_constant:  # its levels together take the place of the intercept
                is_contrast = False
                spans_constant = True
            variable_levels = levels.get(variable.key) or ()
            if not variable_levels and variable.key in worded and not is_contrast:
                variable_levels = ("no", "yes")
            factors_by_variable.append(_factors(variable, variable_levels, is_contrast=is_contrast))
        if len(columns) + math.prod(map(len, factors_by_variable)) >= MAX_PARAMETERS:
            raise FormulaError(f"with {label(term)}, the model has {MAX_PARAMETERS} columns or more; join some levels")
        # Reversed twice, since in R the levels of the first variable change fastest.
        columns += [Column(factors[::-1]) for factors in product(*factors_by_variable[::-1])]
        earlier_terms.append(keys)
    return tuple(columns)


def _factors(variable: Node, levels: Levels, *, is_contrast: bool) -> list[Factor]:
    if not levels:
        count = len(knots(variable)) - 1 if variable.is_call("ns") else 1
        return [Factor(variable, position=position) for position in range(count)]
    # A single level keeps its constant column, so that the result says why the term has no estimate.
    is_contrast = is_contrast and len(levels) > 1
    first = 1 if is_contrast else 0
    return [Factor(variable, levels, position, is_contrast) for position in range(first, len(levels))]
