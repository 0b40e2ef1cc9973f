"""Apply *overrides* such as ``spec.rounds=3`` to a manifest, before it is validated.

They come from ``--set`` and from `Job.replace`. A *location* is a parsed path, such as
``["spec", "clientGroups", 0, "replicas"]``.
"""

import re
from collections.abc import Sequence
from copy import deepcopy
from typing import Any, Final

from pydantic import JsonValue

from fedjob._errors import ManifestError
from fedjob_operator._api.problems import Problem, path_of, show
from fedjob_protocol._storage.yaml_files import YamlError, read_documents

_STEP: Final = re.compile(r"(?P<name>[A-Za-z0-9_-]+)(?P<indices>(?:\[[0-9]{1,5}\])*)")


def apply_overrides(document: dict[str, JsonValue], overrides: Sequence[str]) -> dict[str, JsonValue]:
    """Return a copy of a manifest's document with overrides applied in their order.

    Values are read as in the file: ``1e-3`` is a number, ``[Evaluator]`` a list. ``null`` removes the field.

    Args:
        document: The document.
        overrides: Each ``path=value``, such as ``spec.clientGroups[0].replicas=2``.

    Raises:
        ManifestError: If some overrides cannot be applied.
    """
    changed = deepcopy(document)
    problems: list[Problem] = []
    for override in overrides:
        name, equals, text = override.partition("=")
        try:
            if not equals:
                raise _override_error(name, "has no =; write it as spec.rounds=3")
            _set(changed, _location(name), _override_value(name, text))
        except ManifestError as error:
            problems += error.problems
    if problems:
        raise ManifestError(problems)
    return changed


def _override_error(name: str, message: str) -> ManifestError:
    return ManifestError([Problem(f"--set {name}", message)])


def _location(name: str) -> list[str | int]:
    location: list[str | int] = []
    for step in name.split("."):
        match = _STEP.fullmatch(step)
        if match is None:
            raise _override_error(name, "is not a path such as spec.clientGroups[0].replicas")
        location.append(match["name"])
        location += [int(index) for index in re.findall(r"[0-9]+", match["indices"])]
    if location[0] not in {"metadata", "spec"}:
        hint = "" if location[0] == "status" else f"; did you mean spec.{name}?"
        raise _override_error(name, f"only fields below spec and metadata can be set{hint}")
    if len(location) == 1:
        raise _override_error(name, f"replaces all of {name}; name one of its fields")
    return location


def _override_value(name: str, text: str) -> JsonValue:
    try:
        documents = read_documents(f"- {text}\n")  # as the only item of a list
    except YamlError as error:
        _position, _, message = str(error).partition(": ")
        raise _override_error(name, message) from None
    match documents:
        case [[value]]:
            return value
        case _:
            raise _override_error(name, f"{show(text)} is not one value")


def _set(document: dict[str, JsonValue], location: Sequence[str | int], value: JsonValue) -> None:
    """Set a field, and create the mappings above it."""
    parent: Any = document
    for depth, part in enumerate(location, start=1):
        path = path_of(location[:depth])
        parent_path = path_of(location[: depth - 1])
        if isinstance(part, int) and not isinstance(parent, list):
            raise _override_error(path, f"{parent_path} is not a list")
        if isinstance(part, int) and part >= len(parent):
            raise _override_error(path, f"{parent_path} has {len(parent)} entries, counted from 0")
        if isinstance(part, str) and not isinstance(parent, dict):
            raise _override_error(path, f"{parent_path} is not a mapping")
        if depth == len(location):
            break
        if isinstance(part, str) and parent.get(part) is None:
            # A missing list is not created, so the next pass reports that there is no list.
            next_part = location[depth]
            parent[part] = {} if isinstance(next_part, str) else None
        parent = parent[part]
    if value is None and isinstance(parent, dict):
        parent.pop(location[-1], None)
    else:
        parent[location[-1]] = value
