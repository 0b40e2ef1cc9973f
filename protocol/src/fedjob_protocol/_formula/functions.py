"""The closed list of functions that a model formula may call, and all that their arguments say without any data.

Each function works row by row, so that a site computes the same values as R would on the pooled table. That is why the
knots of a spline and the breaks of ``cut`` have to be stated. `check` runs when a manifest is validated; the sites and
the aggregator use the other functions to read a call.

In ``cut(age, c(0, 50, 100))``, ``age`` is the *operand*, which has a value in each row, and the numbers are *literals*.
The result is a *factor*, a categorical variable, with the *levels* ``(0,50]`` and ``(50,100]``. The first level is the
*reference*. A *key* is the normalised spelling of a column's name or of a value.
"""

import math
from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import Final, TypeAlias

from fedjob_protocol._formula.tree import DOT, PRECEDENCE, SITE, FormulaError, Node
from fedjob_protocol._tables.keys import key_among, name_key, value_key
from fedjob_protocol._tables.summary import MAX_LEVELS

Levels: TypeAlias = tuple[str, ...]
LOGICAL_LEVELS: Final = ("FALSE", "TRUE")
COMPARISONS: Final = ("==", "!=", "<", "<=", ">", ">=")
FACTORS: Final = ("factor", "as.factor", "ordered")
WRAPPERS: Final = ("(", "I")
DAYS: Final = {"secs": 1 / 86400, "mins": 1 / 1440, "hours": 1 / 24, "days": 1.0, "weeks": 7.0}
"""The days in each unit of ``difftime``."""
MAX_KNOTS: Final = 20
SIGNATURES: Final = {
    **dict.fromkeys((*WRAPPERS, "log2", "log10", "log1p", "sqrt", "exp", "abs", "is.na", "as.Date", "as.factor"), "x"),
    "as.numeric": "x",
    "log": "x base?",
    "pmin": "x y",
    "pmax": "x y",
    "ifelse": "test yes no",
    "difftime": "time1 time2 tz! units",
    "factor": "x levels? labels?",
    "ordered": "x levels? labels?",
    "relevel": "x ref",
    "cut": "x breaks labels? include.lowest? right?",
    "ns": "x df! knots intercept! Boundary.knots",
}
"""R's arguments in R's order. One with ``?`` is optional, and one with ``!`` is not supported."""
_OUTER_SIGNATURES: Final = {"Surv": "time time2? event?", "offset": "object", "cluster": "x"}
"""The functions that structure a formula, and cannot stand inside an expression."""
_ROW_OPERATORS: Final = frozenset({*PRECEDENCE, "!"} - {"~", ":", "%in%"})
_OPERAND_NAMES: Final = ("x", "y", "base", "test", "yes", "no", "time1", "time2")
_SPLINE: Final = "state all knots, as in ns(age, knots = c(50, 65), Boundary.knots = c(30, 85))"
_REMEDIES: Final = {
    **dict.fromkeys(("ns", "bs", "rcs", "s", "pspline"), _SPLINE),
    "cut": "state the breaks, as in cut(age, c(-Inf, 50, 65, Inf))",
    "difftime": 'write difftime(end, start, units = "days"), or I(end - start)',
    "poly": "write x + I(x^2)",
    **dict.fromkeys(("scale", "mean", "sd", "median"), "state the figures, as in I((age - 60)/10)"),
    "C": "write factor(x)",
    "cbind": "use a table with a row for each patient",
    "Surv": "write Surv(time, event) or Surv(start, stop, event) before the ~",
    **dict.fromkeys(("offset", "strata", "cluster"), "add it to the formula as a term of its own"),
}


def bound(call: Node) -> dict[str, Node]:
    """Return the arguments of a call by name. As in R, positional ones fill the names that no keyword has taken."""
    signature = (SIGNATURES.get(call.name) or _OUTER_SIGNATURES[call.name]).split()
    names = [entry.rstrip("?!") for entry in signature]
    allowed = [entry.rstrip("?") for entry in signature if not entry.endswith("!")]
    required = {entry for entry in signature if not entry.endswith(("?", "!"))}

    free_names = (name for name in names if name not in call.keywords)
    arguments = {}
    for keyword, argument in zip(call.keywords, call.arguments, strict=True):
        name = keyword or next(free_names, "")  # a surplus argument gets the empty name, which is refused below
        arguments[name] = argument
    has_duplicate = len(arguments) < len(call.arguments)
    has_valid_names = required <= arguments.keys() <= set(allowed)
    if has_duplicate or not has_valid_names:
        raise _refusal(call, f"{call.name} takes the arguments {', '.join(allowed)}", "correct them")
    return arguments


