"""Read an expression in R's notation, by precedence climbing.

formulaic and patsy read Python inside a call, where ``^``, ``&`` and ``!`` mean something else than in R.
"""

import math
import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from fedjob_protocol._formula.tree import CONSTANTS, NAME, PRECEDENCE, PREFIX_PRECEDENCE, FormulaError, Node, column

MAX_CHARACTERS: Final = 10_000
MAX_NODES: Final = 1000
MAX_DEPTH: Final = 24
_TOKEN: Final = re.compile(
    r"(?P<number>(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][-+]?[0-9]+)?L?)"
    rf"|(?:(?:base|stats|splines|survival)::)?(?P<name>{NAME.pattern})"
    r"""|(?P<text>"(?:[^"\\]|\\["'\\])*"|'(?:[^'\\]|\\["'\\])*')|(?P<column>`(?:[^`\\]|\\[`\\])+`)"""
    r"|(?P<sign>%in%|[=!<>]=|\*\*|&&|\|\||<-|\S)"
)
_HINTS: Final = {
    "=": "to compare, write ==",
    "<-": "to compare with a negative number, write a blank after <",
    "$": "name the column alone",
    **dict.fromkeys(("&&", "and", "AND"), "write &"),
    **dict.fromkeys(("||", "or", "OR"), "write |"),
    **dict.fromkeys("\"'`", "close the quotes"),
    "": "complete it, and close each parenthesis",
}


class _Token(NamedTuple):
    kind: str
    text: str
    position: int


def parse(text: str) -> Node:
    """Return the tree of an expression; raise `FormulaError`. It does not check functions."""
    if len(text) > MAX_CHARACTERS:
        raise FormulaError(f"has {len(text)} characters, more than {MAX_CHARACTERS}; shorten it")
    parser = _Parser([*_tokens(text), _Token("sign", "", len(text))])
    tree = parser.expression(0, 0)
    parser.expect("")
    _check_size(tree)
    return tree


def verified(tree: Node) -> Node:
    """Return a tree from the network if it keeps the limits, and means what its text says in a log."""
    _check_size(tree)
    if parse(tree.text) != tree:
        raise FormulaError("is a tree that differs from its own text; give the text")
    return tree


def _check_size(tree: Node) -> None:
    level, nodes = [tree], 0
    for _ in range(MAX_DEPTH):
        if (nodes := nodes + len(level)) > MAX_NODES:
            raise FormulaError(f"has more than {MAX_NODES} names, numbers and operators; shorten it")
        level = [argument for node in level for argument in node.arguments]
    if level:
        raise _too_deep()


def _too_deep() -> FormulaError:
    return FormulaError(f"is nested more than {MAX_DEPTH} levels deep; simplify it")


def _tokens(text: str) -> Iterator[_Token]:
    for match in _TOKEN.finditer(text):
        kind = str(match.lastgroup)
        if not match[kind].isprintable():
            raise FormulaError(f"has a character that cannot be printed near position {match.start() + 1}; remove it")
        yield _Token(kind, "^" if match[kind] == "**" else match[kind], match.start())


class _Parser:
    def __init__(self, tokens: list[_Token]) -> None:
        self._tokens = tokens[::-1]

    def expression(self, weakest: int, depth: int) -> Node:
        """Read up to the first operator whose precedence is not above ``weakest``."""
        if depth > MAX_DEPTH:
            raise _too_deep()
        left = self._operand(depth + 1)
        while (precedence := PRECEDENCE.get(sign := self._tokens[-1].text, 0)) > weakest:
            operands = [left]
            while self._accept(sign):
                operands.append(self.expression(precedence - (sign == "^"), depth + 1))
            is_chain = len(operands) > 2 or PRECEDENCE.get(self._tokens[-1].text) == precedence
            if precedence == PRECEDENCE["<"] and is_chain:
                raise FormulaError("chains two comparisons; join them with &, as in a < x & x < b")
            left = Node(kind="Call", name=sign, arguments=tuple(operands))
        return left

    def expect(self, sign: str) -> None:
        if not self._accept(sign):
            raise _unexpected(self._tokens[-1])

    def _accept(self, sign: str) -> bool:
        return self._tokens[-1].text == sign and bool(self._tokens.pop())

    def _operand(self, depth: int) -> Node:
        kind, text, _ = token = self._tokens.pop()
        if kind == "number" and math.isfinite(number := float(text.removesuffix("L"))):
            return Node(kind="Number", number=number)
        if kind in ("text", "column"):
            return Node(kind="Text" if kind == "text" else "Column", name=re.sub(r"\\(.)", r"\1", text[1:-1]))
        if text == "(" or (kind == "name" and self._accept("(")):
            return self._call(text, depth)
        if kind == "name":
            return Node(kind="Constant", name=text) if text in CONSTANTS else column(text)
        if text in PREFIX_PRECEDENCE:
            return Node(kind="Call", name=text, arguments=(self.expression(PREFIX_PRECEDENCE[text], depth),))
        raise _unexpected(token)

    def _call(self, name: str, depth: int) -> Node:
        arguments, keywords = list[Node](), []
        while not arguments or (name != "(" and self._accept(",")):
            is_named = name != "(" and self._tokens[-1].kind == "name" and self._tokens[-2].text == "="
            keywords.append(self._tokens.pop().text if is_named else "")
            if is_named:
                self.expect("=")
            arguments.append(self.expression(0, depth))
        self.expect(")")
        return Node(kind="Call", name=name, arguments=tuple(arguments), keywords=tuple(keywords))


def _unexpected(token: _Token) -> FormulaError:
    problem = f"has an unexpected {token.text[:40]!r} at position {token.position + 1}" if token.text else "ends early"
    usual = "write a formula as outcome ~ a + b, and a name with blanks or signs in backticks"
    return FormulaError(f"{problem}; {_HINTS.get(token.text, usual)}")
