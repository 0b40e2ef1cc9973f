"""Problems of a manifest: one line each, with the field as it is spelled there.

Pydantic's errors describe Python types; here they become messages for users.
"""

import difflib
import json
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, get_args, get_origin

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails
from typing_extensions import override

from fedjob_operator._api.types import CONTROLLER_PATTERN, DNS_1035, QUANTITY_PATTERN, STRATEGY_PATTERN, TRAINER_PATTERN
from fedjob_protocol.wire import DNS_1123_SUBDOMAIN, WORD_PATTERN

UNKNOWN: Final = "unknown field"
_LONGEST_SHOWN: Final = 60

_PATTERNS: Final[Mapping[str, str]] = {
    DNS_1035: "lower-case letters, digits and dashes, beginning with a letter and not ending with a dash",
    DNS_1123_SUBDOMAIN: "a valid name of a Kubernetes object: lower-case letters, digits, dashes and dots",
    WORD_PATTERN: "letters, digits, dashes, underscores and dots, beginning and ending with a letter or digit",
    STRATEGY_PATTERN: "a name such as FedAvg, or of the form package.module:Class",
    TRAINER_PATTERN: "of the form package.module:Class, or a script's relative path such as src/train.py, without ..",
    CONTROLLER_PATTERN: "of the form example.com/controller",
    QUANTITY_PATTERN: "a quantity such as 500Mi or 1Gi",
}
_TYPES: Final[Mapping[str, str]] = {
    "int_type": "an integer",
    "float_type": "a number",
    "bool_type": "true or false",
    "string_type": "a string",
    "tuple_type": "a list",
    "mapping_type": "a mapping",
    "dict_type": "a mapping",
    "model_type": "a mapping",
    "model_attributes_type": "a mapping",
}
_BOUNDS: Final[Mapping[str, str]] = {
    "greater_than_equal": "is less than",
    "greater_than": "is not more than",
    "less_than_equal": "is more than",
    "less_than": "is not less than",
}
_POD_FIELDS: Final = frozenset(
    {"affinity", "containers", "dnsConfig", "dnsPolicy", "hostAliases", "imagePullSecrets", "initContainers"}
    | {"nodeName", "nodeSelector", "priorityClassName", "resourceClaims", "runtimeClassName", "schedulerName"}
    | {"securityContext", "serviceAccount", "serviceAccountName", "tolerations", "topologySpreadConstraints"}
    | {"volumes"}
)
_CONTAINER_FIELDS: Final = frozenset({"env", "envFrom", "imagePullPolicy", "resources", "volumeMounts"})
_RESOURCES: Final = frozenset({"cpu", "cpus", "limits", "memory", "nvidia.com/gpu", "requests"})
_FIRST_GROUP: Final = "spec.clientGroups[0]"
_CONTAINERS: Final = {
    "spec.clientGroups": "client",
    "spec.evaluation": "client",
    "spec.aggregator": "aggregator",
    "spec.results": "results",
}
"""The name of fedjob's container, for each section that has a template."""


@dataclass(frozen=True, slots=True)
class Problem:
    """One problem of a manifest."""

    path: str
    """The field, such as ``spec.clientGroups[0].replicas``."""
    message: str
    """The value that was found, and what is expected."""

    @override
    def __str__(self) -> str:
        return f"{self.path}: {self.message}"


def problems_of(error: ValidationError, model: type[BaseModel]) -> list[Problem]:
    """Return the problems in an error of ``model.model_validate``, in the order of the model's fields."""
    return [_problem(details, model) for details in error.errors(include_url=False) if not _is_follow_up(details)]


def path_of(location: Iterable[int | str]) -> str:
    """Return a location as in a manifest: ``spec.clientGroups[0].name``."""
    steps = (f"[{part}]" if isinstance(part, int) else f".{part}" for part in location)
    return "".join(steps).removeprefix(".")


def suggestion(name: str, known: Iterable[str]) -> str:
    """Return ``; did you mean "…"?`` if a known name is similar, else an empty string."""
    near = nearest(name, known)
    return f'; did you mean "{near}"?' if near else ""


