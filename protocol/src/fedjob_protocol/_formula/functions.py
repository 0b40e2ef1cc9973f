"""The closed list of functions, and what their arguments say without any data."""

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
    """Return the arguments of a function by name, as R matches them."""
    words = (SIGNATURES.get(call.name) or _OUTER_SIGNATURES[call.name]).split()
    given = list(zip(call.keywords, call.arguments, strict=True))
    free = (name for word in words if (name := word.rstrip("?!")) not in call.keywords)
    arguments = {keyword or next(free, ""): argument for keyword, argument in given}
    allowed = [word.rstrip("?") for word in words if not word.endswith("!")]
    if len(arguments) < len(given) or not {*words} & {*allowed} <= arguments.keys() <= {*allowed}:
        raise _refusal(call, f"{call.name} takes the arguments {', '.join(allowed)}", "correct them")
    return arguments


def check(node: Node, *, is_term: bool = False) -> None:
    """Raise `FormulaError` unless an expression can be computed row by row."""
    if node.is_constant(SITE, DOT):
        raise FormulaError(f"{node.name} stands inside an expression; use it only as a term")
    if node.kind != "Call":
        return
    if node.is_call("ns") and not is_term:
        raise FormulaError(f"{node.text} has several columns; use it only as a term")
    for operand in operands(node):
        check(operand)
    if node.is_call("ns"):
        knots(node)
    elif node.is_call("%in%"):
        literals(node.arguments[1])
    elif node.is_call("difftime"):
        days_per_unit(node)
    elif node.is_call("cut") or (node.is_call(*FACTORS, "relevel") and source_column(node) is None):
        levels(node, lambda _: None)


def operands(call: Node) -> list[Node]:
    """Return the arguments that have a value for each row."""
    if call.is_call("%in%") and len(call.arguments) == 2:
        return [call.arguments[0]]
    if call.name in {*PRECEDENCE, "!"} - {"~", ":", "%in%"}:
        return [*call.arguments]
    if call.name not in SIGNATURES:
        known = ", ".join(sorted(SIGNATURES.keys() - {"("}))
        raise _refusal(call, f"{call.name} cannot be used here", f"the functions are {known}")
    arguments = bound(call)
    return [arguments[name] for name in ("x", "y", "base", "test", "yes", "no", "time1", "time2") if name in arguments]


def literals(node: Node) -> list[float | str]:
    """Return the elements of ``c(…)``, of ``1:3``, or a single one."""
    if node.is_call("c", "("):
        elements = [element for argument in node.arguments for element in literals(argument)]
    elif node.is_call("-") and len(node.arguments) == 1:
        elements = [-number for number in _numbers(node.arguments[0])]
    elif node.is_call(":") and len(ends := [end for side in node.arguments for end in _numbers(side)]) == 2:
        span = ends[1] - ends[0]
        elements = [ends[0] + math.copysign(step, span) for step in range(int(min(MAX_LEVELS, abs(span))) + 1)]
    elif node.kind == "Text" or node.is_constant(*LOGICAL_LEVELS):
        elements = [node.name]
    elif node.kind == "Number" or node.is_constant("Inf"):
        elements = [math.inf if node.name else node.number]
    else:
        raise FormulaError(f'{node.text}: expected stated values, such as c(1, 2) or c("a", "b")')
    if len(elements) > MAX_LEVELS:
        raise FormulaError(f"{node.text}: has more than {MAX_LEVELS} values; list fewer")
    return elements


def knots(call: Node) -> list[float]:
    """Return the knots of ``ns`` in order, with the two at its boundary."""
    inner, outer = (sorted(_numbers(bound(call)[name])) for name in ("knots", "Boundary.knots"))
    points = [outer[0], *inner, outer[-1]]
    if len(outer) != 2 or len(inner) > MAX_KNOTS or not all(0 < b - a < math.inf for a, b in pairwise(points)):
        raise _refusal(call, f"needs up to {MAX_KNOTS} different knots between two boundary knots")
    return points


