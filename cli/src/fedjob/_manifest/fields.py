"""List and change the fields of a document, or of a part of one.

`merged` turns the keyword arguments of the Python API, such as ``training={"batch_size": 8}``, into fields. `fields_of`
flattens a document into paths and values, to compare or print it.
"""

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

    ``model`` is the document's schema, whose fields may be given in snake_case. A text in place of a section is its
    name: ``strategy="FedAvg"`` means ``strategy={"name": "FedAvg"}``. A section with a new name loses its fields
    ``parameters`` and ``traits``, which describe the old one.
    """
    known_fields = field_names(model) if model else []
    is_named_section = "name" in known_fields
    if isinstance(changes, BaseModel):
        return dump(changes)
    if isinstance(changes, str) and is_named_section:
        changes = {"name": changes}
    if not isinstance(changes, Mapping):
        return _plain(changes, model)
    result = dict(document) if isinstance(document, dict) else {}
    old_name = result.get("name")
    new_name = changes.get("name", old_name)
    if is_named_section and old_name is not None and new_name != old_name:
        result.pop("parameters", None)
        result.pop("traits", None)
    for key, value in changes.items():
        name = to_camel(key) if to_camel(str(key)) in known_fields else key
        if value is None:
            result.pop(name, None)
        else:
            inner_model = field_model(model, name) if model else None
            result[name] = merged(result.get(name), value, inner_model)
    return result


def _plain(value: Any, model: type[BaseModel] | None) -> Any:
    """Convert paths, tuples, enumerations and NumPy's values to those of JSON."""
    if hasattr(value, "tolist"):
        value = value.tolist()
    if isinstance(value, list | tuple | range):
        return [merged(document=None, changes=item, model=model) for item in value]
    if isinstance(value, Enum):
        return value.value
    return os.fspath(value) if isinstance(value, os.PathLike) else value
