"""Compute a checked expression for the rows of a site, with R's rules for gaps."""

from collections.abc import Callable, Mapping
from datetime import date
from functools import reduce
from typing import Final, NamedTuple

import numpy as np

from fedjob_protocol._formula import functions
from fedjob_protocol._formula.tree import FormulaError, Node
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.keys import is_number, name_key, value_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.design.values import Values

_CONSTANTS: Final = {"TRUE": 1.0, "FALSE": 0.0, "Inf": np.inf, "NA": np.nan}
_UNARY: Final[Mapping[str, Callable[[Floats], Floats]]] = {
    "log": np.log,
    "log2": np.log2,
    "log10": np.log10,
    "log1p": np.log1p,
    "sqrt": np.sqrt,
    "exp": np.exp,
    "abs": np.abs,
    "-": np.negative,
    **dict.fromkeys(("+", "as.numeric", "ns"), np.positive),  # the design expands a spline
}
_BINARY: Final[Mapping[str, Callable[[Floats, Floats], Floats]]] = {
    "+": np.add,
    "-": np.subtract,
    "*": np.multiply,
    "/": np.divide,
    "^": np.power,
    "pmin": np.minimum,
    "pmax": np.maximum,
    "log": lambda x, base: np.log(x) / np.log(base),
}
_COMPARISONS: Final = dict(
    zip(
        functions.COMPARISONS,
        (np.equal, np.not_equal, np.less, np.less_equal, np.greater, np.greater_equal),
        strict=True,
    )
)


class _Operand(NamedTuple):
    node: Node
    values: Values

    @property
    def numbers(self) -> Floats:
        if functions.unwrapped(self.node).is_call(*functions.FACTORS, "cut", "relevel"):
            raise FormulaError(f"{self.node.text} is a factor where numbers are needed; use the column itself")
        return self.values.numbers(self.node)

    @property
    def days(self) -> Floats:
        if self.values.kind == "Date" or np.isnan(self.values.data).all():
            return self.values.data
        try:
            day = date.fromisoformat(self.node.name if self.node.kind == "Text" else "")
        except ValueError:
            raise FormulaError(f'{self.node.text} is no date; name a column of dates, or write "2024-01-31"') from None
        return np.array(float((day - date(1970, 1, 1)).days))

    @property
    def is_date(self) -> bool:
        return self.values.kind == "Date"


def evaluate(node: Node, columns: Mapping[str, Values]) -> Values:
    """Return the values of an expression, given those of its columns by key; raise `FormulaError`."""
    match node.kind:
        case "Column":
            return columns[name_key(node.name)]
        case "Text":
            return Values(np.zeros(()), "Category", (value_key(node.name),))
        case "Call":
            operands = [_Operand(each, evaluate(each, columns)) for each in functions.operands(node)]
            with np.errstate(all="ignore"):  # as in R, the result is NaN or infinite
                return _FUNCTIONS.get(node.name, _arithmetic)(node, *operands)
        case _:
            number = _CONSTANTS[node.name] if node.kind == "Constant" else node.number
            return Values(np.array(number), "Logical" if node.name in functions.LOGICAL_LEVELS else "Number")


def _arithmetic(call: Node, first: _Operand, *others: _Operand) -> Values:
    if not others:
        return Values(_UNARY[call.name](first.numbers))

    def applied(left: _Operand, right: _Operand) -> _Operand:
        function, has_date = _BINARY[call.name], left.is_date or right.is_date
        if call.name == "-" and has_date and (right.is_date or np.isnan(right.values.data).all()):
            return _Operand(call, Values(left.days - right.days))
        if call.name in ("+", "-") and left.is_date:
            return _Operand(call, Values(function(left.days, right.numbers), "Date"))
        if call.name in ("pmin", "pmax") and has_date:
            return _Operand(call, Values(function(left.days, right.days), "Date"))
        return _Operand(call, Values(function(left.numbers, right.numbers)))

    return reduce(applied, others, first).values


def _compare(call: Node, left: _Operand, right: _Operand) -> Values:
    for one, other in ((left, right), (right, left)):
        if one.node.kind == "Column" and np.isnan(one.values.data).all():  # an empty column does not show its kind
            return Values(one.values.data, "Logical")
        if call.name in ("==", "!=") and other.node.kind in ("Text", "Number"):
            _check_answers(call, one, functions.literals(other.node))
    if left.is_date or right.is_date:
        first, second = left.days, right.days
    elif call.name in ("==", "!=") and "Category" in (left.values.kind, right.values.kind):
        left, right = (left, right) if left.node.columns else (right, left)
        category = right.values.as_category(right.node)
        if not right.node.columns:
            _check_codes(call, left, category.levels)
        places = np.nan_to_num(left.values.positions(left.node, category.levels), nan=-1)
        first, second = np.where(np.isnan(left.values.data), np.nan, places), category.data
    else:
        first, second = left.numbers, right.numbers
    is_gap = np.isnan(first) | np.isnan(second)
    return Values(np.where(is_gap, np.nan, _COMPARISONS[call.name](first, second)), "Logical")


