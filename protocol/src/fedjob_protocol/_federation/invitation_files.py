"""Parse the invitation of a site or a researcher: a JSON file with the hub's identity and a secret.

It usually arrives by mail, so a changed encoding and added line breaks are tolerated.
"""

import json
import re
from typing import Final, TypeVar

from pydantic import ValidationError

from fedjob_protocol._codes.errors import quote
from fedjob_protocol._federation.site_api import Invitation, ResearcherInvitation
from fedjob_protocol._storage.text import EncodingError, decode_text

MAX_INVITATION_BYTES: Final = 128 << 10
_COMMANDS: Final = {"site": "fedjob-client join", "researcher": "fedjob federation login"}
"""By the field that names the invited party."""

AnyInvitation = TypeVar("AnyInvitation", Invitation, ResearcherInvitation)


def parse_invitation(kind: type[AnyInvitation], content: bytes, file: str) -> AnyInvitation:
    """Return the invitation in a file's content; raise `ValueError`, which never quotes the secret."""
    try:
        document = json.loads(_text(content))
    except EncodingError as error:
        raise _damaged(file, error.problem) from None
    except (ValueError, RecursionError):
        raise _damaged(file, "it is not whole JSON" if content.strip() else "it is empty") from None
    fields = document if isinstance(document, dict) else {}
    if (stated_format := fields.get("format", 1)) != 1:
        raise ValueError(f"the invitation {file} has format {quote(stated_format)}, not 1; upgrade fedjob")
    for party, command in _COMMANDS.items():
        if party in fields and party not in kind.model_fields:
            raise ValueError(f"{file} is the invitation of a {party}; pass it to `{command}`, or ask for your own")
    try:
        return kind.model_validate(document)
    except ValidationError as error:
        first = error.errors()[0]
        field = ".".join(map(str, first["loc"]))
        raise _damaged(file, f"{field}: {first['msg']}" if field else first["msg"]) from None


def _damaged(file: str, problem: str) -> ValueError:
    return ValueError(f"{file} is damaged or not an invitation ({problem}); ask the coordinator to send it again")


def _text(content: bytes) -> str:
    """Decode an invitation, and undo the line breaks and no-break spaces of a mail program. No value has them."""
    return re.sub("[\r\n]", "", decode_text(content)).replace("\N{NO-BREAK SPACE}", " ")
