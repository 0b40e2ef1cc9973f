"""The closed list of functions that a model formula may call, and all that their arguments say without any data.

Each function works row by row, so that a site computes the same values as R would on the pooled table. That is why the
knots of a spline and the breaks of ``cut`` have to be stated. `check` runs when a manifest is validated; the sites and
the aggregator use the other functions to read a call.

In ``cut(age, c(0, 50, 100))``, ``age`` is the *operand*, which has a value in each row, and the numbers are *literals*.
The result is a *factor*, a categorical variable, with the *levels* ``(0,50]`` and ``(50,100]``. The first level is the
*reference*.
"""

import math
import operator
import re
from collections.abc import Callable, Iterator, Mapping
from itertools import pairwise, product
from typing import Final, TypeAlias

from fedjob_protocol._tables.keys import in_order, is_number, key_among, name_key, value_key
from fedjob_protocol._tables.preparation import OTHER
from fedjob_protocol._tables.summary import MAX_LEVELS
from fedjob_workloads._tables.formula.tree import DOT, PRECEDENCE, SITE, FormulaError, Node, call_of
from fedjob_workloads._tables.formula.unsupported import refusal_of_word

Levels: TypeAlias = tuple[str, ...]
LOGICAL_LEVELS: Final = ("FALSE", "TRUE")
COMPARISONS: Final = ("==", "!=", "<", "<=", ">", ">=")
FACTORS: Final = ("factor", "as.factor", "ordered")
CONDITIONS: Final = (*COMPARISONS, "%in%", "is.na", "&", "|", "!")
WITH_LEVELS: Final = (*CONDITIONS, *FACTORS, "relevel", "cut")
WRAPPERS: Final = ("(", "I")
DAYS: Final = {"secs": 1 / 86400, "mins": 1 / 1440, "hours": 1 / 24, "days": 1.0, "weeks": 7.0}
"""The days in each unit of ``difftime``."""
MAX_KNOTS: Final = 20
SIGNATURES: Final = {
    **dict.fromkeys((*WRAPPERS, "log2", "log10", "log1p", "sqrt", "exp", "abs", "is.na", "as.Date", "as.factor"), "x"),
    "as.numeric": "x",
    "log": "x base?",
    "pmin": "x y na.rm?",
    "pmax": "x y na.rm?",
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
_ON_CODES: Final[Mapping[str, Callable[[float, float], float]]] = {
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "pmin": min,
    "pmax": max,
}
"""The arithmetic whose results can be the levels of a factor, as in ``factor(relapse + 2 * death)``."""
_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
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
    # A surplus argument gets the empty name, which is refused below.
    arguments = dict(zip((keyword or next(free_names, "") for keyword in call.keywords), call.arguments, strict=True))
    has_duplicate = len(arguments) < len(call.arguments)
    has_valid_names = required <= arguments.keys() <= set(allowed)
    if has_duplicate or not has_valid_names:
        raise _refusal(call, f"{call.name} takes the arguments {', '.join(allowed)}", "correct them")
    return arguments


def check(node: Node, *, is_term: bool = False) -> None:
    """Raise `FormulaError` unless an expression can be computed row by row. ``is_term``: it is not inside another."""
    if node.is_constant(SITE, DOT):
        uses = "as a term, or in the subset" if node.name == SITE else "as a term"
        raise FormulaError(f"{node.name} stands inside an expression; use it only {uses}")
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
    elif node.is_call("pmin", "pmax"):
        skips_missing(node)
    elif node.is_call("cut", *FACTORS, "relevel", "ifelse") and not _has_reference_in_data(node):
        levels(node, of_column=lambda _: None)


def _has_reference_in_data(node: Node) -> bool:
    """Return whether only the sites can tell if the reference of a factor is among its levels."""
    return bool(level_columns(node)) and any(part.is_call("relevel") for part in node.walk())


def operands(call: Node) -> list[Node]:
    """Return the arguments that have a value for each row."""
    if call.is_call("%in%") and len(call.arguments) == 2:
        return [call.arguments[0]]
    if call.name in _ROW_OPERATORS:
        return [*call.arguments]
    if call.name not in SIGNATURES:
        if refusal := refusal_of_word(call.name):
            raise FormulaError(f"{call.text[:200]}: {refusal}")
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


def skips_missing(call: Node) -> bool:
    """Return whether a call is ``pmin`` or ``pmax`` with ``na.rm = TRUE``."""
    return call.is_call("pmin", "pmax") and flag(call, "na.rm", default=False)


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
        raise _unknown_levels(call)
    shown_names = _names(arguments["labels"]) if "labels" in arguments else names
    has_duplicate = len(set(map(value_key, names))) < len(names)
    if has_duplicate or len(shown_names) != len(names):
        raise FormulaError(f"{call.text}: has {len(names)} levels; name each once, and give each one label")
    return shown_names


def unwrapped(node: Node) -> Node:
    """Return an expression without parentheses and ``I``."""
    return unwrapped(node.arguments[0]) if node.is_call(*WRAPPERS) else node


def joined_conditions(subset: Node | None) -> list[Node]:
    """Split a subset at each ``&``, also within parentheses."""
    if subset is None:
        return []
    node = unwrapped(subset)
    if node.is_call("&"):
        return [condition for argument in node.arguments for condition in joined_conditions(argument)]
    return [node]


def as_variable(node: Node) -> Node:
    """Return an expression as a term of a formula has it: ``a + b`` becomes ``I(a + b)``, and ``log(a)`` stays."""
    node = unwrapped(node)
    is_operation = node.kind == "Call" and node.name not in SIGNATURES
    return call_of("I", node) if is_operation else node


def source_column(node: Node) -> str | None:
    """Return the key of the column whose unchanged values an expression has: for ``factor(x)``, but not ``log(x)``."""
    if node.is_call(*WRAPPERS, "relevel") or _is_bare_factor(node):
        return source_column(bound(node)["x"])
    return name_key(node.name) if node.kind == "Column" else None


def _is_bare_factor(node: Node) -> bool:
    """Return whether an expression is like ``factor(x)``, without stated levels or labels."""
    return node.is_call(*FACTORS) and len(node.arguments) == 1


def is_stated_date(node: Node) -> bool:
    """Return whether an expression is a text such as ``"2024-01-31"``."""
    return node.kind == "Text" and bool(_DATE.fullmatch(node.name))


def branches(node: Node) -> list[Node]:
    """Return the expressions among which ``ifelse`` chooses, also within nested ones, but not ``NA``."""
    node = unwrapped(node)
    if not node.is_call("ifelse"):
        return [] if node.is_constant("NA") else [node]
    _, yes, no = operands(node)
    return [*branches(yes), *branches(no)]


def is_logical(node: Node) -> bool:
    """Return whether an expression gives only TRUE and FALSE."""
    choices = branches(node)
    return bool(choices) and all(each.is_call(*CONDITIONS) or each.is_constant(*LOGICAL_LEVELS) for each in choices)


def has_levels(node: Node) -> bool:
    """Return whether an expression is a condition or a factor, whatever the kinds of its columns are."""
    node = unwrapped(node)
    if node.is_call("ifelse"):
        return is_logical(node) or bool(_words(node))
    return node.is_call(*WITH_LEVELS)


def level_columns(node: Node) -> frozenset[str]:
    """Return the columns whose values decide which levels a factor has: ``b`` for ``factor(ifelse(a > 0, 1, b))``."""
    node = unwrapped(node)
    if node.is_call("ifelse"):
        inputs = branches(node)
    elif node.is_call("relevel", "as.numeric", *_ON_CODES) or _is_bare_factor(node):
        inputs = operands(node)
    else:
        return node.columns if node.kind == "Column" else frozenset()
    return frozenset(key for each in inputs for key in level_columns(each))


def levels(node: Node, of_column: Callable[[str], Levels | None]) -> Levels | None:
    """Return the levels that an expression can have, with the reference first; ``None`` for numbers.

    ``of_column`` gives the same answer for a column, by its key.
    """
    node = unwrapped(node)
    if node.kind == "Column":
        return of_column(name_key(node.name))
    if node.kind == "Call" and is_logical(node):
        return LOGICAL_LEVELS
    if node.is_call("ifelse"):
        return _levels_of_choice(node, of_column)
    if node.is_call("relevel"):
        operand_levels = levels(bound(node)["x"], of_column)
        return _relevelled(node, operand_levels or ())
    if _is_bare_factor(node):
        operand_levels = levels(node.arguments[0], of_column)
        if operand_levels is not None:
            return operand_levels
        return in_order(_possible_values(node.arguments[0], of_column, factor=node))
    if not node.is_call(*FACTORS, "cut"):
        return None
    label_by_key = {value_key(name): name for name in labels(node)}  # equal labels join their levels
    return tuple(label_by_key.values())


def _words(choice: Node) -> list[str]:
    return [each.name for each in branches(choice) if each.kind == "Text" and not is_stated_date(each)]


def _levels_of_choice(call: Node, of_column: Callable[[str], Levels | None]) -> Levels | None:
    """Return the sorted levels of ``ifelse`` if it can give a word, whether a stated one or that of a column."""
    spellings: dict[str, str] = {}
    for word in _words(call):
        earlier = spellings.setdefault(value_key(word), word)
        if earlier != word:
            raise FormulaError(f"{call.text}: {earlier!r} and {word!r} count as one value; change one of them")
    columns = [name_key(each.name) for each in branches(call) if each.kind == "Column"]
    from_columns = {level for key in columns for level in of_column(key) or ()}
    if not spellings and all(map(is_number, from_columns - {OTHER})):
        return None
    keys = _possible_values(call, of_column, factor=call)
    return tuple(spellings.get(key, key) for key in in_order(keys))


def _possible_values(node: Node, of_column: Callable[[str], Levels | None], factor: Node) -> set[str]:
    """Return the keys of all values that a part of a factor can have: 0 and 2 for ``2 * (age > 50)``."""
    node = unwrapped(node)
    if node.kind == "Column":
        return set(of_column(name_key(node.name)) or ())
    if node.kind != "Call":
        return set(map(value_key, literals(node)))
    if node.is_call("ifelse"):
        return {key for each in branches(node) for key in _possible_values(each, of_column, factor)}
    if has_levels(node):
        return set(map(value_key, levels(node, of_column) or ()))
    if not node.is_call("as.numeric", *_ON_CODES):
        raise _unknown_levels(factor)
    inputs = [_possible_values(operand, of_column, factor) for operand in operands(node)]
    if node.is_call("-") and len(inputs) == 1:
        inputs.insert(0, {"0"})
    keys, *others = inputs
    for other in others:
        if not all(map(is_number, keys | other)) or len(keys) * len(other) > MAX_LEVELS:
            raise _unknown_levels(factor)
        results = {value_key(_ON_CODES[node.name](float(x), float(y))) for x, y in product(keys, other)}
        keys = keys | other if skips_missing(node) else results
    return keys


def _unknown_levels(factor: Node) -> FormulaError:
    remedy = "state them, as in factor(x, levels = c(1, 2, 3)), or form groups with cut()"
    return FormulaError(f"{factor.text}: its levels are not known; {remedy}")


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


def uncoded(variable: Node) -> Node:
    """Return a variable without the functions that only code it: ``arm`` for ``relevel(factor(arm), "b")``."""
    return uncoded(bound(variable)["x"]) if variable.is_call(*WRAPPERS, *FACTORS, "relevel") else variable


def is_form_of(variable: Node, treatment: Node | None) -> bool:
    """Return whether a variable has the groups of a treatment: ``factor(arm)`` has those of ``arm``."""
    if treatment is None:
        return False
    if treatment.is_call(*WRAPPERS, "relevel") or _is_bare_factor(treatment):
        return is_form_of(variable, bound(treatment)["x"])
    while variable.key != treatment.key and variable.is_call(*WRAPPERS, *FACTORS, "relevel"):
        variable = bound(variable)["x"]
    return variable.key == treatment.key
