"""Changes of a policy, as ``KEY=VALUE``."""

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._federation.offer.yaml_text import Document, comments, is_offer
from fedjob_client._policy.column_offer import by_name
from fedjob_client._policy.policy_file import parse_policy
from fedjob_client.errors import SettingsError

_PART: Final = r'"(?:[^"\\]|\\.)*"|[^."=]+'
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
        return ".".join(at if re.fullmatch(r"[-\w]+", at) else json.dumps(at, ensure_ascii=False) for at in self.path)


def read_change(text: str) -> Change:
    """Parse ``KEY=VALUE``, whose value is YAML; raise `SettingsError`."""
    if not (found := _SETTING.fullmatch(text.strip())):
        raise SettingsError(f"{text!r}: expected KEY=VALUE, such as statistics.minCell=10")
    try:
        path = tuple(json.loads(part) if part[0] == '"' else part.strip() for part in re.findall(_PART, found[1]))
        value = parse_policy(found[2])
        if comments(found[2]):
            raise SettingsError(f"{text!r}: # begins a comment; put the value in quotes")
        return Change(path, value)
    except ValueError as error:
        raise SettingsError(f"{text!r} cannot be read: {error}") from None


def read_removal(key: str) -> Change:
    """Parse the value of ``--unset``; raise `SettingsError`."""
    if not re.fullmatch(_KEY, key):
        raise SettingsError(f"--unset {key!r}: expected a key without a value, such as statistics.minCell")
    return read_change(f"{key}=null")


def changed(document: Document, changes: Iterable[Change]) -> Document:
    """Return a copy with the changes; raise `SettingsError`."""
    for change in changes:
        document = _changed(document, change, 0)
    return document


def _changed(holder: Any, change: Change, depth: int) -> Document:
    """Copy each mapping on the way, since an alias may share it with another data set."""
    above, key = Change(change.path[:depth], None), change.path[depth]
    if is_offer(above.path) and isinstance(holder, list):
        try:
            holder = by_name(holder)
        except ValueError as error:
            raise SettingsError(f"{above.key}: {error}") from None
    if not isinstance(holder, dict | None):
        raise SettingsError(f"{change.key}: {above.key or 'the policy'} is not a mapping; set it as a whole")
    copy, plain = dict(holder or {}), name_key if is_offer(above.path) else str
    key = next((known for known in copy if plain(known) == plain(key)), key)
    if change.value is None and key not in copy:  # a misspelt column would stay offered
        raise SettingsError(f'{change.key} is not in the policy; correct it, and put a name with a dot in "quotes"')
    if depth + 1 < len(change.path):
        copy[key] = _changed(copy.get(key), change, depth + 1)
    elif change.value is None:
        del copy[key]
    else:
        copy[key] = change.value
    return copy
