"""Find the token with which the owner of ``fedjob server`` starts, stops and lists.

A server whose clients need a token always has one. It is kept in the server's folder, so that it needs no setup and
outlives a restart. It is never printed, since logs are passed on.
"""

import os
import secrets
from collections.abc import Collection
from pathlib import Path
from typing import Final

from fedjob._errors import UsageError, file_errors
from fedjob_protocol._messages.registration import OWNER_TOKEN_VARIABLE
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._storage.text import decode_text

OWNER_TOKEN_FILE: Final = "owner-token"  # noqa: S105 - the file's name


def owner_token(folder: Path, tokens_of_clients: Collection[str]) -> tuple[str, str] | None:
    """Return the owner's token and the name of its variable or file; ``None`` if the server needs none.

    Raises:
        FedjobError: If its file cannot be used, if no header can carry it, or if a client has the same one.
    """
    source = OWNER_TOKEN_VARIABLE
    token = os.environ.get(source, "").strip()
    if not token:
        if not tokens_of_clients:
            return None
        file = folder / OWNER_TOKEN_FILE
        source = str(file)
        with file_errors(file):
            if not file.exists():
                write_durably(file, [secrets.token_hex(16).encode() + b"\n"])
            token = decode_text(file.read_bytes(), is_strict=False).strip()
    if not (token and token.isascii() and token.isprintable()):
        raise UsageError(f"{source} must have one line of ASCII; remove it to get a new token")
    if token in tokens_of_clients:
        raise UsageError(f"{source} has a client's token, so that client could control the server; choose another")
    return token, source
