"""Read a manifest as kubectl does, apply overrides from the command line, and check it.

All problems are reported at once: one line each, with the field to change.
"""

import re
from collections.abc import Iterable, Sequence
from copy import deepcopy
from pathlib import Path
from typing import Any, Final

from pydantic import BaseModel, JsonValue, ValidationError
from typing_extensions import override

from fedjob import EXIT_USAGE, CommandError
from fedjob_operator.api.problems import Problem, field_model, field_names, path_of, problems_of, show
from fedjob_operator.api.resolve import layout
from fedjob_operator.api.rules import spec_problems
from fedjob_operator.api.status import FederatedJobStatus
from fedjob_operator.api.v1alpha1 import API_VERSION, KIND, FederatedJob
from fedjob_protocol.yaml_files import YamlError, read_documents, read_manifest

_STEP: Final = re.compile(r"(?P<name>[A-Za-z0-9_-]+)(?P<indices>(?:\[[0-9]{1,5}\])*)")


class ManifestError(CommandError):
    """A manifest that cannot be used."""

    def __init__(self, problems: Iterable[Problem]) -> None:
        self.problems = tuple(problems)
        """All problems, in the order of the manifest."""
        super().__init__("\n".join(map(str, self.problems)), exit_code=EXIT_USAGE)

    @override
    def format_message(self) -> str:
        """Return one line per problem."""
        return self.message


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
    for wanted in overrides:
        name, equals, text = wanted.partition("=")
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
        documents = read_documents(f"- {text}\n")
    except YamlError as error:
        raise _override_error(name, str(error).partition(": ")[2]) from None
    match documents:
        case [[value]]:
            return value
        case _:
            raise _override_error(name, f"{show(text)} is not one value")


def _set(document: dict[str, JsonValue], location: Sequence[str | int], value: JsonValue) -> None:
    """Set a field, and create the mappings above it."""
    holder: Any = document
    for depth, part in enumerate(location, start=1):
        path, above = path_of(location[:depth]), path_of(location[: depth - 1])
        if isinstance(part, int) and not isinstance(holder, list):
            raise _override_error(path, f"{above} is not a list")
        if isinstance(part, int) and part >= len(holder):
            raise _override_error(path, f"{above} has {len(holder)} entries, counted from 0")
        if isinstance(part, str) and not isinstance(holder, dict):
            raise _override_error(path, f"{above} is not a mapping")
        if depth == len(location):
            break
        if isinstance(part, str) and holder.get(part) is None:
            holder[part] = {} if isinstance(location[depth], str) else None
        holder = holder[part]
    if value is None and isinstance(holder, dict):
        holder.pop(location[-1], None)
    else:
        holder[location[-1]] = value


def load_manifest(path: Path, overrides: Sequence[str] = ()) -> FederatedJob:
    """Read a manifest, apply overrides, and check everything that can be checked without running it.

    Args:
        path: A YAML or JSON file with one FederatedJob.
        overrides: Changes such as ``spec.rounds=3``, applied in this order.

    Returns:
        The job with its defaults. A status in the file is ignored, as by the API server.

    Raises:
        ManifestError: If the file cannot be read or is not YAML, or the job is not valid.
    """
    document = read_document(path)
    if not isinstance(document, dict):
        raise ManifestError([Problem(str(path), f"is {show(document)}, not a mapping with apiVersion, kind and spec")])
    problems = [
        Problem(field, "missing" if field not in document else f"{show(document[field])} is not {expected}")
        for field, expected in (("apiVersion", API_VERSION), ("kind", KIND))
        if document.get(field) != expected
    ]
    if problems:  # more problems would only distract
        raise ManifestError(problems)
    return check_document(document, overrides)


def check_document(document: dict[str, JsonValue], overrides: Sequence[str] = ()) -> FederatedJob:
    """Apply overrides to the document of a job, and check it.

    Args:
        document: A manifest's document, with the right kind and version.
        overrides: Changes such as ``spec.rounds=3``, applied in this order.

    Raises:
        ManifestError: If the job is not valid.
    """
    document = apply_overrides(document, overrides)
    document.pop("status", None)
    try:
        job = FederatedJob.from_document(_without_nulls(FederatedJob, document))
    except ValidationError as error:
        raise ManifestError(problems_of(error, FederatedJob)) from None
    if problems := spec_problems(job.spec):
        raise ManifestError(problems)
    return job


def with_layout(job: FederatedJob) -> FederatedJob:
    """Return a job with its client groups laid out, as it would be when it runs."""
    metadata = job.metadata.model_copy(update={"uid": "here"})
    return job.model_copy(update={"status": FederatedJobStatus(layout=layout(job.spec)), "metadata": metadata})


def read_document(path: Path) -> JsonValue:
    """Read a file with one YAML document.

    Raises:
        ManifestError: If it cannot be read, is too large, is not UTF-8 or YAML, or has another number of documents.
    """
    try:
        return read_manifest(path)
    except YamlError as error:
        raise ManifestError([Problem(str(path), str(error))]) from None


def _without_nulls(model: type[BaseModel] | None, value: Any) -> Any:
    """Remove fields without a value, as the API server does. Free-form mappings keep theirs."""
    if isinstance(value, list):
        return [_without_nulls(model, item) for item in value]
    if model is None or not isinstance(value, dict):
        return value
    known = set(field_names(model))
    return {
        name: _without_nulls(field_model(model, name), item)
        for name, item in value.items()
        if item is not None or name not in known
    }
