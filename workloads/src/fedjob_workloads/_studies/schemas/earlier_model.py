"""State the model of an earlier report as the parameter ``validation``, in the form of a published one.

Reference levels get the coefficient 0, so that a level which the model has never seen cannot pass for one.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Any

from fedjob_protocol._tables.preparation import INTERCEPT
from fedjob_workloads._studies.schemas.equation import Equation, stored_equation
from fedjob_workloads._tables.formula.parser import parse


def as_published(report: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``validation`` for the JSON of a report; raise `ValueError` if its model gives no risks elsewhere."""
    equation = stored_equation(report)
    if equation.no_baseline:
        raise ValueError(f"the model to validate gives no risks: {equation.no_baseline}")
    if equation.strata:
        raise ValueError("the model to validate has several baselines; fit it without strata()")
    coefficients = dict(_coefficients(equation))
    if equation.baselines:
        coefficients[INTERCEPT] = -equation.centre
    variables = equation.variables
    in_terms = sorted({variable for summand in equation.summands for variable, _ in summand.factors})
    return {
        "coefficients": coefficients,
        "survival": [math.exp(-(baseline.hazards[0] or 0)) for baseline in equation.baselines],
        "source": {
            "model": equation.model,
            "outcome": equation.outcome,
            "events": list(equation.events),
            "variables": [variables[position].expression for position in in_terms],
            "offsets": [variables[position].expression for position in equation.offsets],
            "times": [baseline.time for baseline in equation.baselines],
        },
    }


def _coefficients(equation: Equation) -> Iterator[tuple[str, float]]:
    """Yield a zero for each combination of levels in each term, and then the coefficients, which replace most."""
    for summand in equation.summands:
        choices = []
        for variable, position in summand.factors:
            positions = {0, position} if equation.variables[variable].levels else {position}
            choices.append([(variable, chosen) for chosen in sorted(positions)])
        for factors in product(*choices):
            yield _name(equation, factors), 0.0
    for summand in equation.summands:
        name = _name(equation, summand.factors)
        if summand.coefficient is None:
            raise ValueError(f"the model to validate has no estimate for {name}; join levels, and fit it again")
        yield name, summand.coefficient


def _name(equation: Equation, factors: Sequence[tuple[int, int]]) -> str:
    names = []
    for number, position in factors:
        variable = equation.variables[number]
        if variable.levels:
            names.append(f"{variable.name}={variable.levels[position]}")
        elif parse(variable.expression).is_call("ns"):
            names.append(f"{variable.name}{position + 1}")
        else:
            names.append(variable.name)
    return ":".join(names) or INTERCEPT
