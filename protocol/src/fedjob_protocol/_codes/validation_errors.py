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
    invalid_value = repr(errors[0]["input"])
    if len(invalid_value) > 80:
        invalid_value = invalid_value[:77] + "..."
    return f"{text} (seen: {invalid_value})"


def first_error(errors: Sequence[Any], known: Iterable[str] = ()) -> str:
    """Return the first of pydantic's errors in one line; ``known`` are the valid field names."""
    first = errors[0]
    name = ".".join(map(str, first["loc"])) or "value"
    if first["type"] == "extra_forbidden":
        is_nested = len(first["loc"]) > 1
        if is_nested:  # `known` lists only the fields of the top level
            return f"{name} is not known"
        return f"{name} is not known; known: {', '.join(known) or 'none'}"
    if first["type"] == "tuple_type":
        return f"{name}: expected a list in brackets, as in [a] or [a, b]"
    return f"{name}: {first['msg']}"
