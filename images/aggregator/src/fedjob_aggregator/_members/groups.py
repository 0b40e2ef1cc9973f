"""Groups of members, and the tokens that admit to them.

A member registers with the token of a group, and gets one of that group's client indices. A group may instead name its
members, which then have a token each. So do the sites of a federation, which connect through its hub. ``shown`` is the
token that a client has sent.
"""

import hmac
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from fedjob_protocol._messages.registration import (
    ExternalGroup,
)
from fedjob_protocol._privacy.credentials import site_token

DEFAULT_MAX_CLIENTS: Final = 1000
OPEN_GROUP: Final = "clients"


@dataclass(frozen=True, slots=True, kw_only=True)
class Group:
    """Indices that clients may take, and the token for it."""

    external: ExternalGroup
    """The group as the job describes it: its range of indices, and the names of its members."""
    token: str | None = None
    """The token that all members share; ``None`` if they need no shared one."""
    tokens: Path | None = None
    """Folder with the token of each member, in a file of its name."""
    key: str | None = field(default=None, repr=False)
    """The aggregators' key, from which the tokens of a federation's sites follow."""

    @property
    def has_names(self) -> bool:
        """True if each member needs a token of its own."""
        return bool(self.external.members) or self.external.has_hub

    def accepts(self, shown: str | None) -> bool:
        """Return whether a client with this token may register."""
        if self.has_names:
            return self.member(shown) is not None
        return self.token is None or same_secret(self.token, shown)

    def member(self, shown: str | None) -> int | None:
        """Return the index of the member with this token."""
        for position, name in enumerate(self.external.members):
            if shown and same_secret(self.current_token(name) or "", shown):
                return self.external.first + position
        return None

    def name_of(self, index: int) -> str | None:
        """Return the name of the member with an index."""
        position = index - self.external.first
        return self.external.members[position] if 0 <= position < len(self.external.members) else None

    def current_token(self, name: str | None) -> str | None:
        """Return the token that a client needs now: ``None`` if it needs none, an empty one if none admits it."""
        if not self.has_names:
            return self.token
        if self.external.has_hub:
            return site_token(self.key, name) if self.key and name else ""
        return _read_token(self.tokens / name) if self.tokens and name else ""


def open_group(max_clients: int = DEFAULT_MAX_CLIENTS, *, token: str | None = None) -> Group:
    """Return the group of an aggregator without a job: each client gets the next index."""
    return Group(external=ExternalGroup(group=OPEN_GROUP, first=0, count=max_clients), token=token)


def same_secret(wanted: str, shown: str | None) -> bool:
    """Compare two secrets in constant time."""
    return shown is not None and hmac.compare_digest(wanted.encode(), shown.encode())


def _read_token(file: Path) -> str:
    """Return the token in a file; an empty one if there is none."""
    try:
        return file.read_text(encoding="utf-8").strip()
    except (OSError, UnicodeDecodeError):
        return ""
