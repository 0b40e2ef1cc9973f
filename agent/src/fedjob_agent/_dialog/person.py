"""Read what a person at the site has given with a decision on a job or a project."""

import getpass
import re
from contextlib import suppress

from fedjob_client.errors import SettingsError
from fedjob_protocol.wire import MAX_MESSAGE, printable


def user_name() -> str:
    """Return the name of this process's user, for the audit log."""
    with suppress(KeyError, OSError, ImportError):  # the user may have no name, as in a container
        return getpass.getuser()
    return "unknown"


def whole_digest(typed: str) -> str | None:
    """Return a digest in its usual spelling; ``None`` if the text is not a whole one."""
    match = re.fullmatch(r"(?:sha256:)?(?P<hex>[0-9a-f]{64})", typed.strip().lower())
    return f"sha256:{match['hex']}" if match else None


def checked_reason(typed: str) -> str:
    """Return the reason of a rejection as the hub may get it; raise `SettingsError` if it is too long."""
    if len(typed) > MAX_MESSAGE:
        raise SettingsError(f"--reason has {len(typed)} characters; shorten it to {MAX_MESSAGE}")
    return printable(typed)