def check(node: Node, *, is_term: bool = False) -> None:
    """Raise `FormulaError` unless an expression can be computed row by row. ``is_term``: it is not inside another."""
    if node.is_constant(SITE, DOT):
        raise FormulaError(f"{node.name} stands inside an expression; use it only as a term")
    if node.kind != "Call":
        return
    if node.is_call("ns") and not is_term:
        raise FormulaError(f"{node.text} has several columns; use it only as a term")
    for operand in operands(node):
        check(operand)
    # Reading the literals checks them.
    if node.is_call("ns"):
        knots(node)
    elif node.is_call("%in%"):
        literals(node.arguments[1])
    elif node.is_call("difftime"):
        days_per_unit(node)
    elif node.is_call("cut", *FACTORS, "relevel") and source_column(node) is None:
        levels(node, of_column=lambda _: None)  # with a source column, the levels would depend on the data


def operands(call: Node) -> list[Node]:
    """Return the arguments that have a value for each row."""
    if call.is_call("%in%") and len(call.arguments) == 2:
        return [call.arguments[0]]
    if call.name in _ROW_OPERATORS:
        return [*call.arguments]
    if call.name not in SIGNATURES:
        known = ", ".join(sorted(SIGNATURES.keys() - {"("}))
        raise _refusal(call, f"{call.name} cannot be used here", f"the functions are {known}")
    arguments = bound(call)
    return [arguments[name] for name in _OPERAND_NAMES if name in arguments]


def literals(node: Node) -> list[float | str]:
    """Return the elements of ``c(…)``, of ``1:3``, or a single one."""
    if node.is_call("c", "("):
        elements = [element for argument in node.arguments for element in literals(argument)]
    elif node.is_call("-") and len(node.arguments) == 1:
        elements = [-number for number in _numbers(node.arguments[0])]
    elif node.is_call(":"):
        elements = [*_sequence(node)]
    elif node.kind == "Text" or node.is_constant(*LOGICAL_LEVELS):
        elements = [node.name]
    elif node.is_constant("Inf"):
        elements = [math.inf]
    elif node.kind == "Number":
        elements = [node.number]
    else:
        raise _no_literals(node)
    if len(elements) > MAX_LEVELS:
        raise FormulaError(f"{node.text}: has more than {MAX_LEVELS} values; list fewer")
    return elements


def knots(call: Node) -> list[float]:
    """Return the knots of ``ns`` in order, with the two at its boundary."""
    arguments = bound(call)
    inner = sorted(_numbers(arguments["knots"]))
    boundary = sorted(_numbers(arguments["Boundary.knots"]))
    points = [boundary[0], *inner, boundary[-1]]
    are_rising = all(0 < high - low < math.inf for low, high in pairwise(points))
    if len(boundary) != 2 or len(inner) > MAX_KNOTS or not are_rising:
        raise _refusal(call, f"needs up to {MAX_KNOTS} different knots between two boundary knots")
    return points


def breaks(call: Node) -> list[float]:
    """Return the breaks of ``cut`` in order."""
    points = sorted(_numbers(bound(call)["breaks"]))
    if len(points) < 2 or len(set(points)) < len(points):
        raise _refusal(call, "needs at least two breaks, which all differ")
    return points


def flag(call: Node, name: str, *, default: bool) -> bool:
    """Return an argument that is TRUE or FALSE."""
    argument = bound(call).get(name)
    if argument is None:
        return default
    if argument.text not in (*LOGICAL_LEVELS, "T", "F"):
        raise FormulaError(f"{call.text}: {name} is {argument.text}; write TRUE or FALSE")
    return argument.text.startswith("T")


def days_per_unit(call: Node) -> float:
    """Return the unit of ``difftime``. R's default depends on the data, so it has to be stated."""
    unit = bound(call)["units"]
    if unit.kind != "Text" or unit.name not in DAYS:
        raise _refusal(call, f"the units are {', '.join(DAYS)}")
    return DAYS[unit.name]


def labels(call: Node) -> list[str]:
    """Return a name for each interval of ``cut``, or each stated level of ``factor``. Names may repeat."""
    arguments = bound(call)
    if call.is_call("cut"):
        names = [*_intervals(call)]
    elif "levels" in arguments:
        names = _names(arguments["levels"])
    else:
        raise FormulaError(f"{call.text}: its levels are not known; state them, as in levels = c(1, 2, 3)")
    shown_names = _names(arguments["labels"]) if "labels" in arguments else names
    has_duplicate = len(set(map(value_key, names))) < len(names)
    if has_duplicate or len(shown_names) != len(names):
        raise FormulaError(f"{call.text}: has {len(names)} levels; name each once, and give each one label")
    return shown_names


