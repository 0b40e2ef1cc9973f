"""List the numbers and products of a fit, in which no patient may have nearly all the leverage.

A column can have an outlier, and a function, a product or a narrow group can turn any large value into one.
`fedjob_workloads._tables.pooled.leverage` has the test.
"""

from collections.abc import Iterator
from itertools import islice
from itertools import product as combinations_of

import numpy as np

from fedjob_client.errors import RefusedError
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.columns import CodedStudy
from fedjob_workloads._studies.site.project.gaps import Gaps
from fedjob_workloads._studies.site.project.rows import FormulaRows
from fedjob_workloads._studies.site.project.variables import crossed, own_variables
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.functions import operands, unwrapped
from fedjob_workloads._tables.formula.terms import distinct
from fedjob_workloads._tables.formula.tree import SITE, Node
from fedjob_workloads._tables.pooled.judge import MAX_COLUMNS
from fedjob_workloads._tables.pooled.ledger import Part, product
from fedjob_workloads._tables.pooled.leverage import LeverageTest
from fedjob_workloads._tables.pooled.refusals import too_many_columns
from fedjob_workloads._tables.pooled.submission import Spread


def spreads(study: CodedStudy) -> tuple[Spread, ...]:
    """Return the numbers of each multiplier and computed description, within each of its groups."""
    found = tuple(islice(_spreads(study), MAX_COLUMNS + 1))
    if len(found) > MAX_COLUMNS:
        raise RefusedError(too_many_columns(MAX_COLUMNS))
    return found


def _spreads(study: CodedStudy) -> Iterator[Spread]:
    variables = study.variables
    described = ((node,) for node in study.selection.computed_descriptions)
    for term in dict.fromkeys([*study.multipliers, *described]):
        numbers = [node for node in term if not variables.is_factor(node) and not variables.is_date(node)]
        if not numbers:
            continue
        figure = study.figure(term, crossed([*variables.groupings(*term), [product(*map(variables.known, numbers))]]))
        for shapes in combinations_of(*map(_shapes, numbers)):
            factors = tuple(Part("value", expression) for shape in shapes for expression in shape)
            for cell in figure.columns:
                yield Spread(figure.name, cell, factors)


def dominated_term(frame: Frame) -> str | None:
    """Name a term that one patient dominates in a site's own rows, for a study that no ledger judges."""
    columns = {key: values.of(frame.rows) for key, values in frame.columns.items() if key != SITE}
    rows = FormulaRows(columns, np.zeros(len(frame)))
    rows.patients = frame.patients
    variables = own_variables(columns, frame.selection.categorical)
    study = CodedStudy(frame.selection, variables, is_linear=False, gaps=Gaps())
    flags = LeverageTest(spreads(study), rows, frame.consent.min_cell).dominated({})
    return next((name for name, is_dominated in flags.items() if is_dominated), None)


def _shapes(variable: Node) -> list[tuple[str, ...]]:
    """Return the most peaked numbers that a variable gives together with its inputs, each as a list of factors."""
    node = unwrapped(variable)
    if node.is_call("ns"):
        (operand,) = operands(node)
        knots = functions.knots(node)
        upper = _tail(f"({operand.key})", knots[-3:])
        lower = _tail(f"(-({operand.key}))", [-knot for knot in reversed(knots[:3])])
        return [(upper,), (lower,)]
    shapes: list[tuple[str, ...]] = [(parts.bare(node).key,)]
    for call in parts.arithmetic(node):
        if call.kind != "Call" or call.columns != node.columns:
            continue
        inputs = [parts.bare(operand).key for operand in operands(call) if operand.columns]
        if call.is_call("^") and call.arguments[-1].key == "2":
            shapes.append((*inputs, *inputs))
        elif (call.is_call("*") and len(inputs) > 1) or (
            call.is_call("pmin", "pmax") and len(distinct(operands(call))) == 1
        ):
            shapes.append(tuple(inputs))
    return list(dict.fromkeys(shapes))


def _tail(operand: str, knots: list[float]) -> str:
    """Return the natural spline that is 0 up to the first of three knots: a difference of truncated cubes."""
    first, second, last = (f"pmax({operand} - ({knot!r}), 0)^3" for knot in knots)
    return f"({first} - {last})/{knots[2] - knots[0]!r} - ({second} - {last})/{knots[2] - knots[1]!r}"