def _check_codes(call: Node, operand: _Operand, keys: tuple[str, ...]) -> None:
    """Refuse words for a column of numbers and the reverse: in R, no row of this site would match."""
    values = operand.values
    if values.is_worded or np.isnan(values.data).all():
        return
    has_numbers = values.kind != "Category" or all(map(is_number, values.levels))
    if has_numbers and not any(is_number(key) or key in ("y", "n") for key in keys):
        raise FormulaError(f"{call.text}: {operand.node.text} has numbers, not words; use its codes, or recode it")
    if not has_numbers and all(map(is_number, keys)) and not any(map(is_number, values.levels)):
        raise FormulaError(f"{call.text}: {operand.node.text} has words, not numbers; use them, or recode it")


def _check_answers(call: Node, operand: _Operand, wanted: list[float | str]) -> None:
    """Yes is read as 1, which among the codes 1 and 2 may mean no."""
    values = operand.values
    if operand.node.kind != "Column" or operand.is_date:
        return
    has_codes = any(is_number(str(each)) for each in wanted)
    has_answers = any(str(each).isalpha() and value_key(each) in (NO, YES, "y", "n") for each in wanted)
    if values.is_worded:
        if has_codes and not has_answers and not any(map(is_number, {*values.levels} - {NO, YES})):
            raise FormulaError(
                f"{call.text}: {operand.node.text} has yes and no, not codes; write 'yes' or 'no', or recode it"
            )
    elif has_answers:
        levels = {*values.as_category(operand.node).levels}
        if all(map(is_number, levels)) and not levels <= {NO, YES}:
            raise FormulaError(f"{call.text}: {operand.node.text} has codes, not yes and no; use them, or recode it")


def _among(call: Node, operand: _Operand) -> Values:
    wanted = functions.literals(call.arguments[1])
    _check_answers(call, operand, wanted)
    _check_codes(call, operand, tuple(map(value_key, wanted)))
    return Values(1.0 - np.isnan(operand.values.positions(operand.node, wanted)), "Logical")


def _logic(call: Node, *operands: _Operand) -> Values:
    """With a gap as one half, R's logic of three values is minimum and maximum."""
    truths = [np.where(np.isnan(each.numbers), 0.5, each.numbers != 0) for each in operands]
    truth = 1 - truths[0] if call.name == "!" else reduce(np.minimum if call.name == "&" else np.maximum, truths)
    return Values(np.where(truth == 0.5, np.nan, truth), "Logical")


def _choose(call: Node, test: _Operand, yes: _Operand, no: _Operand) -> Values:
    if not test.node.columns or any(each.node.kind == "Text" or each.values.kind == "Logical" for each in (yes, no)):
        raise FormulaError(f"{call.text}: ifelse chooses between numbers by a column; use the comparison itself")
    return Values(np.where(np.isnan(test.numbers), np.nan, np.where(test.numbers != 0, yes.numbers, no.numbers)))


def _factor(call: Node, operand: _Operand) -> Values:
    if (stated := functions.bound(call).get("levels")) is None:
        return operand.values.as_category(operand.node)
    return _labelled(call, operand.values.positions(operand.node, functions.literals(stated)))


def _cut(call: Node, operand: _Operand) -> Values:
    x, points, is_right = operand.numbers, functions.breaks(call), functions.flag(call, "right", default=True)
    places = np.searchsorted(points, x, side="left" if is_right else "right") - 1
    if functions.flag(call, "include.lowest", default=False):
        places = np.where(x == points[0], 0, np.where(x == points[-1], len(points) - 2, places))
    return _labelled(call, np.where((places < 0) | (places > len(points) - 2), np.nan, places))


def _labelled(call: Node, places: Floats) -> Values:
    keys = [*map(value_key, functions.labels(call))]
    levels = tuple(dict.fromkeys(keys))
    return Values(Values(places).mapped([*map(levels.index, keys)]), "Category", levels)


_FUNCTIONS: Final[Mapping[str, Callable[..., Values]]] = {
    **dict.fromkeys(functions.WRAPPERS, lambda _, x: x.values),
    **dict.fromkeys(functions.COMPARISONS, _compare),
    **dict.fromkeys(("&", "|", "!"), _logic),
    **dict.fromkeys((*functions.FACTORS, "relevel"), _factor),
    "%in%": _among,
    "ifelse": _choose,
    "cut": _cut,
    "is.na": lambda _, x: Values(np.isnan(x.values.data) * 1.0, "Logical"),
    "as.Date": lambda _, x: Values(np.floor(x.days), "Date"),
    "difftime": lambda call, end, start: Values((end.days - start.days) / functions.days_per_unit(call)),
}
