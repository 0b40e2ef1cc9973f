"""Pass ``spec.strategy.parameters`` to a plain class, a dataclass or a pydantic model."""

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
    named = {each.name: each for each in accepted if each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY)}
    if list(named) == ["parameters"] and "parameters" not in parameters:
        return kind(parameters=parameters)
    spellings = {to_camel(name): name for name in named} | {name: name for name in named}
    if is_model := isclass(kind) and issubclass(kind, BaseModel):
        for name, field in kind.model_fields.items():
            spellings |= dict.fromkeys((name, field.alias), field.alias) if field.alias else {}
    arguments = _renamed(parameters, spellings, is_open=any(each.kind is each.VAR_KEYWORD for each in accepted))
    if is_model:
        try:
            return kind(**arguments)
        except ValidationError as error:
            raise ParameterError(field_errors(error)) from None
    if missing := [name for name, each in named.items() if each.default is Parameter.empty and name not in arguments]:
        raise ParameterError(f"{', '.join(missing)}: missing; set it in spec.strategy.parameters")
    hints = _annotations(kind)
    return kind(**{name: _converted(name, value, hints.get(name, Any)) for name, value in arguments.items()})


def takes_dict(factory: Any) -> bool:
    """Return whether the factory of an entry point has the released form, with all parameters in one argument."""
    try:
        declared = signature(factory)
        (name,) = declared.bind({}).arguments
    except TypeError:
        return False
    except ValueError:  # compiled code has no signature
        return True
    return not {type(declared.parameters[name].default), _annotations(factory).get(name)} & {bool, int, float, str}


def field_errors(error: ValidationError, *path: str) -> str:
    """Return the errors of parameters in one line."""
    errors = error.errors(include_url=False, include_input=False)
    lines = [f"{'.'.join(map(str, (*path, *item['loc']))) or 'parameters'}: {item['msg']}" for item in errors]
    return shortened(lines, 5, "; ")[:700]


def _renamed(parameters: Mapping[str, Any], spellings: Mapping[str, str], *, is_open: bool) -> dict[str, Any]:
    arguments: dict[str, Any] = {}
    for given, value in parameters.items():
        if given not in spellings and not is_open:
            known = ", ".join(dict.fromkeys(spellings.values())) or "none"
            raise ParameterError(f"{quote(given)} is not one of its parameters; it has {known}")
        if (name := spellings.get(given, given)) in arguments:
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
