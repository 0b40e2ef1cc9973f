"""The columns of a model, as R's ``model.matrix`` builds them with treatment contrasts."""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import product
from typing import Any, Final, NamedTuple, Self

import numpy as np

from fedjob_protocol._formula.functions import Levels, knots, source_column
from fedjob_protocol._formula.terms import Term, label
from fedjob_protocol._formula.tree import SITE, FormulaError, Node
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._schemas.study_result import Part, site_level, term_name
from fedjob_protocol._tables.fit import MAX_PARAMETERS
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.splines import natural_spline

BLOCK_ROWS: Final = 16_384
"""Rows of the matrix that exist at a time, so that memory does not grow with the number of categories."""


class Factor(NamedTuple):
    """A variable within a column: its numbers, one of its levels, or one function of its spline."""

    variable: Node
    levels: Levels = ()
    position: int = 0
    is_contrast: bool = False

    @property
    def part(self) -> Part:
        """Its description in a result."""
        return Part(
            variable=label((self.variable,)),
            column=source_column(self.variable),
            level=self.levels[self.position] if self.levels else None,
            reference=self.levels[0] if self.is_contrast else None,
            basis=self.position + 1 if self.variable.is_call("ns") else None,
        )

    def values(self, frame: Frame, rows: Any) -> Any:
        """Return its values in some rows."""
        variable = self.variable
        if variable.is_constant(SITE):
            return self.levels[self.position] == site_level(frame.client)
        if self.levels:
            return frame.codes(variable, self.levels)[rows] == self.position
        if variable.is_call("ns"):
            spline = partial(natural_spline, frame.numbers(variable), knots(variable))
            return frame.once(("spline", variable.key), spline)[self.position, rows]
        return frame.numbers(variable)[rows]


class Column(NamedTuple):
    """The product of some factors, standardised. The intercept has none."""

    factors: tuple[Factor, ...] = ()
    centre: float = 0.0
    scale: float = 1.0

    @property
    def term(self) -> Term:
        """The term that it belongs to."""
        return tuple(factor.variable for factor in self.factors)

    @property
    def parts(self) -> tuple[Part, ...]:
        """Its description in a result."""
        return tuple(factor.part for factor in self.factors)

    @property
    def name(self) -> str:
        """Its name in a message."""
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
        """True if it has that column."""
        return bool(self.columns) and not self.columns[0].factors

    @property
    def to_units(self) -> Floats:
        """The matrix that converts coefficients of the standardised columns to the units of the files."""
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
        """Return the standardised columns of some rows."""
        x = np.empty((len(self), len(frame.rows[rows])))
        for at, column in enumerate(self.columns):
            out = x[at]
            out[:] = column.factors[0].values(frame, rows) if column.factors else 1.0
            for factor in column.factors[1:]:
                out *= factor.values(frame, rows)
            out -= column.centre
            out *= 1 / column.scale
        return x.T

    def offset(self, frame: Frame) -> Floats:
        """Return the sum of the offsets in each row."""
        return frame.once(("offset", self.offsets), lambda: sum(map(frame.numbers, self.offsets), np.zeros(len(frame))))

    def predictors(self, frame: Frame, coefficients: Floats) -> Floats:
        """Return the linear predictor of each row, with its offset."""
        return np.concatenate([np.zeros(0), *(x @ coefficients for _, x in self.blocks(frame))]) + self.offset(frame)


def coded_columns(
    terms: Sequence[Term], levels: Mapping[str, Levels], *, has_intercept: bool, worded: Collection[str] = ()
) -> tuple[Column, ...]:
    """Return the columns of some terms, without the intercept; raise `FormulaError` if they are too many.

    A factor has a column for each level but the first if the rest of its term is part of an earlier one, and otherwise
    for each level (Chambers and Hastie, "Statistical Models in S", 1992, section 2.4.1).

    Args:
        terms: In R's order.
        levels: Those of each variable that is a factor, by its key.
        has_intercept: Without one, the first factor has a column for each level.
        worded: Keys of the numbers that stand for yes and no. As a contrast, they keep their plain name.
    """
    columns = list[Column]()
    earlier = [set[str]()]
    for term in terms:
        keys = {variable.key for variable in term}
        choices = []
        for variable in term:
            is_contrast = any(keys - {variable.key} <= other for other in earlier)
            if not has_intercept and (variable.key in levels or variable.key in worded):
                has_intercept = True
                is_contrast = False
            own = levels.get(variable.key) or (("no", "yes") if variable.key in worded and not is_contrast else ())
            choices.append(_factors(variable, own, is_contrast=is_contrast))
        if len(columns) + math.prod(map(len, choices)) >= MAX_PARAMETERS:
            raise FormulaError(f"with {label(term)}, the model has {MAX_PARAMETERS} columns or more; join some levels")
        columns += [Column(factors[::-1]) for factors in product(*choices[::-1])]
        earlier.append(keys)
    return tuple(columns)


def _factors(variable: Node, levels: Levels, *, is_contrast: bool) -> list[Factor]:
    if not levels:
        return [Factor(variable, (), at) for at in range(len(knots(variable)) - 1 if variable.is_call("ns") else 1)]
    # A single level keeps its constant column, so that the result says why the term has no estimate.
    is_contrast = is_contrast and len(levels) > 1
    return [Factor(variable, levels, at, is_contrast) for at in range(is_contrast, len(levels))]
