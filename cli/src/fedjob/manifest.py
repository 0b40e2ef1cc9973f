"""Read a manifest as kubectl does, apply overrides from the command line, and check it.

All problems are reported at once: one line each, with the field to change.
"""

import json
import math
import re
from collections.abc import Iterable, Sequence
from copy import deepcopy
from pathlib import Path
from typing import Any, Final, NoReturn

import yaml
from pydantic import BaseModel, JsonValue, ValidationError
from typing_extensions import override
from yaml.reader import ReaderError

from fedjob import EXIT_USAGE, CommandError
from fedjob_operator.api.problems import Problem, field_model, field_names, path_of, problems_of, show
from fedjob_operator.api.resolve import layout
from fedjob_operator.api.rules import spec_problems
from fedjob_operator.api.status import FederatedJobStatus
from fedjob_operator.api.v1alpha1 import API_VERSION, KIND, FederatedJob

MAX_BYTES: Final = 1_048_576
"""Size limit of a manifest; the API server accepts hardly more."""
MAX_EXPANDED: Final = 4 * MAX_BYTES
"""Limit of characters and values after the expansion of aliases."""
MAX_DEPTH: Final = 100
"""Limit of nested mappings and lists."""

_PLAIN: Final = "plain"
"""Tag of scalars without quotes."""
_WORDS: Final[dict[str, bool | None]] = {
    **dict.fromkeys(["y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"], True),
    **dict.fromkeys(["n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"], False),
    **dict.fromkeys(["", "~", "null", "Null", "NULL"]),
}
_NUMBER: Final = re.compile(
    r"(?ai)[-+]?(0x_*[0-9a-f][0-9a-f_]*|0b_*[01][01_]*|0o_*[0-7][0-7_]*"
    r"|([0-9][0-9_]*\.?|\.[0-9])[0-9_]*(e[-+]?[0-9][0-9_]*)?|\.inf|\.nan)"
)
_TAB: Final = "found character '\\t' that cannot start any token"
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


class YamlError(ValueError):
    """Text that is not valid YAML. The message is one line and begins with the line number."""


class _Loader(yaml.SafeLoader):
    """PyYAML's loader with limits, and without its rules for scalars."""

    yaml_implicit_resolvers = {None: [(_PLAIN, re.compile(""))]}  # noqa: RUF012 - PyYAML's interface

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._depth = 0
        self._size = 0
        self._sizes: dict[yaml.Node, int] = {}

    @override
    def scan_to_next_token(self) -> None:
        """Skip blanks, and tabs that cannot be indentation."""
        super().scan_to_next_token()
        while self.peek() == "\t" and (self.flow_level or not self.allow_simple_key):
            self.forward()
            super().scan_to_next_token()

    @override
    def compose_node(self, parent: yaml.Node | None, index: Any) -> yaml.Node | None:
        """Read a value; refuse explicit tags, deep nesting, and aliases that expand to too many values."""
        event: Any = self.peek_event()  # type: ignore[no-untyped-call]
        before = self._size
        self._depth += 1
        if self._depth > MAX_DEPTH:
            _fail(event, f"nested more than {MAX_DEPTH} levels deep")
        if isinstance(event, yaml.AliasEvent):
            node: Any = super().compose_node(parent, index)
            if node not in self._sizes:
                _fail(event, f"alias *{event.anchor} contains itself")
            self._size += self._sizes[node]
        else:
            if event.tag is not None:
                _fail(event, f"tags such as {event.tag} are not supported")
            self.anchors.pop(event.anchor, None)  # kubectl accepts a second anchor of the same name
            node = super().compose_node(parent, index)
            self._size += 1 + len(node.value)
            self._sizes[node] = self._size - before
        if self._size > MAX_EXPANDED:
            _fail(event, "the aliases expand to too many values")
        self._depth -= 1
        return node  # type: ignore[no-any-return]


def _fail(where: Any, problem: str) -> NoReturn:
    """Raise an error with the line of an event or node."""
    raise yaml.MarkedYAMLError(problem=problem, problem_mark=where.start_mark)


