"""Compute an expression of a formula, such as ``log(crp)`` or ``age >= 18``, for all rows of a site.

A site calls `evaluate` once for each variable of a study; the tree has been checked before. A missing value is NaN, and
follows R's rules: ``NA > 1`` is missing, but ``NA & FALSE`` is false. A column is *worded* if its file has yes and no,
which are read as 1 and 0. Comparisons that would silently match no row, such as a word with numeric codes, are refused.

`Values` are floats of some kind; a category's are positions among its levels. Columns and levels are found by their
keys. ``node.columns`` has the columns that an expression reads, and is empty for a literal.
"""

from collections.abc import Callable, Mapping
from datetime import date
from functools import reduce
from typing import Final, NamedTuple

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.keys import in_order, is_number, name_key, value_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._tables.formula import functions, sites
from fedjob_workloads._tables.formula.tree import SITE, FormulaError, Node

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
    **dict.fromkeys(("+", "as.numeric", "ns"), np.positive),  # no change; a spline is expanded in the model matrix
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
_SKIPPING_MISSING: Final[Mapping[str, Callable[[Floats, Floats], Floats]]] = {"pmin": np.fmin, "pmax": np.fmax}
_COMPARISONS: Final[Mapping[str, np.ufunc]] = {
    "==": np.equal,
    "!=": np.not_equal,
    "<": np.less,
    "<=": np.less_equal,
    ">": np.greater,
    ">=": np.greater_equal,
}


class _Operand(NamedTuple):
    """The values of an argument, with its expression for messages."""

    node: Node
    values: Values

    @property
    def numbers(self) -> Floats:
        if functions.has_levels(self.node) and not functions.is_logical(self.node):
            raise FormulaError(f"{self.node.text} is a factor where numbers are needed; use the column itself")
        return self.values.numbers(self.node)

    @property
    def days(self) -> Floats:
        """The days since 1970, of a column of dates or of a text such as ``"2024-01-31"``."""
        if self.is_date or self.is_empty:
            return self.values.data
        text = self.node.name if self.node.kind == "Text" else ""  # anything else fails below
        try:
            day = date.fromisoformat(text)
        except ValueError:
            raise FormulaError(f'{self.node.text} is no date; name a column of dates, or write "2024-01-31"') from None
        return np.array(float((day - date(1970, 1, 1)).days))

    @property
    def is_date(self) -> bool:
        return self.values.kind == "Date"

    @property
    def is_any_date(self) -> bool:
        """True for dates, and for a text that states one."""
        return self.is_date or functions.is_stated_date(self.node)

    @property
    def is_empty(self) -> bool:
        """True if all values are missing, so that they do not show their kind."""
        return bool(np.isnan(self.values.data).all())


def evaluate(node: Node, columns: Mapping[str, Values], fixed: Mapping[str, Values] | None = None) -> Values:
    """Return the values of an expression, given those of its columns by key; raise `FormulaError`.

    ``fixed`` replaces the values of some of its parts, by their keys. For a subset that names sites, the columns must
    include `site_column`.
    """
    if fixed and node.key in fixed:
        return fixed[node.key]
    if sites.is_test(node):
        site = columns[SITE]
        return Values(site.mapped([not sites.leaves_out(node, name) for name in site.levels]), "Logical")
    match node.kind:
        case "Column":
            return columns[name_key(node.name)]
        case "Text":  # a category with one level
            return Values(np.zeros(()), "Category", levels=(value_key(node.name),))
        case "Call":
            operands = [_Operand(operand, evaluate(operand, columns, fixed)) for operand in functions.operands(node)]
            function = _FUNCTIONS.get(node.name, _arithmetic)
            with np.errstate(all="ignore"):  # as in R, the result is NaN or infinite
                return function(node, *operands)
        case _:
            number = _CONSTANTS[node.name] if node.kind == "Constant" else node.number
            return Values(np.array(number), "Logical" if node.name in functions.LOGICAL_LEVELS else "Number")


def site_column(name: str, rows: int) -> dict[str, Values]:
    """Return the column that has a site's name in each row."""
    return {SITE: Values(np.zeros(rows), "Category", (name.lower(),))}


def _arithmetic(call: Node, first: _Operand, *others: _Operand) -> Values:
    if not others:
        return Values(_UNARY[call.name](first.numbers))
    result = first
    for other in others:
        result = _Operand(call, _binary(call, result, other))
    return result.values


