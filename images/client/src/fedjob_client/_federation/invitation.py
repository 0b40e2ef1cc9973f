"""Read the invitation with which a site joins a federation: a JSON file with the hub's identity and a secret.

It usually arrives by mail, so a changed encoding and added line breaks are tolerated.
"""

import codecs
import json
import re
from pathlib import Path
from typing import Final

from pydantic import ValidationError

from fedjob_client._datasets.parameters import first_error
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.errors import quote
from fedjob_protocol._federation.site_api import Invitation
from fedjob_protocol._privacy.secure_api import digest_of

MAX_BYTES: Final = 128 << 10


def read_invitation(file: Path) -> Invitation:
    """Read the file; raise `SettingsError`, which never quotes the secret."""
    try:
        with file.open("rb") as stream:
            content = stream.read(MAX_BYTES)
    except OSError as error:
        remedy = "a site that has joined starts without it"
        raise SettingsError(f"the invitation {file} cannot be read: {error.strerror}; {remedy}") from error
    try:
        document = json.loads(_text(content))
        if isinstance(document, dict) and (stated_format := document.get("format", 1)) != 1:
            raise SettingsError(f"the invitation {file} has format {quote(stated_format)}, not 1; upgrade fedjob")
        return Invitation.model_validate(document)
    except ValidationError as error:
        problem = first_error(error.errors())
    except (ValueError, RecursionError):
        problem = "it is not whole JSON" if content.strip() else "it is empty"
    raise SettingsError(f"{file} is damaged or not an invitation ({problem}); ask the coordinator to send it again")


def fingerprint(invitation: Invitation) -> str:
    """Return the digest by which a site recognises an invitation that it has used."""
    return digest_of("invitation", invitation.hub.id, invitation.site, invitation.secret)


def _text(content: bytes) -> str:
    """Decode an invitation, and undo the line breaks and no-break spaces of a mail program. No value has them."""
    is_utf16 = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    text = content.decode("utf-16" if is_utf16 else "utf-8-sig")
    return re.sub("[\r\n]", "", text).replace("\N{NO-BREAK SPACE}", " ")
