"""Limit the nesting of JSON documents.

The API server stores documents with up to 10,000 levels of nesting. Python's parser fails long before, at a depth that
depends on version and thread, and one such document would end a watch of all jobs.
"""

import re
from typing import Final

MAX_DEPTH: Final = 100
"""Levels of a document that are read, including those of an enclosing list or event."""
UPPER_LEVELS: Final = 4
"""Levels of a list or event of jobs that contain their identity, manager and phase."""
_STRING: Final = rb'"(?:[^"\\]++|\\.)*+"'
_STRINGS: Final = re.compile(_STRING, re.DOTALL)
_MARKS: Final = re.compile(_STRING + rb"|[\[{]|[\]}]", re.DOTALL)
_ALIKE: Final = bytes.maketrans(b"[]", b"{}")
_OTHERS: Final = bytes(set(range(256)) - set(b"[]{}"))


def is_nested(raw: bytes, levels: int) -> bool:
    """Return whether a JSON document has more than this many levels of objects and arrays."""
    brackets = _STRINGS.sub(b"", raw).translate(_ALIKE, _OTHERS)
    for _ in range(levels):
        if not brackets:
            return False
        brackets = brackets.replace(b"{}", b"")  # the innermost of each branch
    return bool(brackets)


def cut(raw: bytes, levels: int = MAX_DEPTH) -> bytes:
    """Return a JSON document with all objects and arrays below this many levels emptied."""
    if not is_nested(raw, levels):
        return raw
    parts = []
    depth = 0
    start = 0
    for mark in _MARKS.finditer(raw):
        if mark[0] in (b"{", b"["):
            depth += 1
            if depth == levels + 1:
                parts.append(raw[start : mark.end()])
        elif mark[0] in (b"}", b"]"):
            if depth == levels + 1:
                start = mark.start()
            depth -= 1
    return b"".join([*parts, raw[start:]])
