"""Limit the nesting of JSON documents.

The API server stores documents with up to 10,000 levels of nesting. Python's parser fails long before, at a depth that
depends on version and thread, and one such document would end a watch of all jobs.
"""

import re
from typing import Final

MAX_DEPTH: Final = 100
"""Levels of a document that are read, including those of an enclosing list or event."""
UPPER_LEVELS: Final = 4
"""Depth to which a list or watch event of jobs must be read to get each job's identity, ``managedBy`` and phase."""
_STRING: Final = rb'"(?:[^"\\]++|\\.)*+"'
_STRINGS: Final = re.compile(_STRING, re.DOTALL)
_STRING_OR_BRACKET: Final = re.compile(_STRING + rb"|[\[{]|[\]}]", re.DOTALL)
_SQUARE_TO_CURLY: Final = bytes.maketrans(b"[]", b"{}")
_NON_BRACKETS: Final = bytes(set(range(256)) - set(b"[]{}"))


def is_nested(raw: bytes, levels: int) -> bool:
    """Return whether a JSON document has more than this many levels of objects and arrays."""
    # Only the brackets outside strings count: {"a": [1, {}]} becomes {{{}}}. Each pass then removes one level.
    brackets = _STRINGS.sub(b"", raw).translate(_SQUARE_TO_CURLY, _NON_BRACKETS)
    for _ in range(levels):
        if not brackets:
            return False
        brackets = brackets.replace(b"{}", b"")  # the innermost of each branch
    return bool(brackets)


def cut(raw: bytes, levels: int = MAX_DEPTH) -> bytes:
    """Return a JSON document with all objects and arrays below this many levels emptied.

    With one level, ``{"a": [1, 2], "b": 3}`` becomes ``{"a": [], "b": 3}``.
    """
    if not is_nested(raw, levels):
        return raw
    parts = []
    depth = 0
    keep_from = 0
    for token in _STRING_OR_BRACKET.finditer(raw):
        if token[0] in (b"{", b"["):
            depth += 1
            if depth == levels + 1:
                parts.append(raw[keep_from : token.end()])
        elif token[0] in (b"}", b"]"):
            if depth == levels + 1:
                keep_from = token.start()
            depth -= 1
    return b"".join([*parts, raw[keep_from:]])
