"""Walk and change the fields of a manifest."""

import os
from collections.abc import Iterator, Mapping
from enum import Enum
from typing import Any

from pydantic import BaseModel
from pydantic.alias_generators import to_camel

from fedjob_operator._api.problems import field_model, field_names
from fedjob_operator._api.types import dump


def fields_of(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield path and value of the innermost fields of a document."""
    if isinstance(value, dict) and value:
        for name, inner in value.items():
            yield from fields_of(inner, f"{path}.{name}" if path else name)
    elif isinstance(value, list) and any(isinstance(item, dict) for item in value):
        for index, inner in enumerate(value):
            yield from fields_of(inner, f"{path}[{index}]")
    else:
        yield path, value


def merged(document: Any, changes: Any, model: type[BaseModel] | None) -> Any:
    """Return a document with changes: mappings are merged, ``None`` removes a field, and other values replace it.

    Fields of ``model`` may be in snake_case. A text in place of a section is its name. A section with a new name loses
    its parameters and traits, which belong to the old one.
    """
    known = field_names(model) if model else []
    if isinstance(changes, BaseModel):
        return dump(changes)
    if isinstance(changes, str) and "name" in known:
        changes = {"name": changes}
    if not isinstance(changes, Mapping):
        return _plain(changes, model)
    result = dict(document) if isinstance(document, dict) else {}
    if "name" in known and changes.get("name", result.get("name")) != result.get("name") is not None:
        result.pop("parameters", None)
        result.pop("traits", None)
    for given, value in changes.items():
        name = to_camel(given) if to_camel(str(given)) in known else given
        if value is None:
            result.pop(name, None)
        else:
            result[name] = merged(result.get(name), value, model and field_model(model, name))
    return result


def _plain(value: Any, model: type[BaseModel] | None) -> Any:
    """Convert paths, tuples, enumerations and NumPy's values to those of JSON."""
    value = value.tolist() if hasattr(value, "tolist") else value
    if isinstance(value, list | tuple | range):
        return [merged(None, item, model) for item in value]
    if isinstance(value, Enum):
        return value.value
    return os.fspath(value) if isinstance(value, os.PathLike) else value