def breaks(call: Node) -> list[float]:
    """Return the breaks of ``cut`` in order."""
    points = sorted(_numbers(bound(call)["breaks"]))
    if len({*points}) < max(len(points), 2):
        raise _refusal(call, "needs at least two breaks, which all differ")
    return points


def flag(call: Node, name: str, *, default: bool) -> bool:
    """Return an argument that is TRUE or FALSE."""
    given = bound(call).get(name)
    if given is not None and given.text not in (*LOGICAL_LEVELS, "T", "F"):
        raise FormulaError(f"{call.text}: {name} is {given.text}; write TRUE or FALSE")
    return default if given is None else given.text.startswith("T")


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
    given = _names(arguments["labels"]) if "labels" in arguments else names
    if not len(given) == len(names) == len({*map(value_key, names)}):
        raise FormulaError(f"{call.text}: has {len(names)} levels; name each once, and give each one label")
    return given


def unwrapped(node: Node) -> Node:
    """Return an expression without parentheses and ``I``."""
    return unwrapped(node.arguments[0]) if node.is_call(*WRAPPERS) else node


def source_column(node: Node) -> str | None:
    """Return the key of the column whose own values an expression has."""
    if node.is_call(*WRAPPERS, "relevel") or (node.is_call(*FACTORS) and len(node.arguments) == 1):
        return source_column(bound(node)["x"])
    return name_key(node.name) if node.kind == "Column" else None


def levels(node: Node, of_column: Callable[[str], Levels | None]) -> Levels | None:
    """Return the levels that an expression can have, with the reference first; ``None`` for numbers."""
    node = unwrapped(node)
    if node.kind == "Column":
        return of_column(name_key(node.name))
    if node.is_call(*COMPARISONS, "&", "|", "!", "%in%", "is.na"):
        return LOGICAL_LEVELS
    if node.is_call("relevel"):
        return _relevelled(node, levels(bound(node)["x"], of_column) or ())
    if node.is_call(*FACTORS) and len(node.arguments) == 1:
        inner = levels(node.arguments[0], of_column)
        if inner is not None or source_column(node):
            return inner or ()
    return tuple({value_key(name): name for name in labels(node)}.values()) if node.is_call(*FACTORS, "cut") else None


def _relevelled(call: Node, names: Levels) -> Levels:
    keys, (reference, *_) = [*map(value_key, names)], literals(bound(call)["ref"])
    # As in R, a number is a position.
    places = [key_among(value_key(reference), keys) == key for key in keys]
    places = places if isinstance(reference, str) else [at + 1 == reference for at in range(len(keys))]
    if not any(places):
        raise FormulaError(f"{call.text}: ref is none of the levels {', '.join(names[:10])}; name one in quotes")
    first = places.index(True)
    return (names[first], *names[:first], *names[first + 1 :])


def _intervals(call: Node) -> Iterator[str]:
    points = [f"{point:.15g}".replace("inf", "Inf") for point in breaks(call)]
    is_right, has_end = flag(call, "right", default=True), flag(call, "include.lowest", default=False)
    for low, high in pairwise(points):
        opening = "[" if not is_right or (has_end and low == points[0]) else "("
        closing = "]" if is_right or (has_end and high == points[-1]) else ")"
        yield f"{opening}{low},{high}{closing}"


def _names(node: Node) -> list[str]:
    return [element if isinstance(element, str) else value_key(element) for element in literals(node)]


def _numbers(node: Node) -> list[float]:
    elements = literals(node)
    if any(isinstance(element, str) for element in elements):
        raise FormulaError(f"{node.text}: expected numbers; remove the words and quotes")
    return [*map(float, elements)]


def _refusal(call: Node, problem: str, remedy: str = "") -> FormulaError:
    return FormulaError(f"{call.text[:200]}: {problem}; {_REMEDIES.get(call.name, remedy)}")
