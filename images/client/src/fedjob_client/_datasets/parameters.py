"""Validate free-form maps of a manifest, such as ``data.parameters``."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, TypeVar

from pydantic import ValidationError

from fedjob_client.errors import ClientError
from fedjob_protocol.wire import Message

Settings = TypeVar("Settings", bound=Message)


def read_parameters(
    kind: type[Settings], values: Mapping[str, Any], *, where: str, error: type[ClientError]
) -> Settings:
    """Validate a map against a message type.

    Args:
        kind: The message type.
        values: The map as in the manifest, with names in camelCase.
        where: Path of the map for error messages, such as ``data.parameters``.
        error: Exception to raise.
    """
    try:
        return kind.model_validate(dict(values))
    except ValidationError as problem:
        raise error(f"{where}: {describe(problem, kind)}") from None


def describe(problem: ValidationError, kind: type[Message]) -> str:
    """Return the first error of a validation in one line, with the invalid value."""
    errors = problem.errors()
    text = first_error(errors, sorted(field.alias or name for name, field in kind.model_fields.items()))
    if errors[0]["type"] == "extra_forbidden":
        return text
    seen = repr(errors[0]["input"])
    return f"{text} (seen: {seen if len(seen) <= 80 else seen[:77] + '...'})"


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
