"""Read YAML with limits on size and nesting, and read a job's manifest with the meaning that it has for kubectl.

This package does not require PyYAML, so each program that imports this module has to.
"""

import json
import math
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, NoReturn

import yaml
from pydantic import JsonValue
from typing_extensions import override
from yaml.reader import ReaderError

from fedjob_protocol._storage.text import EncodingError, decode_text

MAX_BYTES: Final = 1_048_576
"""Size limit of a manifest; the API server accepts hardly more."""
MAX_EXPANDED: Final = 4 * MAX_BYTES
"""Limit of characters and values after the expansion of aliases."""
MAX_DEPTH: Final = 100
"""Limit of nested mappings and lists."""

_PLAIN: Final = "plain"
"""Tag of scalars without quotes."""
_WORDS: Final[dict[str, bool | None]] = {
    **dict.fromkeys(["y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"], True),
    **dict.fromkeys(["n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"], False),
    **dict.fromkeys(["", "~", "null", "Null", "NULL"]),
}
_NUMBER: Final = re.compile(
    r"(?ai)[-+]?(0x_*[0-9a-f][0-9a-f_]*|0b_*[01][01_]*|0o_*[0-7][0-7_]*"
    r"|([0-9][0-9_]*\.?|\.[0-9])[0-9_]*(e[-+]?[0-9][0-9_]*)?|\.inf|\.nan)"
)
_LOSES_ZERO: Final = re.compile(r"[0-9]+\.[0-9]*[1-9]0+")
_TAB: Final = "found character '\\t' that cannot start any token"


class YamlError(ValueError):
    """A file or text that cannot be read. The message is one line, and begins with the line number if there is one."""


class BoundedLoader(yaml.SafeLoader):
    """PyYAML's loader with limits on nesting and aliases."""

    allows_tags = True

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._depth = 0
        self._size = 0  # characters and values so far, with aliases expanded
        self._sizes: dict[yaml.Node, int] = {}  # the same for each node that is complete

    @override
    def scan_to_next_token(self) -> None:
        """Skip blanks, and tabs that cannot be indentation."""
        super().scan_to_next_token()
        # A tab could indent only outside of [] and {} (flow_level 0), at a place where a key may begin.
        while self.peek() == "\t" and (self.flow_level or not self.allow_simple_key):
            self.forward()
            super().scan_to_next_token()

    @override
    def compose_node(self, parent: yaml.Node | None, index: Any) -> yaml.Node | None:
        """Read a value; refuse deep nesting, and aliases that expand to too many values."""
        event: Any = self.peek_event()  # type: ignore[no-untyped-call]
        before = self._size
        self._depth += 1
        if self._depth > MAX_DEPTH:
            fail_at(event, f"nested more than {MAX_DEPTH} levels deep")
        if isinstance(event, yaml.AliasEvent):
            node: Any = super().compose_node(parent, index)
            if node not in self._sizes:
                fail_at(event, f"alias *{event.anchor} contains itself")
            self._size += self._sizes[node]
        else:
            if event.tag is not None and not self.allows_tags:
                fail_at(event, f"tags such as {event.tag} are not supported")
            is_plain_key = isinstance(event, yaml.ScalarEvent) and not event.style and parent and index is None
            if is_plain_key and _LOSES_ZERO.fullmatch(event.value):  # the diagnoses 250.10 and 250.1 differ
                fail_at(event, f"the key {event.value} would be read as {event.value.rstrip('0')}; put it in quotes")
            self.anchors.pop(event.anchor, None)  # kubectl accepts a second anchor of the same name
            node = super().compose_node(parent, index)
            self._size += 1 + len(node.value)
            self._sizes[node] = self._size - before
        if self._size > MAX_EXPANDED:
            fail_at(event, "the aliases expand to too many values")
        self._depth -= 1
        return node  # type: ignore[no-any-return]


class _Loader(BoundedLoader):
    """The loader of manifests, without PyYAML's rules for scalars."""

    allows_tags = False
    # The empty pattern tags every scalar without quotes as plain, so that `_plain` decides its type.
    yaml_implicit_resolvers = {None: [(_PLAIN, re.compile(""))]}  # noqa: RUF012 - PyYAML's interface


def fail_at(where: Any, problem: str) -> NoReturn:
    """Raise an error with the line of an event or node."""
    raise yaml.MarkedYAMLError(problem=problem, problem_mark=where.start_mark)


def read_text(path: Path) -> str:
    """Return the text of a file; raise `YamlError` if it cannot be read, is too large or is no text."""
    try:
        with path.open("rb") as file:
            content = file.read(MAX_BYTES + 1)
        if len(content) > MAX_BYTES:
            raise YamlError(f"is larger than {MAX_BYTES} bytes")
        return decode_text(content)
    except OSError as error:
        raise YamlError(f"cannot be read: {error.strerror}") from None
    except EncodingError as error:
        raise YamlError(str(error)) from None


