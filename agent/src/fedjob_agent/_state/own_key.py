"""Store the private key with which a site proves its identity to its federation, and replace it safely.

A key file holds a secret of 32 bytes in hexadecimal. The *successor* is the new key during a change. It is written to
disk before it is sent to the hub, and replaces the current key once the hub shows that it has it. So after a crash at
any point, the site still has the key that the hub knows.
"""

import logging
import re
import secrets
from pathlib import Path

from fedjob_agent._state.folder import AgentFolder
from fedjob_client.errors import SettingsError
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._storage.durable import write_durably

_log = logging.getLogger("fedjob_client.agent")


class OwnKey:
    """The key files of a folder. Changes need the folder's lock."""

    def __init__(self, folder: AgentFolder) -> None:
        self._folder = folder
        self.file = folder.state_dir / "party.key"
        self._successor_file = folder.path / "next.key"

    def secret(self) -> str | None:
        """Return the current secret; ``None`` if it is missing or damaged."""
        return _read(self.file)

    def candidates(self) -> dict[str, IdentityKey]:
        """Return the current key and then its successor, if any, by their public halves."""
        successor = _read(self._successor_file)  # first, since another process may move it to the current key's file
        current = self.secret()
        if current is None:
            remedy = f"restore it, or ask for a new invitation and run `{self._folder.command('join INVITATION')}`"
            raise SettingsError(f"the site's key {self.file} is missing or damaged; {remedy}")
        keys = [identity_of(secret) for secret in (current, successor) if secret]
        return {key.public: key for key in keys}

    def successor(self) -> IdentityKey:
        """Return the next key. That of an interrupted change is kept, since its request may still arrive."""
        if (secret := _read(self._successor_file)) is None:
            secret = new_secret()
            write_durably(self._successor_file, [secret.encode()])
        return identity_of(secret)

    def settle(self, public: str) -> None:
        """Finish a change of keys, if ``public``, the key that the hub has for this site, is the successor's."""
        secret = _read(self._successor_file)
        if secret and identity_of(secret).public == public:
            self.replace(secret, self._folder.enrolment().adopted_key)

    def replace(self, secret: str, adopted: str | None) -> None:
        """Make a secret the site's key.

        ``adopted`` is the public key that the site had before it joined. If that one is replaced, a copy is kept,
        because partners outside the federation may know it.
        """
        old = self.secret()
        if old and old != secret and identity_of(old).public == adopted:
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
        self._successor_file.unlink(missing_ok=True)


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
