"""An expression as a tree. Sites receive this, and not the text that the user wrote."""

import re
from collections.abc import Iterator
from functools import cached_property
from typing import Final, Literal

from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.wire import Message

SITE: Final = ".site"
DOT: Final = "."
NAME: Final = re.compile(r"(?:[^\W\d]|\.(?!\d))[\w.]*")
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
"""Of binary operators, as in R's ``?Syntax``."""
PREFIX_PRECEDENCE: Final = {"!": 4, "+": 10, "-": 10}


class FormulaError(ValueError):
    """A formula cannot be read or computed. The message quotes the formula and no cell."""


class Node(Message):
    """A column, a literal, or a function or operator with its arguments."""

    kind: Literal["Column", "Number", "Text", "Constant", "Call"]
    name: str = ""
    """Of the column, constant, function or operator; or the text. Parentheses are the function ``(``."""
    number: float = 0.0
    arguments: tuple["Node", ...] = ()
    """A chain such as ``a + b + c`` is one call, so that a long formula is not a deep one."""
    keywords: tuple[str, ...] = ()
    """For a function: the name of each argument, or an empty one."""

    @cached_property
    def text(self) -> str:
        """The expression in R's notation."""
        return self._written(as_key=False)

    @cached_property
    def key(self) -> str:
        """`text` with the keys of its columns, by which two expressions are the same variable."""
        return self._written(as_key=True)

    @cached_property
    def columns(self) -> frozenset[str]:
        """The keys of the columns that it reads."""
        return frozenset(name_key(node.name) for node in self.walk() if node.kind == "Column")

    def is_call(self, *names: str) -> bool:
        """Return whether it calls one of some functions or operators."""
        return self.kind == "Call" and self.name in names

    def is_constant(self, *names: str) -> bool:
        """Return whether it is one of some `CONSTANTS`."""
        return self.kind == "Constant" and self.name in names

    def walk(self) -> Iterator["Node"]:
        """Yield itself and all nodes below it."""
        yield self
        for argument in self.arguments:
            yield from argument.walk()

    def _written(self, *, as_key: bool) -> str:
        if self.kind == "Column":
            name = name_key(self.name) if as_key else self.name
            return name if NAME.fullmatch(name) and name not in CONSTANTS else _quoted(name, "`")
        if self.kind == "Text":
            return _quoted(self.name, '"')
        if self.kind != "Call":
            return self.name or repr(self.number).removesuffix(".0")
        parts = [argument.key if as_key else argument.text for argument in self.arguments]
        if self.name in PRECEDENCE or self.name in PREFIX_PRECEDENCE:
            sign = self.name if self.name in (":", "^", "/") else f" {self.name} "
            return self.name + parts[0] if len(parts) == 1 else sign.join(parts)
        named = (f"{word} = {part}" if word else part for word, part in zip(self.keywords, parts, strict=False))
        return f"{self.name.removesuffix('(')}({', '.join(named)})"


def column(name: str) -> Node:
    """Return the node of a column."""
    return Node(kind="Column", name=name)


def _quoted(text: str, mark: str) -> str:
    return mark + text.replace("\\", "\\\\").replace(mark, f"\\{mark}") + mark
