"""The syntax tree of a model formula or of a condition, and its way back to text.

The parser builds the tree, and sites receive it in place of the text that the user wrote. ``log(Age) + 1`` is a call of
``+`` with two arguments: a call of ``log`` on the column ``Age``, and the number 1. The key of that column is ``age``.
"""

import re
from collections.abc import Iterable, Iterator
from functools import cached_property
from typing import Final, Literal

from typing_extensions import override

from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.wire import Message

SITE: Final = ".site"
"""The variable that stands for the site of a row."""
DOT: Final = "."
"""The term that stands for all other columns."""
NAME: Final = re.compile(r"(?:[^\W\d]|\.(?!\d))[\w.]*")
"""A name that needs no backticks: it begins with a letter, an underscore, or a dot that no digit follows."""
CONSTANTS: Final = frozenset({"TRUE", "FALSE", "Inf", "NA", SITE, DOT})
PRECEDENCE: Final = {
    "~": 1,
    "|": 2,
    "&": 3,
    **dict.fromkeys(("==", "!=", "<", "<=", ">", ">="), 5),
    **dict.fromkeys("+-", 6),
    **dict.fromkeys("*/", 7),
    "%in%": 8,
    ":": 9,
    "^": 11,
}
"""The binding strength of each binary operator, as in R's ``?Syntax``."""
PREFIX_PRECEDENCE: Final = {"!": 4, "+": 10, "-": 10}


class FormulaError(ValueError):
    """A formula cannot be read or computed. The message quotes the formula and no cell."""


class Node(Message):
    """A column, a literal, or a function or operator with its arguments."""

    kind: Literal["Column", "Number", "Text", "Constant", "Call"]
    name: str = ""
    """The name of the column, constant, function or operator, or a literal text. Parentheses are the function ``(``."""
    number: float = 0.0
    arguments: tuple["Node", ...] = ()
    """A chain such as ``a + b + c`` is one call, so that a long formula is not a deep one."""
    keywords: tuple[str, ...] = ()
    """For a function: the name of each argument, or an empty one."""

    @property
    def alias(self) -> str:
        """The name of the derived column that this expression defines, or an empty text."""
        return ""

    @property
    def column_name(self) -> str:
        """The name of a column, whether it is derived or in the file; empty for any other expression."""
        return self.alias or (self.name if self.kind == "Column" else "")

    @cached_property
    def text(self) -> str:
        """The expression in R's notation, with the names of derived columns."""
        return column(self.alias).text if self.alias else self._written(as_key=False)

    @cached_property
    def key(self) -> str:
        """The text with only the keys of the file's columns, by which two expressions are the same variable."""
        return self._written(as_key=True)

    @cached_property
    def columns(self) -> frozenset[str]:
        """The keys of the columns that the expression reads."""
        return frozenset(name_key(node.name) for node in self.walk() if node.kind == "Column")

    def is_call(self, *names: str) -> bool:
        """Return whether this node calls one of some functions or operators."""
        return self.kind == "Call" and self.name in names

    def is_constant(self, *names: str) -> bool:
        """Return whether this node is one of some `CONSTANTS`."""
        return self.kind == "Constant" and self.name in names

    def walk(self) -> Iterator["Node"]:
        """Yield this node and all nodes below it, from left to right."""
        yield self
        for argument in self.arguments:
            yield from argument.walk()

    def with_arguments(self, arguments: Iterable["Node"]) -> "Node":
        """Return this node with other arguments, and without an `alias`."""
        return Node(
            kind=self.kind, name=self.name, number=self.number, arguments=tuple(arguments), keywords=self.keywords
        )

    def _written(self, *, as_key: bool) -> str:
        if self.kind == "Column":
            name = name_key(self.name) if as_key else self.name
            needs_backticks = name in CONSTANTS or not NAME.fullmatch(name)
            return _quoted(name, "`") if needs_backticks else name
        if self.kind == "Text":
            return _quoted(self.name, '"')
        if self.kind != "Call":  # a constant has a name, and a number has none
            return self.name or repr(self.number).removesuffix(".0")
        arguments = [argument.key if as_key else argument.text for argument in self.arguments]
        if self.name in PRECEDENCE or self.name in PREFIX_PRECEDENCE:
            return _operation_text(self.name, arguments)
        return _call_text(self.name, self.keywords, arguments)


class DerivedColumn(Node):
    """An expression that the user has named. It differs from the unnamed one only in its text."""

    given_name: str
    written: Node
    """The definition as the user wrote it, in which other derived columns are mere names."""

    @property
    @override
    def alias(self) -> str:
        return self.given_name

    @property
    def definition(self) -> str:
        """The text of the definition."""
        return self.written.text


def call_of(function: str, *arguments: Node) -> Node:
    """Return the node of a function with positional arguments."""
    return Node(kind="Call", name=function, arguments=arguments, keywords=("",) * len(arguments))


def column(name: str) -> Node:
    """Return the node of a column."""
    return Node(kind="Column", name=name)


def _operation_text(operator: str, operands: list[str]) -> str:
    if len(operands) == 1:
        return operator + operands[0]
    if operator in (":", "^", "/"):
        return operator.join(operands)
    return f" {operator} ".join(operands)


def _call_text(function: str, keywords: tuple[str, ...], arguments: list[str]) -> str:
    pairs = zip(keywords, arguments, strict=False)
    listed = ", ".join(f"{keyword} = {argument}" if keyword else argument for keyword, argument in pairs)
    name = function.removesuffix("(")  # plain parentheses are a function without a name
    return f"{name}({listed})"


def _quoted(text: str, mark: str) -> str:
    return mark + text.replace("\\", "\\\\").replace(mark, f"\\{mark}") + mark
