"""Validate free-form maps of a manifest, such as ``data.parameters``."""

from collections.abc import Mapping
from typing import Any, TypeVar

from pydantic import ValidationError

from fedjob_client.errors import ClientError
from fedjob_protocol._codes.validation_errors import describe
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