def not_built_in(path: str, name: str, known: Collection[str]) -> Problem:
    """Return the problem of a name that is not built in."""
    near = suggestion(name, known)
    return Problem(path, f'"{name}" is not built in{near}; available: {", ".join(sorted(known))}')


def nearest(name: str, known: Iterable[str], *, cutoff: float = 0.6) -> str | None:
    """Return the most similar known name: ``learningRate`` for ``learning-rate`` or ``lr``."""
    words = list(known)
    by_initials = {"".join(re.findall(r"^[a-z]|[A-Z]", word)).lower(): word for word in words}
    if len(name) > 1 and name.lower() in by_initials:
        return by_initials[name.lower()]
    by_lower_case = {word.lower(): word for word in words}
    without_separators = re.sub(r"[-_]", "", name.lower())
    matches = difflib.get_close_matches(without_separators, by_lower_case, n=1, cutoff=cutoff)
    return by_lower_case[matches[0]] if matches else None


def nearest_field(name: str, model: type[BaseModel], path: str) -> str | None:
    """Return the path of the field with the most similar name in the model at `path`; the outermost of several."""
    paths: dict[str, str] = {}
    queue = [(path, model)]
    while queue:
        parent_path, parent = queue.pop(0)
        for attribute, field in parent.model_fields.items():
            field_path = f"{parent_path}.{field.alias or attribute}"
            paths.setdefault(field.alias or attribute, field_path)
            if inner := _model_in(field.annotation):
                is_list = any(get_origin(kind) is tuple for kind in (field.annotation, *get_args(field.annotation)))
                queue.append((f"{field_path}[0]" if is_list else field_path, inner))
    near = nearest(name, paths, cutoff=0.75)
    return paths[near] if near else None


def show(value: object) -> str:
    """Return a value for a message, shortened."""
    if value is None:
        return "empty"
    if isinstance(value, Mapping):
        return "a mapping"
    if isinstance(value, list | tuple):
        return "a list"
    text = json.dumps(value, ensure_ascii=False, default=str)
    return text if len(text) <= _LONGEST_SHOWN else f"{text[:_LONGEST_SHOWN]}…"


def _is_follow_up(details: ErrorDetails) -> bool:
    """Return whether a list is too short only because invalid items, which have errors of their own, do not count."""
    return details["type"] == "too_short" and len(details["input"]) >= details["ctx"]["min_length"]


def _problem(details: ErrorDetails, model: type[BaseModel]) -> Problem:
    location = details["loc"]
    if details["type"] == "extra_forbidden":
        name = str(location[-1])
        spec = field_model(model, "spec")
        is_job = spec is not None and "clientGroups" in field_names(spec)
        if is_job and (habit := _habit_hint(path_of(location[:-1]), name)):
            return Problem(path_of(location), f"{UNKNOWN}; {habit}")
        hint = suggestion(name, _names_at(model, location[:-1]))
        if not hint and spec is not None and (elsewhere := _field_meant(name, model, location[:-1], spec)):
            hint = f"; did you mean {elsewhere}?"
        return Problem(path_of(location), UNKNOWN + hint)
    if location == ("metadata", "name") and details["type"] == "missing" and "generateName" in details["input"]:
        advice = "only `kubectl create` uses metadata.generateName, so give a name, as with --set metadata.name=NAME"
        return Problem(path_of(location), f"missing; {advice}")
    if location == ("spec", "model") and details["type"] == "missing":
        return Problem("spec.model", "missing; write model: {name: NAME}, with a built-in or any name for your trainer")
    return Problem(path_of(location), _message(details))


