"""Turn pydantic's errors about a user's settings into one line, for the messages of a client and of a site's rules."""

from collections.abc import Iterable, Sequence
from typing import Any

from pydantic import ValidationError

from fedjob_protocol.wire import Message


def describe(problem: ValidationError, kind: type[Message]) -> str:
    """Return the first error of a validation in one line, with the invalid value."""
    errors = problem.errors()
    known = sorted(field.alias or name for name, field in kind.model_fields.items())
    text = first_error(errors, known)
    if errors[0]["type"] == "extra_forbidden":
        return text
    seen = repr(errors[0]["input"])
    if len(seen) > 80:
        seen = seen[:77] + "..."
    return f"{text} (seen: {seen})"


def first_error(errors: Sequence[Any], known: Iterable[str] = ()) -> str:
    """Return the first of pydantic's errors in one line; ``known`` are the valid field names."""
    first = errors[0]
    name = ".".join(map(str, first["loc"])) or "value"
    if first["type"] == "extra_forbidden" and len(first["loc"]) > 1:
        return f"{name} is not known"
    if first["type"] == "extra_forbidden":
        return f"{name} is not known; known: {', '.join(known) or 'none'}"
    if first["type"] == "tuple_type":
        return f"{name}: expected a list in brackets, as in [a] or [a, b]"
    return f"{name}: {first['msg']}"
