"""Tables of the keys of pydantic models, with the docstrings of their fields."""

import json
import re
from collections.abc import Collection, Iterator
from typing import Any, Final

from pydantic import BaseModel
from pydantic.json_schema import GenerateJsonSchema, JsonSchemaMode, JsonSchemaValue
from pydantic_core import core_schema
from typing_extensions import override

from fedjob_protocol._field_descriptions import field_descriptions
from generator.markdown import anchor, code, table
from generator.members import paragraphs, plain

BOUNDS: Final = {"minimum": "≥", "exclusiveMinimum": ">", "maximum": "≤", "exclusiveMaximum": "<"}
HUGE: Final = 1e12
"""Bounds beyond this only guard the arithmetic, and are not shown."""
_SCALARS: Final = {"boolean", "integer", "number", "string"}
_OWNER: Final = re.compile(r" \((Study|Boosting)\)(?=\.$)")
"""The remark by which the CRD tells the parameters of different strategies apart."""


class _DescribedSchema(GenerateJsonSchema):
    """Adds the docstrings of fields to the schema of any model, not only of a `Message`."""

    @override
    def model_schema(self, schema: core_schema.ModelSchema) -> JsonSchemaValue:
        result = super().model_schema(schema)
        model = schema["cls"]
        for name, description in field_descriptions(model).items():
            key = model.model_fields[name].alias or name
            if key in result["properties"]:
                result["properties"][key]["description"] = description
        return result


class Keys:
    """The tables of one page. Each nested object gets one section, to which all its uses link.

    Args:
        mode: ``validation`` for a file that users write, and ``serialization`` for one that they read.
        omitted: Names of models that never occur in the file.
    """

    def __init__(self, mode: JsonSchemaMode = "validation", omitted: Collection[str] = ()) -> None:
        self._mode = mode
        self._omitted = omitted
        self._headings: dict[tuple[str, ...], str] = {}
        self._waiting: list[tuple[str, JsonSchemaValue]] = []

    def schema(self, model: type[BaseModel]) -> JsonSchemaValue:
        """Return a model's schema, in which each ``$ref`` holds its definition instead of a path."""
        schema = model.model_json_schema(mode=self._mode, schema_generator=_DescribedSchema)
        _resolve(schema, schema.get("$defs", {}))
        return referenced(schema)

    def place(self, schema: JsonSchemaValue, heading: str) -> None:
        """Link all uses of an object to a heading that the caller writes."""
        self._headings[_identity(schema)] = heading

    def table(self, schema: JsonSchemaValue, path: str = "") -> str:
        """Return the table of an object's keys; raise `ValueError` for a key that lacks a docstring.

        Nested keys of results, such as ``estimate``, may go without one.
        """
        is_input = self._mode == "validation"
        rows = []
        for key, field in schema["properties"].items():
            if "description" not in field and (is_input or not path):
                raise ValueError(f"the key {key} of {schema['title']} has no docstring; write one below the field")
            value = self._type(field, f"{path}.{key}" if path else key)
            if is_input:
                value += "; **required**" if key in schema.get("required", ()) else _default(field)
            rows.append((code(key), value, _for_users(plain(field.get("description", "")), schema)))
        if any(meaning for _, _, meaning in rows):
            return table(("key", "value", "meaning"), rows)
        return table(("key", "value"), [row[:2] for row in rows])

    def nested(self, level: str = "###") -> Iterator[str]:
        """Yield the sections of the objects that earlier tables link to."""
        waiting, self._waiting = self._waiting, []
        for heading, schema in waiting:
            yield f"{level} {heading}"
            yield _for_users(paragraphs(schema["description"]), schema)
            yield self.table(schema, heading)
            yield from self.nested("###")

    def _type(self, field: JsonSchemaValue, path: str) -> str:
        field = referenced(field)
        if options := field.get("anyOf") or field.get("oneOf"):
            return self._union(options, path)
        if "properties" in field:
            return self._link(field, path)
        if "enum" in field or "const" in field:
            *others, last = map(_literal, field.get("enum") or [field["const"]])
            return f"{', '.join(others)} or {last}" if others else last
        if field.get("type") == "array":
            return f"list of {self._type(field['items'], path)}" if field.get("items") else "list"
        if field.get("type") == "object":
            values = field.get("additionalProperties")
            return f"{self._type(values, f'{path}.NAME')} by name" if isinstance(values, dict) else "mapping"
        return self._scalar(field)

    def _union(self, options: list[JsonSchemaValue], path: str) -> str:
        shapes = [referenced(option) for option in options if option.get("type") != "null"]
        shapes = [shape for shape in shapes if shape.get("title") not in self._omitted]
        if len(shapes) > 1 and all("properties" in shape for shape in shapes):
            return " or ".join(self._link(shape, f"{path}: {shape['title']}", shape["title"]) for shape in shapes)
        types = dict.fromkeys(self._type(shape, path) for shape in shapes)
        return "value" if types.keys() == _SCALARS else " or ".join(types)

    def _link(self, schema: JsonSchemaValue, path: str, text: str = "object") -> str:
        if _identity(schema) not in self._headings:
            self.place(schema, path)
            self._waiting.append((path, schema))
        return f"[{text}](#{anchor(self._headings[_identity(schema)])})"

    def _scalar(self, field: JsonSchemaValue) -> str:
        name = str(field.get("type", "any"))
        bounds = [f"{sign} {field[key]:,.16g}" for key, sign in BOUNDS.items() if abs(field.get(key, HUGE)) < HUGE]
        return f"{name} {', '.join(bounds)}" if bounds and self._mode == "validation" else name


def referenced(field: JsonSchemaValue) -> JsonSchemaValue:
    """Return the definition that a field refers to, or else the field."""
    definition: JsonSchemaValue = field.get("$ref", field)
    return definition


def _resolve(node: Any, definitions: JsonSchemaValue) -> None:
    if isinstance(node, list):
        for item in node:
            _resolve(item, definitions)
    elif isinstance(node, dict):
        for key, value in node.items():
            if key == "$ref":
                node[key] = definitions[value.rpartition("/")[2]]
            else:
                _resolve(value, definitions)


def _identity(schema: JsonSchemaValue) -> tuple[str, ...]:
    """Return a key for a model. Two modules may have classes of the same name."""
    return (schema["title"], *schema["properties"])


def _default(field: JsonSchemaValue) -> str:
    value = field.get("default")
    if value in (None, []) or isinstance(value, dict):
        return ""
    return f"; default {_literal(value)}"


def _literal(value: object) -> str:
    return code(value if isinstance(value, str) else json.dumps(value))


def _for_users(text: str, schema: JsonSchemaValue) -> str:
    """Spell the names in a docstring as the file does: `min_cell` becomes `minCell`, and `None` becomes `null`."""
    for key in schema["properties"]:
        attribute = re.sub(r"[A-Z]", lambda capital: f"_{capital[0].lower()}", key)
        text = text.replace(code(attribute), code(key))
    return _OWNER.sub("", text).replace("`None`", "`null`")
