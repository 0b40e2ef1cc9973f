"""List the computed numbers and products of a fit, in which no patient may have nearly all the leverage.

A column of the table is taken as it is, since a researcher cannot choose its outliers. But a function, a product or a
narrow group can turn any large value into one. `fedjob_client._tables.pooled.leverage` has the test.
"""

from collections.abc import Iterator
from itertools import product as combinations_of

from fedjob_client._tables.pooled.ledger import Part
from fedjob_client._tables.pooled.submission import Spread
from fedjob_protocol._formula import functions
from fedjob_protocol._formula.functions import operands, unwrapped
from fedjob_protocol._formula.terms import Term, distinct
from fedjob_protocol._formula.tree import Node
from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.columns import CodedStudy
from fedjob_workloads._studies.site.project.variables import crossed


def spreads(study: CodedStudy) -> Iterator[Spread]:
    """Yield the numbers of each multiplier and each computed description, within each of its groups."""
    variables = study.variables
    described = ((node,) for node in study.selection.computed_descriptions)
    for term in dict.fromkeys([*study.multipliers, *described]):
        numbers = [node for node in term if not variables.is_factor(node) and not variables.is_date(node)]
        if not numbers or _is_as_in_table(study, term):
            continue
        figure = study.figure(term, crossed(variables.groupings(*term)))
        for shapes in combinations_of(*map(_shapes, numbers)):
            factors = tuple(Part("value", expression) for shape in shapes for expression in shape)
            for cell in figure.columns:
                yield Spread(figure.name, cell, factors)


def _is_as_in_table(study: CodedStudy, term: Term) -> bool:
    """Return whether a term is one column, in any unit, on rows that the researcher has not chosen."""
    if len(term) > 1 or study.selection.parameters.subset:
        return False
    (variable,) = term
    if len(variable.columns) > 1 or not all(map(_is_linear, parts.arithmetic(variable))):
        return False
    # The rows outside the breaks of cut() are left out, as by a subset.
    return not any(node.is_call("cut") and node.columns & variable.columns for node in study.selection.required)


def _is_linear(node: Node) -> bool:
    if node.kind == "Column":
        return True
    inputs = [operand for operand in operands(node) if operand.columns]
    if node.is_call("/"):
        return inputs == operands(node)[:1]
    return node.is_call("*", "+", "-", "as.numeric") and len(inputs) == 1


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