def unwrapped(node: Node) -> Node:
    """Return an expression without parentheses and ``I``."""
    return unwrapped(node.arguments[0]) if node.is_call(*WRAPPERS) else node


def source_column(node: Node) -> str | None:
    """Return the key of the column whose unchanged values an expression has: for ``factor(x)``, but not ``log(x)``."""
    if node.is_call(*WRAPPERS, "relevel") or _is_bare_factor(node):
        return source_column(bound(node)["x"])
    return name_key(node.name) if node.kind == "Column" else None


def _is_bare_factor(node: Node) -> bool:
    """Return whether an expression is like ``factor(x)``, without stated levels or labels."""
    return node.is_call(*FACTORS) and len(node.arguments) == 1


def levels(node: Node, of_column: Callable[[str], Levels | None]) -> Levels | None:
    """Return the levels that an expression can have, with the reference first; ``None`` for numbers.

    ``of_column`` gives the same answer for a column, by its key.
    """
    node = unwrapped(node)
    if node.kind == "Column":
        return of_column(name_key(node.name))
    if node.is_call(*COMPARISONS, "&", "|", "!", "%in%", "is.na"):
        return LOGICAL_LEVELS
    if node.is_call("relevel"):
        operand_levels = levels(bound(node)["x"], of_column)
        return _relevelled(node, operand_levels or ())
    if _is_bare_factor(node):
        operand_levels = levels(node.arguments[0], of_column)
        if operand_levels is not None:
            return operand_levels
        if source_column(node):
            return ()  # a factor of a column whose levels are not known
    if not node.is_call(*FACTORS, "cut"):
        return None
    label_by_key = {value_key(name): name for name in labels(node)}  # equal labels join their levels
    return tuple(label_by_key.values())


def _relevelled(call: Node, names: Levels) -> Levels:
    """Move the level that ``ref`` names to the front."""
    keys = [value_key(name) for name in names]
    reference = literals(bound(call)["ref"])[0]
    if isinstance(reference, str):
        reference_key = key_among(value_key(reference), keys)
        is_reference = [key == reference_key for key in keys]
    else:  # as in R, a number is a position
        is_reference = [position == reference for position in range(1, len(keys) + 1)]
    if not any(is_reference):
        raise FormulaError(f"{call.text}: ref is none of the levels {', '.join(names[:10])}; name one in quotes")
    first = is_reference.index(True)
    return (names[first], *names[:first], *names[first + 1 :])


def _intervals(call: Node) -> Iterator[str]:
    """Yield R's name for each interval of ``cut``."""
    points = [f"{point:.15g}".replace("inf", "Inf") for point in breaks(call)]
    is_right_closed = flag(call, "right", default=True)
    includes_ends = flag(call, "include.lowest", default=False)
    for low, high in pairwise(points):
        includes_low = not is_right_closed or (includes_ends and low == points[0])
        includes_high = is_right_closed or (includes_ends and high == points[-1])
        opening = "[" if includes_low else "("
        closing = "]" if includes_high else ")"
        yield f"{opening}{low},{high}{closing}"


def _sequence(call: Node) -> list[float]:
    """Return the numbers of ``1:3`` or ``3:1``. A long range is cut just above `MAX_LEVELS`, which is then refused."""
    ends = [end for side in call.arguments for end in _numbers(side)]
    if len(ends) != 2:
        raise _no_literals(call)
    first, last = ends
    span = last - first
    count = int(min(MAX_LEVELS, abs(span))) + 1
    return [first + math.copysign(step, span) for step in range(count)]


def _names(node: Node) -> list[str]:
    return [element if isinstance(element, str) else value_key(element) for element in literals(node)]


def _numbers(node: Node) -> list[float]:
    elements = literals(node)
    if any(isinstance(element, str) for element in elements):
        raise FormulaError(f"{node.text}: expected numbers; remove the words and quotes")
    return [*map(float, elements)]


def _no_literals(node: Node) -> FormulaError:
    return FormulaError(f'{node.text}: expected stated values, such as c(1, 2) or c("a", "b")')


def _refusal(call: Node, problem: str, remedy: str = "") -> FormulaError:
    return FormulaError(f"{call.text[:200]}: {problem}; {_REMEDIES.get(call.name, remedy)}")


def is_plain(variable: Node) -> bool:
    """Return whether a variable is a column, or a factor of one in any order."""
    if variable.is_call(*FACTORS):
        variable = bound(variable)["x"]  # the argument x of factor(x, levels = …)
    return bool(source_column(variable))