def _habit_hint(section: str, name: str) -> str | None:
    """Return the place of a field that is common in Kubernetes, but has another one in a FederatedJob.

    ``section`` is where the manifest has it, such as ``spec`` or ``spec.clientGroups[1]``.
    """
    if section == "spec":
        section = _FIRST_GROUP
    if name in _RESOURCES:  # as in a container, where `resources` has requests and limits
        section = section.removesuffix(".resources")
    kind, _, rest = section.partition("[")
    container = _CONTAINERS.get(kind)
    if container is None or "." in rest:
        return None
    if name in _RESOURCES:
        name = "resources"
    if name in _POD_FIELDS:
        hint = f"write it below {section}.template.spec"
    elif name in _CONTAINER_FIELDS:
        hint = f"write {section}.template.spec.containers: [{{name: {container}, {name}: …}}]"
    elif name in ("labels", "annotations"):
        return f"write it below {section}.template.metadata, or for all objects below spec.commonMetadata"
    elif name == "command" and kind == "spec.clientGroups":
        return f"name your script in {section}.trainer, and its arguments in {section}.args"
    elif name in ("parallelism", "completions") and kind == "spec.clientGroups":
        return f"the number of clients is {section}.replicas"
    else:
        return None
    if name == "resources" and container == "client":
        return f"for GPUs, write {section}.gpus: 1; for CPU and memory, {section}.resources: {{cpu: 4, memory: 16Gi}}"
    if name in ("volumes", "volumeMounts") and container == "client":
        return f"for data on a claim, set {section}.data.claimName; otherwise {hint}"
    return hint


def _field_meant(name: str, model: type[BaseModel], location: Sequence[int | str], spec: type[BaseModel]) -> str | None:
    """Return the path of a misplaced field. One of that name just below its place comes before any other."""
    for part in _names_at(model, location):
        if name in _names_at(model, (*location, part)):
            return nearest_field(name, model_at(model, location) or spec, path_of(location))
    return nearest_field(name, spec, "spec")


def _message(details: ErrorDetails) -> str:
    kind = details["type"]
    shown = show(details["input"])
    context = details.get("ctx", {})
    if kind == "missing":
        return "missing"
    if kind in _TYPES:
        return f"is empty, not {_TYPES[kind]}" if details["input"] is None else f"{shown} is not {_TYPES[kind]}"
    if kind in _BOUNDS:
        bound = next(iter(context.values()))  # the only entry, such as {"ge": 1}
        return f"{shown} {_BOUNDS[kind]} {bound:.15g}"
    if kind in {"too_long", "string_too_long"}:
        what = "entries" if kind == "too_long" else "characters"
        return f"has more than {context['max_length']} {what}"
    if kind in {"too_short", "string_too_short"}:
        return "is empty"
    if kind in {"enum", "literal_error"}:
        return _not_one_of(details["input"], str(context["expected"]))
    if kind == "string_pattern_mismatch":
        pattern = str(context["pattern"])
        expected = _PATTERNS.get(pattern, f"of the pattern {pattern}")
        return f"{shown} must be {expected}"
    if kind == "finite_number":
        return f"{shown} is not a finite number"
    return details["msg"].removeprefix("Value error, ")


def _not_one_of(value: object, expected: str) -> str:
    """Return the message for an unknown choice. ``expected`` is pydantic's text, such as ``'A', 'B' or 'C'``."""
    known = [word.strip().strip("'") for word in expected.replace(" or ", ", ").split(",")]
    if len(known) == 1:
        return f"{show(value)} is not {known[0]}"
    near = suggestion(value, known) if isinstance(value, str) else ""
    return f"{show(value)} is not one of {', '.join(known)}{near}"


def field_names(model: type[BaseModel]) -> list[str]:
    """Return the names of a model's fields as in a manifest."""
    return [field.alias or name for name, field in model.model_fields.items()]


def _names_at(model: type[BaseModel] | None, location: Iterable[int | str]) -> list[str]:
    """Return the names of the fields at a location in a document."""
    model = model_at(model, location)
    return field_names(model) if model is not None else []


def model_at(model: type[BaseModel] | None, location: Iterable[int | str]) -> type[BaseModel] | None:
    """Return the model of the field at a location, if it has one."""
    for part in location:
        if isinstance(part, str) and model is not None:
            model = field_model(model, part)
    return model


def field_model(model: type[BaseModel], name: str) -> type[BaseModel] | None:
    """Return the model of a field or of its items, if it has one."""
    fields = {field.alias or attribute: field for attribute, field in model.model_fields.items()}
    return _model_in(fields[name].annotation) if name in fields else None


def _model_in(annotation: Any) -> type[BaseModel] | None:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        return annotation
    return next((model for item in get_args(annotation) if (model := _model_in(item)) is not None), None)


def comparable_name(name: str) -> str:
    """Return the name of a column or category in a form in which letter case and blanks make no difference."""
    return " ".join(name.casefold().split())
