"""Keep all survival curves of a project on one time axis and one grid.

Curves on the grids 180 and 181 differ by the deaths of one day, often one patient. So do a curve on the grid 180 and
the outcome ``days <= 181``. The steps of a curve may have few events, so the pooled rule cannot compare them. Instead,
all *cuts* through the time have to lie on one grid, whose steps each site has accepted.
"""

import math
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from fedjob_protocol._formula import functions
from fedjob_protocol._formula.functions import operands, unwrapped
from fedjob_protocol._formula.terms import distinct
from fedjob_protocol._formula.tree import FormulaError, Node
from fedjob_protocol._schemas.study_selection import Selection
from fedjob_workloads._studies.consent.rules import short_names

_ORDERS = ("<", "<=", ">", ">=")


class Grid(NamedTuple):
    """The steps of a model's sums by time."""

    time: Node
    start: Node | None
    step: float

    @property
    def axis(self) -> tuple[str, ...]:
        """The expressions of the times."""
        return tuple(unwrapped(node).key for node in distinct([self.time, self.start]))

    @property
    def text(self) -> str:
        """The grid in words."""
        return f"timeGrid {self.step:g} for {short_names([self.time.text])}"


def grids_of(models: Iterable[Selection]) -> list[Grid]:
    """Return the grid of each model that has one."""
    return [
        Grid(model.formula.time, model.formula.start, model.parameters.time_grid)
        for model in models
        if model.formula.time and model.parameters.time_grid
    ]


def objections(models: list[Selection], earlier_grids: list[Grid], earlier: Iterable[Selection]) -> Iterator[str]:
    """Object to the grids and cuts of a plan that do not fit each other, or those of the ``earlier`` models.

    Those are read only if the plan has a new grid. What a project has used before stays allowed.
    """
    grids = list(earlier_grids)
    for grid in grids_of(models):
        if any((grid.axis, grid.step) == (known.axis, known.step) for known in grids):
            continue
        for known in grids:
            if known.axis != grid.axis or not _are_nested(known.step, grid.step):
                problem = f"its curves have {known.text}, and those with {grid.text} could differ by one patient"
                yield f"{problem}; use that time with that grid or a multiple, use strata(.site) without timeGrid"
        if not grids:
            for text in _cuts_off_grid(earlier, grid):
                problem = f"an earlier analysis has {short_names([text])}, which is within a step of {grid.text}"
                yield f"{problem}; use a grid with a step that ends there, use strata(.site) without timeGrid"
        grids.append(grid)
    if grids:
        finest = min(grids, key=lambda grid: grid.step)
        for text in _cuts_off_grid(models, finest):
            problem = f"{short_names([text])} is within a step of its curves, which have {finest.text}"
            yield f"{problem}; compare the time by <= or > with a multiple of {finest.step:g}"


def _are_nested(first: float, second: float) -> bool:
    return _is_multiple(max(first, second), min(first, second))


def _is_multiple(time: float, step: float) -> bool:
    return not math.isfinite(time) or math.isclose(time / step, round(time / step), rel_tol=1e-12)


def _cuts_off_grid(models: Iterable[Selection], grid: Grid) -> Iterator[str]:
    for model in models:
        study = model.parameters
        time = model.formula.time
        if time and grid.time.columns <= time.columns:
            is_same_time = unwrapped(time).key == unwrapped(grid.time).key
            ends = [end for end in study.periods if not (is_same_time and _is_multiple(end, grid.step))]
            yield from (f"a period up to {end:g}" for end in ends)
        for expression in distinct([*model.required, *model.computed_descriptions, study.subset]):
            for node in expression.walk():
                if _cuts_time(node, grid) and not _is_on_grid(node, grid):
                    yield node.text


def _cuts_time(node: Node, grid: Grid) -> bool:
    is_cut = node.is_call(*_ORDERS, "cut", "pmin", "pmax")
    is_part_of_time = any(node.key == part.key for each in distinct([grid.time, grid.start]) for part in each.walk())
    return is_cut and node.columns == grid.time.columns and not is_part_of_time


def _is_on_grid(cut: Node, grid: Grid) -> bool:
    """Return whether a cut leaves each step whole. A step includes its end, so ``days < 180`` does not."""
    first, *others = operands(cut)
    if unwrapped(first).key != unwrapped(grid.time).key:
        return False
    if cut.is_call("cut"):
        points = functions.breaks(cut)
        return functions.flag(cut, "right", default=True) and all(_is_multiple(point, grid.step) for point in points)
    try:
        (point,) = (literal for other in others for literal in functions.literals(other))
    except (FormulaError, ValueError):
        return False
    if isinstance(point, str):
        return False
    return point <= 0 or (not cut.is_call("<", ">=") and _is_multiple(point, grid.step))
