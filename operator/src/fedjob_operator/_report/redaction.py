"""Withhold what could be a secret among the values that a job passes to its own code.

Reports, model cards and tracked runs are passed on. Any text could be a password or a path, whatever its option is
called, and a long number could be a PIN. So only names, truth values and short or round numbers stay.
"""

import re
from collections.abc import Mapping
from enum import Enum
from pathlib import PureWindowsPath
from typing import Any, Final

from fedjob_operator._api.resolve import built_in_model
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.types import Document, dump
from fedjob_protocol._registry.builtin import STRATEGIES

WITHHELD: Final = "(withheld)"
_NAME: Final = r"[A-Za-z_][\w.-]*"
_OPTION: Final = re.compile(rf"--{_NAME}|-[A-Za-z]{{1,2}}")
"""A longer word after one dash may be a letter with its value, as in ``-pSECRET``."""
_ASSIGNMENT: Final = re.compile(rf"((?:--|[-+]|\+\+)?{_NAME})=([^=].*)", re.DOTALL)
_PLAIN: Final = re.compile(
    r"true|false|none|null|-?([1-9][0-9]{0,2}|[1-9][0-9]?0+|0|[0-9]{0,3}\.[0-9]+|[0-9](\.[0-9]+)?e[-+]?[0-9]{1,2})",
    re.IGNORECASE,
)
"""Truth values, numbers below 1,000 or with an exponent, and round ones such as 25000."""
_POWERS_OF_TWO: Final = frozenset(str(1 << exponent) for exponent in range(10, 40))
_NAMING_FIELDS: Final = frozenset({"name", "trainer", "image", "metric", "commit", "clientsPerRound", "exclude"})
"""Fields of a spec whose text is known to hold no secret."""


def shown(value: Any) -> Any:
    """Return a free-form value without anything that could be a secret."""
    if isinstance(value, Mapping):
        return {name if re.fullmatch(_NAME, name) else shown(name): shown(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [*map(shown, value)]
    text = str(value).removesuffix(".0")
    return value if _PLAIN.fullmatch(text) or text in _POWERS_OF_TWO else WITHHELD


def shown_arguments(group: ClientGroup) -> str | None:
    """Return a script's options, with the values that may be `shown`. A positional argument has no name to judge by."""
    words = []
    follows_option = is_past_options = False
    for word in group.args or ():
        assignment = _ASSIGNMENT.fullmatch(word)
        is_option = not is_past_options and bool(_OPTION.fullmatch(word))
        if is_option:
            words.append(word)
        elif follows_option and not word.startswith("--"):
            words.append(shown(word))
        elif assignment and not is_past_options:
            words.append(f"{assignment[1]}={shown(assignment[2])}")
        else:
            words.append(WITHHELD)
        follows_option = is_option
        is_past_options |= word == "--"
    return " ".join(words) or None


def shown_model(spec: FederatedJobSpec) -> Document:
    """Return ``spec.model`` without paths. Only a built-in model's parameters are known to hold no secret."""
    parameters = dict(spec.model.parameters)
    if any(group.trainer for group in spec.client_groups):
        parameters = shown(parameters)
    elif built_in_model(spec).data_set and "base" in parameters:
        parameters["base"] = base_name(str(parameters["base"]))
    return _names_only(_fields(spec.model)) | {"parameters": parameters}


def base_name(base: str) -> str:
    """Return the name of a pretrained model on the hub, or that of its folder without the path."""
    is_on_hub = re.fullmatch(r"\w[\w.-]*(/[\w.-]+)?", base)
    return base if is_on_hub else PureWindowsPath(base).name  # which splits at both kinds of slashes


def shown_strategy(spec: FederatedJobSpec) -> Document:
    """Return ``spec.strategy``. Only a built-in strategy's parameters are known to hold no secret."""
    is_own = spec.strategy.name not in STRATEGIES
    return dump(spec.strategy) | ({"parameters": shown(spec.strategy.parameters)} if is_own else {})


def shown_spec(spec: FederatedJobSpec) -> Document:
    """Return a whole spec, without the templates of its pods and without any text that is not a name."""
    document = _names_only(_fields(spec))
    for fields, group in zip(document["clientGroups"], spec.client_groups, strict=True):
        if group.args:
            fields["args"] = shown_arguments(group)
    return document | {"model": shown_model(spec), "strategy": shown_strategy(spec)}


def _fields(message: Any) -> Document:
    """Return the fields of a part of the spec. Unlike `dump`, it keeps the members of enumerations apart from texts."""
    return dict(message.model_dump(by_alias=True, exclude_none=True))


def _names_only(fields: Mapping[str, Any]) -> Document:
    return {name: _field(name, value) for name, value in fields.items() if name != "template"}


def _field(name: str, value: Any) -> Any:
    if name == "parameters":
        return shown(value)
    if isinstance(value, Mapping):
        return _names_only(value)
    if isinstance(value, list | tuple):
        return [_field(name, item) for item in value]
    if isinstance(value, Enum):
        return value.value
    return value if isinstance(value, int | float) or name in _NAMING_FIELDS else WITHHELD