def read_manifest(path: Path) -> JsonValue:
    """Return the only document of a file; raise `YamlError`."""
    documents = read_documents(read_text(path))
    if not documents:
        raise YamlError("is empty")
    if len(documents) > 1:
        raise YamlError(f"has {len(documents)} documents; put each job into its own file")
    return documents[0]


def read_documents(text: str) -> list[JsonValue]:
    """Return the documents of a YAML text without the empty ones.

    Scalars have the meaning that they have for kubectl, which is neither YAML 1.1 nor 1.2: ``1e-3`` and ``0o10`` are
    numbers, ``on`` is a boolean, ``12:30`` and ``2001-01-01`` are strings, ``08`` is 8. Duplicate keys are errors.

    Raises:
        YamlError: If the text is not valid, or exceeds a limit.
    """
    with yaml_errors(text):
        documents = [_value(node) for node in yaml.compose_all(text, _Loader)]
    return [document for document in documents if document is not None]


@contextmanager
def yaml_errors(text: str) -> Iterator[None]:
    """Convert PyYAML's errors about a text to `YamlError`."""
    try:
        yield
    except ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        raise YamlError(f"line {line}: character U+{ord(text[error.position]):04X} is not allowed") from None
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        problem = _in_plain_words(error, text)
        if no_break_space := re.search(r"(?m)(^ *-?|:)\xa0", text):
            line = text.count("\n", 0, no_break_space.end()) + 1
            problem = f"{problem}; line {line} has a no-break space, replace it by a space"
        raise YamlError(f"line {mark.line + 1 if mark else 1}: {problem}") from None


def _in_plain_words(error: yaml.MarkedYAMLError, text: str) -> str | None:
    """Return the problem of an error; for a mistake in indentation, without the parser's terms."""
    problem = error.problem or error.context
    mark = error.problem_mark
    if problem is None or mark is None:
        return problem
    if problem == _TAB:
        return "a tab cannot indent; use spaces"
    before = text[mark.index - mark.column : mark.index]
    if problem == "mapping values are not allowed here":
        if ": " in before:
            return "the value has a colon; put it in quotes, or begin a new line for each key"
        return "this key is indented too far, or the line above lacks a colon and a space after its key"
    if problem == "could not find expected ':'" and error.context_mark:
        return f"line {error.context_mark.line + 1} lacks a colon and a space after its key, or is indented too little"
    if problem.startswith(("expected <block end>", "expected '<document start>'")) and not before.strip():
        advice = "indent the keys of one mapping alike, and also the dashes of one list"
        return f"the indentation of {mark.column} does not fit the lines above; {advice}"
    return problem


def _value(node: yaml.Node) -> JsonValue:
    if isinstance(node, yaml.MappingNode):
        return _mapping(node)
    if isinstance(node, yaml.SequenceNode):
        return [_value(item) for item in node.value]
    text: str = node.value
    if any("\ud800" <= character <= "\udfff" for character in text):
        fail_at(node, "a \\u escape is half a character; write the whole one as \\U and eight digits")
    return _plain(node, text) if node.tag == _PLAIN else text


def _plain(node: yaml.Node, text: str) -> JsonValue:
    """Return the value of a scalar without quotes."""
    if text in _WORDS:
        return _WORDS[text]
    if not _NUMBER.fullmatch(text):
        return text
    digits = text.replace("_", "").lower()
    base = 8 if re.match("[-+]?0[0-7]", digits) else 0  # 010 is octal; with 0, a prefix such as 0x decides
    number: int | float
    try:
        number = int(digits, base)
        is_valid = abs(number) < 2**64
    except ValueError:  # a fraction, an exponent, or 08
        number = float(digits.replace(".inf", "inf").replace(".nan", "nan"))
        is_valid = math.isfinite(number)
    if not is_valid:
        fail_at(node, f"{text:.40} is not a number that JSON can hold")
    fits_int64 = abs(number) < 2**63 and number == int(number)  # so 1e3 is the integer 1000
    return int(number) if fits_int64 else number


def _mapping(node: yaml.MappingNode) -> dict[str, JsonValue]:
    """Return a mapping whose own keys override those that it merges in with ``<<``."""
    merged: dict[str, JsonValue] = {}
    explicit: dict[str, JsonValue] = {}
    lines: dict[str, int] = {}
    for key_node, value_node in node.value:
        key = _value(key_node)
        value = _value(value_node)
        if key == "<<" and key_node.tag == _PLAIN:
            for mapping in reversed(value if isinstance(value, list) else [value]):  # the first one wins
                if not isinstance(mapping, dict):
                    fail_at(value_node, "<< needs a mapping, or a list of mappings")
                merged |= mapping
            continue
        if not isinstance(key, str | int | float):
            fail_at(key_node, "null, a mapping or a list cannot be a key; use quotes")
        name = key if isinstance(key, str) else json.dumps(key)
        if name in explicit:
            fail_at(key_node, f'"{name}" is given twice; the first is in line {lines[name]}')
        explicit[name] = value
        lines[name] = key_node.start_mark.line + 1
    return merged | explicit
