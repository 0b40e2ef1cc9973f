"""Find the fields of a job that the approval screen and the audit log have no words for.

Each lists the fields that it words or omits, and shows all others as JSON. So a new field cannot stay unseen.
"""

from collections.abc import Collection
from typing import Any

from fedjob_protocol.wire import Message


def unlisted_fields(message: Message, listed: Collection[str]) -> dict[str, Any]:
    """Return the fields that differ from their defaults and are not listed, as JSON values.

    Args:
        message: The job, or a part of it.
        listed: Paths such as ``model.name``. A path covers all fields below it, and passes through lists.
    """
    return _without(message.model_dump(mode="json", by_alias=True, exclude_defaults=True), listed)


def paths(parent: str, *names: str) -> list[str]:
    """Return the paths of some fields of one parent."""
    return [f"{parent}.{name}" for name in names]


def _without(fields: dict[str, Any], listed: Collection[str]) -> dict[str, Any]:
    unlisted: dict[str, Any] = {}
    for name, value in fields.items():
        if name in listed:
            continue
        below = [path.removeprefix(f"{name}.") for path in listed if path.startswith(f"{name}.")]
        if not below or value is None:
            unlisted[name] = value
        elif isinstance(value, list):
            items = [_without(item, below) for item in value]
            if any(items):
                unlisted[name] = items
        elif rest := _without(value, below):
            unlisted[name] = rest
    return unlisted