def _binary(call: Node, left: _Operand, right: _Operand) -> Values:
    """Apply an operator. The difference of two dates is a number of days, and a date plus days is a date."""
    name = call.name
    function = _SKIPPING_MISSING[name] if functions.skips_missing(call) else _BINARY[name]
    has_date = left.is_date or right.is_date
    right_may_be_date = right.is_date or right.is_empty
    if name == "-" and has_date and right_may_be_date:
        return Values(left.days - right.days)
    if name in ("+", "-") and left.is_date:
        return Values(function(left.days, right.numbers), "Date")
    if name in ("pmin", "pmax") and (left.is_any_date or right.is_any_date):
        return Values(function(left.days, right.days), "Date")
    return Values(function(left.numbers, right.numbers))


def _compare(call: Node, left: _Operand, right: _Operand) -> Values:
    tests_equality = call.name in ("==", "!=")
    for one, other in ((left, right), (right, left)):
        if one.node.columns and one.is_empty:
            return Values(one.values.data, "Logical")  # missing in every row
        if tests_equality and other.node.kind in ("Text", "Number"):
            _check_yes_and_no(call, one, functions.literals(other.node))
    if left.is_date or right.is_date:
        first = left.days
        second = right.days
    elif tests_equality and "Category" in (left.values.kind, right.values.kind):
        tested, other = (left, right) if left.node.columns else (right, left)
        first, second = _common_codes(call, tested, other)
    else:
        first = left.numbers
        second = right.numbers
    is_missing = np.isnan(first) | np.isnan(second)
    return Values(np.where(is_missing, np.nan, _COMPARISONS[call.name](first, second)), "Logical")


def _common_codes(call: Node, tested: _Operand, other: _Operand) -> tuple[Floats, Floats]:
    """Return both sides as positions among the levels of ``other``, with -1 for a value that it lacks."""
    category = other.values.as_category(other.node)
    if not other.node.columns:
        _check_codes(call, tested, category.levels)
    positions = np.nan_to_num(tested.values.positions(tested.node, category.levels), nan=-1)
    return np.where(np.isnan(tested.values.data), np.nan, positions), category.data


def _check_codes(call: Node, operand: _Operand, keys: tuple[str, ...]) -> None:
    """Refuse words for a column of numbers and the reverse: in R, no row of this site would match."""
    values = operand.values
    if values.is_worded or operand.is_empty:
        return
    has_only_numbers = values.kind != "Category" or all(map(is_number, values.levels))
    if has_only_numbers:
        may_match = any(is_number(key) or key in ("y", "n") for key in keys)  # y and n may stand for 1 and 0
        if not may_match:
            raise FormulaError(f"{call.text}: {operand.node.text} has numbers, not words; use its codes, or recode it")
        return
    has_only_words = not any(map(is_number, values.levels))
    if has_only_words and all(map(is_number, keys)):
        raise FormulaError(f"{call.text}: {operand.node.text} has words, not numbers; use them, or recode it")


def _check_yes_and_no(call: Node, operand: _Operand, wanted: list[float | str]) -> None:
    """Refuse to compare yes and no with numeric codes. Yes is read as 1, which among the codes 1 and 2 may mean no."""
    values = operand.values
    if operand.node.kind != "Column" or operand.is_date:
        return
    wants_codes = any(is_number(str(literal)) for literal in wanted)
    wants_yes_or_no = any(str(literal).isalpha() and value_key(literal) in (NO, YES, "y", "n") for literal in wanted)
    if values.is_worded:
        has_other_codes = any(is_number(level) for level in values.levels if level not in (NO, YES))
        if wants_codes and not wants_yes_or_no and not has_other_codes:
            raise FormulaError(
                f"{call.text}: {operand.node.text} has yes and no, not codes; write 'yes' or 'no', or recode it"
            )
    elif wants_yes_or_no:
        levels = {*values.as_category(operand.node).levels}
        if all(map(is_number, levels)) and not levels <= {NO, YES}:
            raise FormulaError(f"{call.text}: {operand.node.text} has codes, not yes and no; use them, or recode it")


