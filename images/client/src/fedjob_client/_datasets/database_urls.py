"""Recognise and check the URL of a PostgreSQL database in a site's policy, and name the files of a query's result.

A data set's path appears in logs, on the consent screen and in the audit log. So it must have no password.
"""

import re
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl

from fedjob_protocol._runtime.connection_strings import is_connection_string
from fedjob_protocol._storage.object_urls import SCHEMES, url_parts, url_problem

RESULT_SUFFIX: Final = ".query-result"
_WITHOUT_PASSWORD: Final = re.compile(r"\w+://([^:@/?]+@)?[^@]*")
_SECRET_OPTION: Final = re.compile(r"(?<![^?&;\s])(pwd|pass|passwd)\s*=|(password|secret|scram)\w*\s*=", re.IGNORECASE)
_PORT: Final = re.compile(r"\w+://([^@/?]+@)?((\[[^]]*]|[^:/?,]*)(:\d*)?(,|(?=[/?]|$)))+([/?].*)?", re.DOTALL)
"""A URL whose ports are numbers. Without its host, ``USER:PASSWORD`` would pass for host and port."""
_REMEDY: Final = (
    "write postgresql://USER@HOST/DATABASE, and put the password into ~/.pgpass, or a file that ?passfile=PATH names"
)


def is_database_url(path: str) -> bool:
    """Return whether a path names a PostgreSQL database."""
    return path.startswith(("postgresql://", "postgres://"))


def source_problem(path: str, folder: Path = Path()) -> str | None:
    """Return why a site cannot use a URL, or a path from ``folder``, if so. The message quotes no credentials."""
    if is_database_url(path):
        _, _, options = path.partition("?")
        has_secret_option = any(_SECRET_OPTION.search(f"{name}=") for name, _ in parse_qsl(options))
        is_plain = _WITHOUT_PASSWORD.fullmatch(path) and _PORT.fullmatch(path) and not _SECRET_OPTION.search(path)
        return (
            None if is_plain and not has_secret_option else f"the URL has a password, which logs would show; {_REMEDY}"
        )
    scheme, _, _ = url_parts(path) or ("", "", "")
    if scheme in SCHEMES or (scheme and not scheme.lower().startswith("postgres")):
        return url_problem(path)
    if scheme or is_connection_string(path, folder):
        return f"there is no such file, and this form of a connection is not supported; {_REMEDY}"
    return None


def untyped_twin(file: Path) -> Path:
    """Return the file by which a site recognises the rows of a query's result. Any other file stands for itself."""
    return file.with_suffix(".untyped") if file.suffix == RESULT_SUFFIX else file
