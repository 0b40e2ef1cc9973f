"""Recognise a database's connection string that a user has typed in place of a path, so that no message repeats it."""

import os
import re
from pathlib import Path
from typing import Final

NO_DATABASE: Final = "there is no such file, and only a site's policy can name a database; export the table to a file"
_CONNECTION: Final = re.compile(
    r"""
    (^|[\s;?&:,{"'])\w*(pwd|pass|passwd|password|secret|token|key)["']?\s*[=:]  # of libpq, ODBC, .NET and Java
    | ^(jdbc|odbc|dbi):|^postgres[+\w]*://
    | ^(?![./~\\]|[a-z]:[/\\]).*[:/].*@  # user:password@host, and Oracle's user/password@host
    | ^[^:/]+:(\d+|\*):[^:]+:[^:]+:  # a line of .pgpass
    """,
    re.IGNORECASE | re.VERBOSE | re.DOTALL,
)


def is_connection_string(text: str, folder: Path = Path()) -> bool:
    """Return whether a text may hold a password, and is not the path of anything from ``folder``."""
    return _CONNECTION.search(text) is not None and not os.path.exists(folder / text)  # noqa: PTH110 - never raises


def without_password(text: str) -> str:
    """Return an argument as a message may repeat it."""
    return "(a text that may hold a password)" if is_connection_string(text) else text
