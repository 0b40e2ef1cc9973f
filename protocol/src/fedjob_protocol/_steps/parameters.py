"""Pass ``spec.strategy.parameters`` to a plain class, a dataclass or a pydantic model.

This runs when a user's strategy or algorithm is created. For ``__init__(self, max_steps: int)``, the manifest may say
``maxSteps: 3`` or ``max_steps: 3``. Anything that does not fit the signature becomes a `ParameterError` of one line.
"""

import json
from collections.abc import Mapping
from dataclasses import is_dataclass
from inspect import Parameter, isclass, signature
from typing import Any, get_type_hints

from pydantic import BaseModel, PydanticUserError, TypeAdapter, ValidationError
from pydantic.alias_generators import to_camel

from fedjob_protocol._codes.errors import FedJobError, quote, shortened


class ParameterError(FedJobError):
    """The parameters do not fit the constructor."""


def construct(kind: Any, parameters: Mapping[str, Any]) -> Any:
    """Call a class with keyword arguments, which may be in camelCase and must match its annotations.

    Raises:
        ParameterError: One is unknown, missing or of another type.
        Exception: The constructor raised it.
    """
    accepted = signature(kind).parameters.values()
    keyword_kinds = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
    named = {parameter.name: parameter for parameter in accepted if parameter.kind in keyword_kinds}
    takes_whole_dict = list(named) == ["parameters"] and "parameters" not in parameters
    if takes_whole_dict:
        return kind(parameters=parameters)

    spellings = {to_camel(name): name for name in named} | {name: name for name in named}
    is_model = isclass(kind) and issubclass(kind, BaseModel)
    if is_model:
        for name, field in kind.model_fields.items():
            if field.alias:
                spellings[name] = field.alias
                spellings[field.alias] = field.alias
    takes_any_name = any(parameter.kind is Parameter.VAR_KEYWORD for parameter in accepted)
    arguments = _renamed(parameters, spellings, takes_any_name=takes_any_name)
    if is_model:
        try:
            return kind(**arguments)
        except ValidationError as error:
            raise ParameterError(field_errors(error)) from None

    required = [name for name, parameter in named.items() if parameter.default is Parameter.empty]
    missing = [name for name in required if name not in arguments]
    if missing:
        raise ParameterError(f"{', '.join(missing)}: missing; set it in spec.strategy.parameters")
    hints = _annotations(kind)
    converted = {name: _converted(name, value, hints.get(name, Any)) for name, value in arguments.items()}
    return kind(**converted)


def field_errors(error: ValidationError, *path: str) -> str:
    """Return the errors of parameters in one line."""
    lines = []
    for item in error.errors(include_url=False, include_input=False):
        location = ".".join(str(part) for part in (*path, *item["loc"]))
        lines.append(f"{location or 'parameters'}: {item['msg']}")
    return shortened(lines, 5, "; ")[:700]


def _renamed(parameters: Mapping[str, Any], spellings: Mapping[str, str], *, takes_any_name: bool) -> dict[str, Any]:
    """Return the parameters under the constructor's names, to which ``spellings`` maps all accepted keys."""
    arguments: dict[str, Any] = {}
    for key, value in parameters.items():
        if key not in spellings and not takes_any_name:
            known = ", ".join(dict.fromkeys(spellings.values())) or "none"
            raise ParameterError(f"{quote(key)} is not one of its parameters; it has {known}")
        name = spellings.get(key, key)
        if name in arguments:
            raise ParameterError(f"{name} is given in two spellings; remove one")
        arguments[name] = value
    return arguments


def _annotations(kind: Any) -> dict[str, Any]:
    annotated = kind.__init__ if isclass(kind) and not is_dataclass(kind) else kind
    try:
        return get_type_hints(annotated, include_extras=True)
    except (NameError, AttributeError, SyntaxError, TypeError):  # such as a name that only a type checker imports
        return {}


def _converted(name: str, value: Any, annotation: Any) -> Any:
    """Convert as strict JSON does: a list may become a tuple, but neither ``true`` nor a text becomes a number."""
    try:
        return TypeAdapter(annotation).validate_json(json.dumps(value), strict=True)
    except ValidationError as error:
        raise ParameterError(f"{field_errors(error, name)}, but it is {json.dumps(value)[:80]}") from None
    except PydanticUserError:  # a type that JSON cannot express, such as an array
        return value