def read_documents(text: str) -> list[JsonValue]:
    """Return the documents of a YAML text without the empty ones.

    Scalars have the meaning that they have for kubectl, which is neither YAML 1.1 nor 1.2: ``1e-3`` and ``0o10`` are
    numbers, ``on`` is a boolean, ``12:30`` and ``2001-01-01`` are strings, ``08`` is 8. Duplicate keys are errors.

    Raises:
        YamlError: If the text is not valid, or exceeds a limit.
    """
    try:
        documents = [_value(node) for node in yaml.compose_all(text, _Loader)]
    except ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        raise YamlError(f"line {line}: character U+{ord(text[error.position]):04X} is not allowed") from None
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        problem = "a tab cannot indent; use spaces" if error.problem == _TAB else error.problem or error.context
        raise YamlError(f"line {mark.line + 1 if mark else 1}: {problem}") from None
    return [document for document in documents if document is not None]


def _value(node: yaml.Node) -> JsonValue:
    if isinstance(node, yaml.MappingNode):
        return _mapping(node)
    if isinstance(node, yaml.SequenceNode):
        return [_value(item) for item in node.value]
    text: str = node.value
    if any("\ud800" <= character <= "\udfff" for character in text):
        _fail(node, "a \\u escape is half a character; write the whole one as \\U and eight digits")
    return _plain(node, text) if node.tag == _PLAIN else text


def _plain(node: yaml.Node, text: str) -> JsonValue:
    """Return the value of a scalar without quotes."""
    if text in _WORDS:
        return _WORDS[text]
    if not _NUMBER.fullmatch(text):
        return text
    digits = text.replace("_", "").lower()
    number: int | float
    try:
        number = int(digits, 8 if re.match("[-+]?0[0-7]", digits) else 0)
        is_valid = abs(number) < 2**64
    except ValueError:  # a fraction, an exponent, or 08
        number = float(digits.replace(".inf", "inf").replace(".nan", "nan"))
        is_valid = math.isfinite(number)
    if not is_valid:
        _fail(node, f"{text:.40} is not a number that JSON can hold")
    return int(number) if abs(number) < 2**63 and number == int(number) else number


def _mapping(node: yaml.MappingNode) -> dict[str, JsonValue]:
    merged: dict[str, JsonValue] = {}
    own: dict[str, JsonValue] = {}
    lines: dict[str, int] = {}
    for key_node, value_node in node.value:
        key, value = _value(key_node), _value(value_node)
        if key == "<<" and key_node.tag == _PLAIN:
            for mapping in reversed(value if isinstance(value, list) else [value]):  # the first one wins
                if not isinstance(mapping, dict):
                    _fail(value_node, "<< needs a mapping, or a list of mappings")
                merged |= mapping
            continue
        if not isinstance(key, str | int | float):
            _fail(key_node, "null, a mapping or a list cannot be a key; use quotes")
        name = key if isinstance(key, str) else json.dumps(key)
        if name in own:
            _fail(key_node, f'"{name}" is given twice; the first is in line {lines[name]}')
        own[name], lines[name] = value, key_node.start_mark.line + 1
    return merged | own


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
        with path.open("rb") as file:
            content = file.read(MAX_BYTES + 1)
        if len(content) > MAX_BYTES:
            raise ManifestError([Problem(str(path), f"is larger than {MAX_BYTES} bytes")])
        documents = read_documents(content.decode("utf-8-sig"))
    except OSError as error:
        raise ManifestError([Problem(str(path), f"cannot be read: {error.strerror}")]) from None
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise ManifestError([Problem(str(path), f"line {line}: is not UTF-8")]) from None
    except YamlError as error:
        raise ManifestError([Problem(str(path), str(error))]) from None
    if len(documents) != 1:
        found = f"has {len(documents)} documents; put each job into its own file" if documents else "is empty"
        raise ManifestError([Problem(str(path), found)])
    return documents[0]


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