def _among(call: Node, operand: _Operand) -> Values:
    """Compute ``%in%``. As in R, a missing value gives false."""
    right_side = call.arguments[1]
    wanted = functions.literals(right_side)
    _check_yes_and_no(call, operand, wanted)
    _check_codes(call, operand, tuple(map(value_key, wanted)))
    is_unmatched = np.isnan(operand.values.positions(operand.node, wanted))
    return Values(1.0 - is_unmatched, "Logical")


def _logic(call: Node, *operands: _Operand) -> Values:
    """Compute ``!``, ``&`` or ``|``. With one half for a missing value, the last two are minimum and maximum."""
    truths = [np.where(np.isnan(operand.numbers), 0.5, operand.numbers != 0) for operand in operands]
    if call.name == "!":
        truth = 1 - truths[0]
    elif call.name == "&":
        truth = reduce(np.minimum, truths)
    else:
        truth = reduce(np.maximum, truths)
    return Values(np.where(truth == 0.5, np.nan, truth), "Logical")


def _ifelse(call: Node, test: _Operand, yes: _Operand, no: _Operand) -> Values:
    if not test.node.columns:
        raise FormulaError(f"{call.text}: the test of ifelse reads no column; write one such as age >= 50")
    condition = test.numbers

    def chosen(if_true: Floats, if_false: Floats) -> Floats:
        return np.where(np.isnan(condition), np.nan, np.where(condition != 0, if_true, if_false))

    if any(branch.is_call(*functions.FACTORS, "cut", "relevel") for branch in functions.branches(call)):
        raise FormulaError(f"{call.text}: ifelse would give the positions of a factor's levels; use the column itself")
    if yes.is_any_date or no.is_any_date:
        return Values(chosen(yes.days, no.days), "Date")
    if functions.is_logical(call):
        return Values(chosen(yes.numbers, no.numbers), "Logical")
    has_words = functions.has_levels(call) or not all(map(is_number, (*yes.values.levels, *no.values.levels)))
    if not has_words:
        return Values(chosen(yes.numbers, no.numbers))
    first = yes.values.as_category(yes.node)
    second = no.values.as_category(no.node)
    positions = {level: position for position, level in enumerate(in_order({*first.levels, *second.levels}))}
    codes = [category.mapped([positions[level] for level in category.levels]) for category in (first, second)]
    return Values(chosen(*codes), "Category", tuple(positions))


def _factor(call: Node, operand: _Operand) -> Values:
    arguments_by_name = functions.bound(call)
    stated = arguments_by_name.get("levels")
    if stated is None:
        return operand.values.as_category(operand.node)
    return _labelled(call, operand.values.positions(operand.node, functions.literals(stated)))


def _cut(call: Node, operand: _Operand) -> Values:
    x = operand.numbers
    breaks = functions.breaks(call)
    last_interval = len(breaks) - 2
    is_right_closed = functions.flag(call, "right", default=True)
    intervals = np.searchsorted(breaks, x, side="left" if is_right_closed else "right") - 1
    if functions.flag(call, "include.lowest", default=False):
        intervals = np.where(x == breaks[-1], last_interval, intervals)
        intervals = np.where(x == breaks[0], 0, intervals)
    is_outside = (intervals < 0) | (intervals > last_interval)
    return _labelled(call, np.where(is_outside, np.nan, intervals))


def _labelled(call: Node, positions: Floats) -> Values:
    """Return the category of ``cut`` or ``factor``, given positions among its labels. Equal labels are one level."""
    keys = [value_key(label) for label in functions.labels(call)]
    levels = tuple(dict.fromkeys(keys))
    level_of_label = [levels.index(key) for key in keys]
    return Values(Values(positions).mapped(level_of_label), "Category", levels)


_FUNCTIONS: Final[Mapping[str, Callable[..., Values]]] = {
    **dict.fromkeys(functions.WRAPPERS, lambda _, x: x.values),
    **dict.fromkeys(functions.COMPARISONS, _compare),
    **dict.fromkeys(("&", "|", "!"), _logic),
    **dict.fromkeys((*functions.FACTORS, "relevel"), _factor),
    "%in%": _among,
    "ifelse": _ifelse,
    "cut": _cut,
    "is.na": lambda _, x: Values(np.isnan(x.values.data) * 1.0, "Logical"),
    "as.Date": lambda _, x: Values(np.floor(x.days), "Date"),
    "difftime": lambda call, end, start: Values((end.days - start.days) / functions.days_per_unit(call)),
}
