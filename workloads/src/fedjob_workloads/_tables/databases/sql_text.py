"""Find the texts, names and comments in a query that its database has accepted, to use it in another statement."""

import re
from typing import Final

_COMMENT: Final = r"--[^\n]*+|/\*.*?\*/"
_POSTGRES_TOKEN: Final = re.compile(
    rf"""(?P<blank>\s+|;|{_COMMENT})|[eE]'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"|(\$\w*\$).*?\2|\w[\w$]*|.""", re.DOTALL
)
_SQLITE_TOKEN: Final = re.compile(rf"""{_COMMENT}|'[^']*'|`[^`]*`|\[[^]]*]|"(?P<name>(?:[^"]|"")*)"|\w+""", re.DOTALL)


def without_ending(query: str) -> str:
    """Return a query without its final semicolons and comments, so that it can be a subquery."""
    ends = (token.end() for token in _POSTGRES_TOKEN.finditer(query) if not token["blank"])
    return query[: max(ends, default=0)]


def query_of_view(definition: str) -> str:
    """Return the query in SQLite's ``CREATE VIEW name AS query``."""
    start = next(token.end() for token in _SQLITE_TOKEN.finditer(definition) if token[0].upper() == "AS")
    return definition[start:]


def with_strict_names(query: str) -> str:
    """Write each ``"name"`` of an SQLite query in backticks, with which an unknown name is an error and not a text."""

    def strict(token: re.Match[str]) -> str:
        if token["name"] is None:
            return token[0]
        name = token["name"].replace('""', '"').replace("`", "``")
        return f"`{name}`"

    return _SQLITE_TOKEN.sub(strict, query)
