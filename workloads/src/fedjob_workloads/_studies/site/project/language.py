"""The expressions that a project computes without asking a person.

Free arithmetic can make any patient stand out, as ``log(weight - 79.9999)`` does. So this module lists what is allowed,
and a form that it does not list needs the stewards: they read it in ``derived`` of the project, or grant an exception.

- An *amount* is a column in any unit, a sum or difference of columns, the time between two dates, BMI, or the product,
  ratio, minimum or maximum of two columns. A unit only multiplies. A named expression counts as a column.
- A *number* is an amount, or one function of an amount: a logarithm, a root, the square, a spline or a bend.
- A *group* is a factor, an amount's threshold or ``cut``, or a combination of groups.

The rows still have to pass the pooled rules.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from fedjob_protocol._formula import functions
from fedjob_protocol._formula.functions import operands, unwrapped
from fedjob_protocol._formula.terms import distinct
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._schemas.study_selection import Selection
from fedjob_workloads._studies.consent.rules import short_names
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.site.project.declared import Declared

# Beyond these sizes, rounding errors would turn a column into steps that no rule has seen.
_LARGEST_UNIT: Final = 1e12
_LARGEST_CENTRE: Final = 1e6
_EVERYDAY_POWERS: Final = ([1], [1, 1], [-1, 1], [-2, 1])
"""Those of a column, a product, a ratio and BMI."""
_LOGARITHMS: Final = ("log", "log2", "log10")
_SQUARE: Final = 2


def objections(selection: Selection, declared: Declared) -> Iterator[str]:
    """Object to each expression of a fit that is outside the language."""
    language = _Language(declared)
    formula = selection.formula
    # The sites tell whether these are ever negative, so a shift would find the smallest value.
    with_visible_sign = distinct([formula.outcome, formula.start, formula.time, *formula.offsets])
    for node in distinct([*selection.required, *selection.computed_descriptions, selection.parameters.subset]):
        may_be_centred = node not in with_visible_sign
        if not language.allows(node) and not (may_be_centred and language.is_centred(node)):
            problem = f"{short_names([node.text])} is not among the forms that run without the stewards"
            simpler = "use a column's threshold, cut(), spline, logarithm or square, write a product as a:b"
            yield f"{problem}; {simpler}, have the coordinator name it under derived in project.yaml"


class _Product(NamedTuple):
    """A constant times powers of other expressions: 10,000 with 1 and -2 for ``weight / (height/100)^2``."""

    unit: float
    powers: Counter[str]
    bases: tuple[Node, ...]

    def times(self, other: "_Product", power: int) -> "_Product":
        powers = self.powers.copy()
        for key, exponent in other.powers.items():
            powers[key] += power * exponent
        return _Product(self.unit * other.unit**power, powers, distinct([*self.bases, *other.bases]))


_ONE: Final = _Product(1.0, Counter(), ())


@dataclass(frozen=True, slots=True)
class _Language:
    declared: Declared

    def allows(self, node: Node) -> bool:
        return self._is_group(node) or self._is_number(node)

    def is_centred(self, node: Node) -> bool:
        """Return whether an expression is like ``(age - 60)/10``."""
        shifted = self._without_unit(node)
        if shifted is None or not shifted.is_call("+", "-") or len(shifted.arguments) != 2:
            return False
        amount, centre = shifted.arguments
        return self._is_amount(amount) and not centre.columns and abs(_constant(centre)) <= _LARGEST_CENTRE

    def _is_column(self, node: Node) -> bool:
        node = self._bare(node)
        return node.kind == "Column" or node.key in self.declared.named

    def _bare(self, node: Node) -> Node:
        node = unwrapped(node)
        if node.is_call("as.numeric") and node.key not in self.declared.named:
            return self._bare(node.arguments[0])
        return node

    def _is_amount(self, node: Node) -> bool:
        product = self._product(node)
        if product is None:
            return False
        powers = sorted(product.powers.values())
        if powers == [1] and (self._is_sum(product.bases[0]) or self._is_extreme(product.bases[0])):
            return True
        return powers in _EVERYDAY_POWERS and all(map(self._is_column, product.bases))

    def _is_sum(self, node: Node) -> bool:
        if node.is_call("-", "difftime") and all(map(self._is_date, operands(node))):
            return len(operands(node)) == 2
        summands = list(self._summands(node))
        has_each_once = len(distinct(summands)) == len(summands)  # or a + a would be a multiple
        return has_each_once and all(map(self._is_column, summands))

    def _is_extreme(self, node: Node) -> bool:
        """Return whether an expression is the smaller or the larger of two columns, such as the first event's time."""
        return node.is_call("pmin", "pmax") and all(map(self._is_column, operands(node)))

    def _summands(self, node: Node) -> Iterator[Node]:
        node = self._bare(node)
        if node.is_call("+", "-") and len(node.arguments) > 1 and not self._is_column(node):
            for argument in node.arguments:
                yield from self._summands(argument)
        else:
            yield node

    def _is_date(self, node: Node) -> bool:
        """Return whether an expression is a date, or a choice between dates, such as the end of the follow-up."""
        node = self._bare(node)
        if node.is_call("pmin", "pmax", "as.Date"):
            return all(map(self._is_date, operands(node)))
        if node.is_call("ifelse"):
            test, *choices = operands(node)
            return self._is_group(test) and all(map(self._is_date, choices))
        if not node.columns:
            return functions.is_stated_date(node)
        return self._is_column(node) and any(map(self.declared.is_date, node.columns))

    def _is_number(self, node: Node) -> bool:
        if self._is_amount(node) or self._is_square(node):
            return True
        call = self._without_unit(node)
        if call is None or call.kind != "Call":
            return False
        inputs = [operand for operand in operands(call) if operand.columns]
        if len(inputs) != 1 or not self._has_stated_base(call):
            return False
        (operand,) = inputs
        if call.is_call("log1p"):  # with a unit, the 1 would be any shift
            return self._is_column(operand)
        if call.is_call(*_LOGARITHMS) and self._is_column_plus_one(operand):
            return True
        return call.is_call(*_LOGARITHMS, "sqrt", "ns", "pmin", "pmax") and self._is_amount(operand)

    def _has_stated_base(self, call: Node) -> bool:
        return not call.is_call("log") or bool(operands(call)[0].columns)

    def _is_column_plus_one(self, node: Node) -> bool:
        node = self._bare(node)
        if not node.is_call("+") or len(node.arguments) != 2:
            return False
        one, column = sorted(node.arguments, key=lambda argument: bool(argument.columns))
        return one.kind == "Number" and one.number == 1 and self._is_column(column)

    def _is_square(self, node: Node) -> bool:
        product = self._product(node)
        if product is None:
            return False
        powers = sorted(product.powers.values())
        if powers == [_SQUARE]:
            return self._is_amount(product.bases[0])
        return [power / _SQUARE for power in powers] in _EVERYDAY_POWERS and all(map(self._is_column, product.bases))

    def _is_group(self, node: Node) -> bool:
        node = self._bare(node)
        if not node.columns or self._is_column(node):
            return True
        if node.is_call("&", "|", "!", "ifelse"):
            return all(map(self._is_group, operands(node))) and not self._chooses_numbers(node)
        if node.is_call("-") and [argument.key for argument in node.arguments[:-1]] == ["1"]:  # as in 1 - alive
            return self._is_group(node.arguments[1]) and node.columns <= self.declared.levels.keys()
        if node.is_call(*functions.COMPARISONS):
            return self._is_comparison(node)
        if node.is_call("%in%", "is.na", "cut", "relevel", *functions.FACTORS):
            (operand,) = operands(node)
            return self._is_group(operand) or self._is_amount(operand) or self._is_date(operand)
        return False

    def _chooses_numbers(self, node: Node) -> bool:
        """Return whether ``ifelse`` switches a measurement on, or gives some group a huge code."""
        if not node.is_call("ifelse"):
            return False
        choices = [self._bare(each) for each in functions.branches(node)]
        codes = [_constant(each) for each in choices if not each.columns and each.kind != "Text"]
        columns = [each for each in choices if self._is_column(each) and not functions.has_levels(each)]
        has_measurement = any(not each.columns <= self.declared.levels.keys() for each in columns)
        return has_measurement or not set(codes) <= set(range(10))

    def _is_comparison(self, node: Node) -> bool:
        sides = [side for side in node.arguments if side.columns]
        if len(sides) == 1:
            return self._is_amount(sides[0]) or self._is_group(sides[0]) or self._is_date(sides[0])
        return all(self._is_column(side) or self._is_date(side) for side in sides)

    def _without_unit(self, node: Node) -> Node | None:
        product = self._product(node)
        return product.bases[0] if product and list(product.powers.values()) == [1] else None

    def _product(self, node: Node) -> _Product | None:
        """Take an expression apart into its unit and its factors; ``None`` if it has a constant that is no unit."""
        node = self._bare(node)
        if not node.columns:
            return _with_usual_unit(_ONE._replace(unit=_constant(node)))
        if self._is_column(node):
            factors = None
        elif node.is_call("*"):
            factors = [(argument, 1) for argument in node.arguments]
        elif node.is_call("/"):
            factors = [(node.arguments[0], 1), *((divisor, -1) for divisor in node.arguments[1:])]
        elif is_square(node):
            factors = [(node.arguments[0], _SQUARE)]
        else:
            factors = None
        if factors is None:
            return _Product(1.0, Counter({node.key: 1}), (node,))
        product: _Product | None = _ONE
        for argument, power in factors:
            factor = self._product(argument)
            if product is None or factor is None:
                return None
            product = _with_usual_unit(product.times(factor, power))
        return product


def is_square(node: Node) -> bool:
    """Return whether an expression is like ``x^2``."""
    return node.is_call("^") and [argument.key for argument in node.arguments[1:]] == [str(_SQUARE)]


def _with_usual_unit(product: _Product) -> _Product | None:
    return product if 1 / _LARGEST_UNIT <= product.unit <= _LARGEST_UNIT else None


def _constant(node: Node) -> float:
    """Return the value of an expression without columns; raise `FormulaError` if it is no number."""
    return float(evaluate(node, {}).numbers(node))
