"""Parse a model formula or a condition in R's notation into a tree of `Node`.

The parameters of a study call `parse` for the user's text, and `verified` for a tree from the network. The libraries
formulaic and patsy do not serve: they read Python inside a call, where ``^``, ``&`` and ``!`` mean something else.

The method is precedence climbing. In ``a + b * c``, the parser reads ``a`` and ``+``. It then calls itself for all that
binds more tightly than ``+``, which is ``b * c``. A chain such as ``a + b + c`` becomes one call with three arguments.
"""

import math
import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from fedjob_workloads._tables.formula.tree import (
    CONSTANTS,
    NAME,
    PRECEDENCE,
    PREFIX_PRECEDENCE,
    FormulaError,
    Node,
    column,
)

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
"""The advice for some unexpected tokens. The empty one is the end of the text."""
_END: Final = ""
_SHORT_FLAGS: Final = {"T": "TRUE", "F": "FALSE"}


class _Token(NamedTuple):
    kind: str
    """The name of the group of `_TOKEN` that has matched."""
    text: str
    position: int


def parse(text: str) -> Node:
    """Return the tree of an expression; raise `FormulaError`. It does not check functions."""
    if len(text) > MAX_CHARACTERS:
        raise FormulaError(f"has {len(text)} characters, more than {MAX_CHARACTERS}; shorten it")
    parser = _Parser([*_tokens(text), _Token("sign", _END, len(text))])
    tree = parser.expression(weakest=0, depth=0)
    parser.expect(_END)
    check_size(tree)
    return tree


def verified(tree: Node) -> Node:
    """Return a tree from the network if it keeps the limits, and equals the tree that its own text gives.

    Otherwise a server could have one thing computed while a site's log shows another.
    """
    check_size(tree)
    if parse(tree.text) != tree:
        raise FormulaError("is a tree that differs from its own text; give the text")
    return tree


def check_size(tree: Node) -> None:
    """Raise `FormulaError` for a large tree. It counts level by level, since recursion would fail on a deep one."""
    level = [tree]
    nodes = 0
    for _ in range(MAX_DEPTH):
        nodes += len(level)
        if nodes > MAX_NODES:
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
        spelling = "^" if match[kind] == "**" else match[kind]  # R has both for a power
        yield _Token(kind, spelling, match.start())


class _Parser:
    """A stack of the unread tokens, with the next one on top, and a method for each rule of the grammar."""

    def __init__(self, tokens: list[_Token]) -> None:
        self._tokens = tokens[::-1]

    def expression(self, weakest: int, depth: int) -> Node:
        """Read up to the first operator whose precedence is not above ``weakest``."""
        if depth > MAX_DEPTH:
            raise _too_deep()
        left = self._operand(depth + 1)
        while self._next_precedence() > weakest:
            left = self._chain(left, depth + 1)
        return left

    def expect(self, sign: str) -> None:
        """Consume a sign, or raise `FormulaError` if another token is next."""
        if not self._accept(sign):
            raise _unexpected(self._tokens[-1])

    def _accept(self, sign: str) -> bool:
        """Consume a sign if it is next, and return whether it was."""
        if self._tokens[-1].text != sign:
            return False
        self._tokens.pop()
        return True

    def _next_precedence(self) -> int:
        return PRECEDENCE.get(self._tokens[-1].text, 0)

    def _chain(self, first: Node, depth: int) -> Node:
        """Read the next operator and its operand, as often as that operator repeats."""
        operator = self._tokens[-1].text
        precedence = PRECEDENCE[operator]
        weakest = precedence - 1 if operator == "^" else precedence  # a^b^c means a^(b^c)
        operands = [first]
        while self._accept(operator):
            operands.append(self.expression(weakest, depth))
        is_comparison = precedence == PRECEDENCE["<"]
        is_repeated = len(operands) > 2 or self._next_precedence() == precedence
        if is_comparison and is_repeated:
            raise FormulaError("chains two comparisons; join them with &, as in a < x & x < b")
        return Node(kind="Call", name=operator, arguments=tuple(operands))

    def _operand(self, depth: int) -> Node:
        """Read a literal, a name, a function's call, or an expression in parentheses or after a prefix."""
        token = self._tokens.pop()
        kind, text, _ = token
        if kind == "number":
            number = float(text.removesuffix("L"))  # R marks integers, as in 3L
            if not math.isfinite(number):
                raise _unexpected(token)
            return Node(kind="Number", number=number)
        if kind == "text":
            return Node(kind="Text", name=_unquoted(text))
        if kind == "column":
            return column(_unquoted(text))
        if kind == "name":
            if self._accept("("):
                return self._call(text, depth)
            return Node(kind="Constant", name=text) if text in CONSTANTS else column(text)
        if text == "(":
            inner = self.expression(weakest=0, depth=depth)
            self.expect(")")
            return Node(kind="Call", name="(", arguments=(inner,), keywords=("",))
        if text in PREFIX_PRECEDENCE:
            operand = self.expression(PREFIX_PRECEDENCE[text], depth)
            return Node(kind="Call", name=text, arguments=(operand,))
        raise _unexpected(token)

    def _call(self, name: str, depth: int) -> Node:
        """Read the arguments of a function, of which there is at least one, and the closing parenthesis."""
        keywords = [self._keyword()]
        arguments = [self.expression(weakest=0, depth=depth)]
        while self._accept(","):
            keywords.append(self._keyword())
            arguments.append(self.expression(weakest=0, depth=depth))
        self.expect(")")
        call = Node(kind="Call", name=name, arguments=tuple(arguments), keywords=tuple(keywords))
        return _in_pairs(call) if call.is_call("pmin", "pmax") else call

    def _keyword(self) -> str:
        """Consume the ``name =`` of an argument and return the name; for a positional one, an empty text."""
        has_keyword = self._tokens[-1].kind == "name" and self._tokens[-2].text == "="
        if not has_keyword:
            return ""
        keyword = self._tokens.pop().text
        self.expect("=")
        return keyword


def _in_pairs(call: Node) -> Node:
    """Turn ``pmin(a, b, c)`` into ``pmin(pmin(a, b), c)``, so that the sites' rules see each comparison."""
    operands = []
    options = []
    for keyword, argument in zip(call.keywords, call.arguments, strict=True):
        if keyword == "na.rm":
            is_short = argument.kind == "Column" and argument.name in _SHORT_FLAGS
            options.append(Node(kind="Constant", name=_SHORT_FLAGS[argument.name]) if is_short else argument)
        elif keyword:
            return call
        else:
            operands.append(argument)
    if len(operands) < 2:
        return call
    keywords = ("", "", *["na.rm"] * len(options))
    nested, *others = operands
    for other in others:
        nested = Node(kind="Call", name=call.name, arguments=(nested, other, *options), keywords=keywords)
    return nested


def _unquoted(text: str) -> str:
    return re.sub(r"\\(.)", r"\1", text[1:-1])


def _unexpected(token: _Token) -> FormulaError:
    usual_hint = "write a formula as outcome ~ a + b, and a name with blanks or signs in backticks"
    hint = _HINTS.get(token.text, usual_hint)
    if token.text == _END:
        return FormulaError(f"ends early; {hint}")
    return FormulaError(f"has an unexpected {token.text[:40]!r} at position {token.position + 1}; {hint}")
