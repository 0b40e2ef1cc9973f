"""The address of code in a Git repository, and the rules that keep its parts from being read as options or commands."""

import re
from collections.abc import Iterator
from typing import Annotated, Final

from pydantic import Field, Strict

from fedjob_protocol.wire import Message, is_absent

_HOST: Final = "[A-Za-z0-9][A-Za-z0-9._-]*"
_SERVER: Final = rf"({_HOST}|\[[0-9A-Fa-f:]+\])(:[0-9]+)?"
_USER: Final = "[A-Za-z0-9_][A-Za-z0-9._-]*@"
_PATH: Final = "[A-Za-z0-9._~%+=,@/-]*"
REMOTE_URL_PATTERN: Final = f"((https?|git)://|ssh://({_USER})?){_SERVER}/{_PATH}|{_USER}{_HOST}:[A-Za-z0-9._~/]{_PATH}"
LOCAL_URL_PATTERN: Final = r"file:///[^\x00-\x1f]+"
COMMIT_PATTERN: Final = "[0-9a-f]{40}|[0-9a-f]{64}"
OUTSIDE_PATTERN: Final = r"^/|(^|/)[.][.](/|$)|[\x00-\x1f\\]"
"""Matches a path that is absolute, leaves its folder, or has a character that no system takes the same way."""

URL_RULE: Final = (
    "must be like https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH; "
    "a user and a password for HTTPS belong in the Secret that secretName names"
)
COMMIT_RULE: Final = "must be the full hash of a commit, since a branch or tag can move; `git rev-parse HEAD` prints it"
PATH_RULE: Final = "must be a relative path with slashes, and without a part .."

CodePath = Annotated[str, Strict(), Field(min_length=1, max_length=512)]


class GitSource(Message):
    """A folder of one commit in a Git repository."""

    url: Annotated[str, Strict(), Field(min_length=1, max_length=1024)]
    """URL of the repository: `https://`, `http://`, `git://`, `ssh://` or `USER@HOST:PATH`. With `fedjob run` also
    `file://`."""
    commit: Annotated[str, Strict(), Field(min_length=1, max_length=128)]
    """Full hash of the commit."""
    path: CodePath | None = Field(default=None, exclude_if=is_absent)
    """Folder in the repository that has the code. Pods get only that folder, and work in it. Default: the root."""

    @property
    def is_local(self) -> bool:
        """True if the repository is a folder of this machine."""
        return self.url.startswith("file://")


def source_problems(source: GitSource) -> Iterator[tuple[str, str]]:
    """Yield each invalid field with its rule. The URL is never repeated, since it may have a password."""
    if not re.fullmatch(f"{REMOTE_URL_PATTERN}|{LOCAL_URL_PATTERN}", source.url):
        yield "url", URL_RULE
    if not re.fullmatch(COMMIT_PATTERN, source.commit):
        yield "commit", COMMIT_RULE
    if source.path and leaves_folder(source.path):
        yield "path", PATH_RULE


def leaves_folder(path: str) -> bool:
    """Return whether a path is no plain path below a folder."""
    return re.search(OUTSIDE_PATTERN, path) is not None
