"""Parse and apply the changes of a site's policy that its owner types as ``KEY=VALUE`` or ``--unset KEY``.

A key is a path with dots, such as ``data.patients.offer."b.m.i".unit``, and a value is YAML. Changes apply to a
document; the caller checks that the result is a valid policy.
"""

import json
import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from os.path import expanduser
from pathlib import Path
from typing import Any, Final

from fedjob_agent._offer.yaml_text import Document, comments, is_offer
from fedjob_agent._policy.policy_file import parse_policy
from fedjob_client._datasets.database_urls import source_problem
from fedjob_client._policy.column_offer import by_name
from fedjob_client.errors import SettingsError
from fedjob_protocol._runtime.connection_strings import without_password
from fedjob_protocol._storage.object_urls import TEST_PATHS, url_parts
from fedjob_protocol._tables.keys import name_key

_PART: Final = r'"(?:[^"\\]|\\.)*"|[^."=]+'
"""One name of a key: in double quotes, or without dots, quotes and equals signs."""
_KEY: Final = rf"(?:{_PART})(?:\.(?:{_PART}))*"
_SETTING: Final = re.compile(rf"({_KEY})=(.+)", re.DOTALL)


@dataclass(frozen=True, slots=True)
class Change:
    """A new value for a key; ``None`` removes it."""

    path: tuple[str, ...]
    value: Any

    @property
    def key(self) -> str:
        """The key as a person types it."""
        return dotted_key(*self.path)


def dotted_key(*path: str) -> str:
    """Join a path into the key that a person would type, with quotes around unusual names."""
    parts = [name if re.fullmatch(r"[-\w]+", name) else json.dumps(name, ensure_ascii=False) for name in path]
    return ".".join(parts)


def in_policy_terms(message: str, name: str) -> str:
    """Return a message of the reader with the keys of a policy instead of those of a manifest."""
    prefix = f"{dotted_key('data', name)}."
    return message.replace("spec.data.parameters.", "data.parameters.").replace("data.parameters.", prefix)


def encoding_settings(names: Collection[str], encoding: str | None) -> list[str]:
    """Return ``--encoding`` in the form of ``--set``, for the data sets of ``--data``; raise `SettingsError`."""
    if encoding is None:
        return []
    if not names:
        raise SettingsError("--encoding needs --data; for a file that is offered already, set data.NAME.encoding")
    return [f"{dotted_key('data', name, 'encoding')}={json.dumps(encoding)}" for name in names]


def read_change(text: str) -> Change:
    """Parse ``KEY=VALUE``, whose value is YAML; raise `SettingsError`."""
    shown = without_password(text)
    match = _SETTING.fullmatch(text.strip())
    if match is None:
        raise SettingsError(f"{shown!r}: expected KEY=VALUE, such as statistics.minCell=10")
    key, value_text = match.groups()
    try:
        path = tuple(map(_unquoted, re.findall(_PART, key)))
        value = parse_policy(value_text)
        if comments(value_text):
            raise SettingsError(f"{shown!r}: # begins a comment; put the value in quotes")
        return Change(path, value)
    except ValueError as error:
        raise SettingsError(f"{shown!r} cannot be read: {error}") from None


def _unquoted(part: str) -> str:
    return str(json.loads(part)) if part.startswith('"') else part.strip()


def read_removal(key: str) -> Change:
    """Parse the value of ``--unset``; raise `SettingsError`."""
    if not re.fullmatch(_KEY, key):
        raise SettingsError(f"--unset {key!r}: expected a key without a value, such as statistics.minCell")
    return read_change(f"{key}=null")


def changed(document: Document, changes: Iterable[Change]) -> Document:
    """Return a copy with the changes; raise `SettingsError`."""
    for change in changes:
        document = _changed(document, change, depth=0)
    return document


def _changed(mapping: Any, change: Change, depth: int) -> Document:
    """Apply a change from one level of its path on. Mappings are copied, since a YAML alias may share them."""
    above = change.path[:depth]
    key = change.path[depth]
    has_columns = is_offer(above)  # the path is data.NAME.offer
    if has_columns and isinstance(mapping, list):
        try:
            mapping = by_name(mapping)  # [age, sex] becomes {age: {}, sex: {}}
        except ValueError as error:
            raise SettingsError(f"{dotted_key(*above)}: {error}") from None
    if not isinstance(mapping, dict | None):
        raise SettingsError(f"{change.key}: {dotted_key(*above) or 'the policy'} is not a mapping; set it as a whole")
    copy = dict(mapping or {})
    # Names of columns match whatever their letter case and blanks. The policy's own spelling is kept.
    normalised = name_key if has_columns else str
    key = next((known for known in copy if normalised(known) == normalised(key)), key)
    is_removal = change.value is None
    if is_removal and key not in copy:  # a misspelt column would stay offered
        raise SettingsError(f'{change.key} is not in the policy; correct it, and put a name with a dot in "quotes"')
    if depth + 1 < len(change.path):
        copy[key] = _changed(copy.get(key), change, depth + 1)
    elif is_removal:
        del copy[key]
    else:
        copy[key] = change.value
    return copy


def absolute(change: Change) -> Change:
    """Make the files in a change absolute. They are typed in the current folder, but the policy is in another."""
    match change.path:
        case ("bases", *below):
            return Change(change.path, _with_folders(change.value, is_folder=bool(below)))
        case ("data", _, field) if field in ("path", *TEST_PATHS):
            if field == "path" and isinstance(change.value, str) and (problem := source_problem(change.value)):
                raise SettingsError(f"{change.key}: {problem}")
            is_local_file = isinstance(change.value, str) and not url_parts(change.value)
            return Change(change.path, _absolute_path(change.value)) if is_local_file else change
        case _:
            return change


def _absolute_path(path: str) -> str:
    return str(Path(expanduser(path)).absolute())  # noqa: PTH111 - never raises


def _with_folders(value: Any, *, is_folder: bool) -> Any:
    """Make the folders of pretrained models absolute. ``bases`` has plain names, and mappings of names to folders."""
    if isinstance(value, list):
        return [_with_folders(item, is_folder=False) for item in value]
    if isinstance(value, dict):
        return {name: _with_folders(item, is_folder=True) for name, item in value.items()}
    is_path = is_folder and isinstance(value, str) and value
    return _absolute_path(value) if is_path else value
