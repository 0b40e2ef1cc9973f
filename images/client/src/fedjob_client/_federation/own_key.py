"""The site's private key, and its successor during a change.

The successor is on the disk before the hub hears of it, and takes over once the hub shows that it has it.
"""

import logging
import re
import secrets
from pathlib import Path

from fedjob_client._federation.folder import AgentFolder
from fedjob_client.errors import SettingsError
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._storage.durable import write_durably

_log = logging.getLogger("fedjob_client.agent")


class OwnKey:
    """The key files of a folder. Changes need the folder's lock."""

    def __init__(self, folder: AgentFolder) -> None:
        self._folder = folder
        self.file = folder.state_dir / "party.key"
        self._next = folder.path / "next.key"

    def secret(self) -> str | None:
        """Return the current secret; ``None`` if it is missing or damaged."""
        return _read(self.file)

    def candidates(self) -> dict[str, IdentityKey]:
        """Return the current key and then its successor, if any, by their public halves."""
        following = _read(self._next)  # first, so that a change in between loses neither key
        current = self.secret()
        if current is None:
            remedy = f"restore it, or ask for a new invitation and run `{self._folder.command('join INVITATION')}`"
            raise SettingsError(f"the site's key {self.file} is missing or damaged; {remedy}")
        return {key.public: key for key in map(identity_of, filter(None, (current, following)))}

    def successor(self) -> IdentityKey:
        """Return the next key. That of an interrupted change is kept, since its request may still arrive."""
        if (secret := _read(self._next)) is None:
            secret = new_secret()
            write_durably(self._next, [secret.encode()])
        return identity_of(secret)

    def settle(self, public: str) -> None:
        """Finish a change if the hub has the successor."""
        if (secret := _read(self._next)) and identity_of(secret).public == public:
            self.replace(secret, self._folder.enrolment().adopted_key)

    def replace(self, secret: str, adopted: str | None) -> None:
        """Make a secret the site's key. Keep the old key only if it was ``adopted`` from before the federation."""
        if (old := self.secret()) and old != secret and identity_of(old).public == adopted:
            kept = self.file.with_suffix(".key.old")
            write_durably(kept, [old.encode()])
            _log.warning(
                "the old key dates from before the federation, and is kept in %s; partners who list it in `parties` "
                "need the output of `%s`",
                kept,
                self._folder.command("key"),
            )
        if old != secret:
            write_durably(self.file, [secret.encode()])
        self._next.unlink(missing_ok=True)


def new_secret() -> str:
    """Return the content of a new key file."""
    return secrets.token_hex(32)


def identity_of(secret: str) -> IdentityKey:
    """Return the key for the content of a key file."""
    return IdentityKey(bytes.fromhex(secret))


def _read(file: Path) -> str | None:
    try:
        text = file.read_bytes().strip()
    except FileNotFoundError:
        return None
    return text.decode() if re.fullmatch(rb"[0-9a-f]{64}", text) else None
