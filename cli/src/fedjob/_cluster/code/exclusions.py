"""Decide which of the user's files must stay on this machine when a job's code is sent to a cluster or to sites.

Only Python files go unasked, since any other may hold data. Secrets, environments, a federation's keys and files that
git ignores stay behind too. `Exclusions` judges by path; `secret_line` and `is_invitation` judge the content of a file
that has passed.
"""

import os
import re
import subprocess
from contextlib import suppress
from enum import StrEnum
from pathlib import Path
from typing import Final

from pathspec import GitIgnoreSpec

from fedjob_protocol._storage.text import decode_text
from fedjob_protocol._user_code.listing import COPIES_FOLDER, PRIVATE_MARKERS, is_environment, is_run
from fedjob_protocol._user_code.old_runs import old_outputs

_SECRET_NAME: Final = re.compile(
    r"\.env(\..*|rc)?|\.(netrc|pypirc|npmrc|pgpass|ssh|aws|azure|kube|docker|gnupg)|id_(rsa|dsa|ecdsa|ed25519)"
    r"|.*\.(env|pem|key|p12|pfx|jks|keytab)|(secrets?|credentials?)\.py"
    r"|(?!.*\.py$)(.*[._-])?(secrets?|credentials?|passwords?|token|kubeconfig|service.?account|api.?keys?)([._-].*)?",
    re.IGNORECASE,
)
"""Names of files and folders with credentials. Of Python files, only those like ``secrets.py`` match."""
_SECRET_TEXT: Final = re.compile(
    rb"-----BEGIN [A-Z ]{0,20}PRIVATE KEY|\b(AKIA|ASIA)[A-Z0-9]{16}\b|\b(gh[pousr]|github_pat|hf)_[A-Za-z0-9]{22}"
    rb"|\b(sk|glpat|xox[abp])-[\w-]{20}|\bAIza[\w-]{35}|AccountKey=[\w+/]{20}|client-key-data:"
    rb"|://[^\s/:@]{1,64}:[^\s/@{$%<]{3,128}@"
)
"""Private keys, the tokens of well-known services, and URLs with a password."""
_ASSIGNMENT: Final = rb"(?im)(password|passwd|secret|(secret|api|access)[_-]?key|(access|auth|api)[_-]?token)"
_IN_CODE: Final = re.compile(_ASSIGNMENT + rb"""["']?\]? *(: *str *)?[:=] *["'][^\s"'{$<]{8,}["']""")
_IN_SETTINGS: Final = re.compile(_ASSIGNMENT + rb"""["']? *[:=] *["']?[^\s"'{$<]{6}""")
"""These two match ``password = "…"`` and its kin, but no placeholder that starts with ``{``, ``$`` or ``<``."""


class Why(StrEnum):
    """Reasons for leaving a file out, as they are shown."""

    FEDERATION = "private to a hub or a site"
    SECRET = "looks like a secret"  # noqa: S105 - a reason
    LINK = "link that leaves the folder"
    ENVIRONMENT = "environment or cache"
    RUNS = "runs"
    IGNORED = "ignored by Git"
    NOTEBOOK = "notebook"
    NOT_PYTHON = "not Python"
    HIDES = "would hide a library at the sites"
    UNUSED = "not used by the trainer"


NAMED_ONLY: Final = frozenset({Why.FEDERATION, Why.SECRET, Why.LINK, Why.ENVIRONMENT, Why.NOTEBOOK})
"""A glob in ``--include`` does not override these reasons. The file's exact path does, except for `Why.FEDERATION`."""


def secret_line(path: Path, content: bytes) -> int | None:
    """Return the number of a line that looks like a credential."""
    assignment = _IN_CODE if path.suffix == ".py" else _IN_SETTINGS
    match = _SECRET_TEXT.search(content) or assignment.search(content)
    return content.count(b"\n", 0, match.start()) + 1 if match else None


def is_invitation(path: Path, content: bytes) -> bool:
    """Return whether a file has the fields of an invitation, whose secret lets anyone join a federation as a site."""
    return path.suffix != ".py" and all(b'"%s"' % key in content for key in (b"hub", b"site", b"secret", b"expiresAt"))


class Exclusions:
    """The rules for a resolved folder."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._outputs = old_outputs(folder)
        self._users_patterns = _read_patterns(_users_ignore_file())
        self._patterns: dict[Path, GitIgnoreSpec] = {}
        self._git_root = next((above for above in (folder, *folder.parents) if (above / ".git").exists()), folder)
        if self._is_ignored(folder):  # then it is no part of that repository
            self._git_root = folder
            self._patterns.clear()

    def reason(self, path: Path) -> Why | None:
        """Return the weightiest reason against a file or folder, without reading it."""
        if self.is_private(path):
            return Why.FEDERATION
        steps = _steps(self._folder, path)
        target = path.resolve()
        is_code = path.suffix == ".py"
        # A package may be called `token`, so code is judged by its own name, and other files also by their folders.
        names = [path.name] if is_code else [step.name for step in steps]
        if any(_SECRET_NAME.fullmatch(name) for name in (target.name, *names)):
            return Why.SECRET
        if not target.is_relative_to(self._folder):
            return Why.LINK
        if any(map(is_environment, steps)):
            return Why.ENVIRONMENT
        if path.suffix == ".ipynb":  # its outputs may show rows
            return Why.NOTEBOOK
        if not is_code and any(step.name in {"runs", "mlruns", "wandb"} for step in steps):
            return Why.RUNS
        if path in self._outputs or any(step.name == COPIES_FOLDER for step in steps):  # it may hold one client's data
            return Why.RUNS
        if is_run(path):  # it keeps the code of notebooks and of commits
            return Why.RUNS
        if self._is_ignored(path):
            return Why.IGNORED
        is_all_code = is_code and target.suffix == ".py"  # a link may have another suffix than its file
        return None if is_all_code or not path.is_file() else Why.NOT_PYTHON

    def is_private(self, path: Path) -> bool:
        """Return whether a path leads to an invitation, or to the keys or records of a federation."""
        target = path.resolve()
        folders = {target, *target.parents} - set(self._folder.parents)
        if target.suffix == ".py":  # a script beside such files may be sent, but none from a private subfolder
            folders.discard(self._folder)
        has_invitation_suffix = ".invitation" in (*path.suffixes, *target.suffixes)
        return has_invitation_suffix or any(map(_is_private_folder, folders))

    def _is_ignored(self, path: Path) -> bool:
        """Follow git: the nearest .gitignore with a match decides, and all below an ignored folder is ignored."""
        steps = _steps(self._git_root, path)
        for depth, step in enumerate(steps):
            end = "/" if step.is_dir() else ""
            # True means ignored, False exempted by a pattern with "!", and None that no pattern matches.
            verdicts = (
                self._gitignore(above).check_file(step.relative_to(above).as_posix() + end).include
                for above in step.parents[: depth + 1]
            )
            if next((verdict for verdict in verdicts if verdict is not None), False):
                return True
        return False

    def _gitignore(self, folder: Path) -> GitIgnoreSpec:
        if folder not in self._patterns:
            lines = _read_patterns(folder / ".gitignore")
            if folder == self._git_root:  # the last match decides, so the weaker lists come first
                lines = [*self._users_patterns, *_read_patterns(folder / ".git/info/exclude"), *lines]
            self._patterns[folder] = GitIgnoreSpec.from_lines(lines)
        return self._patterns[folder]


def _users_ignore_file() -> Path:
    """Return the file with the patterns that git ignores in all repositories of this user."""
    command = ["git", "config", "--global", "--includes", "--path", "core.excludesFile"]
    with suppress(OSError, subprocess.SubprocessError):  # git is not installed, or the setting is absent
        answer = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=60, check=True)  # noqa: S603
        return Path(os.fsdecode(answer.stdout.strip()))
    return Path(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "git/ignore")  # noqa: PTH111 - never raises


def _read_patterns(file: Path) -> list[str]:
    lines = decode_text(file.read_bytes(), is_strict=False).splitlines() if os.path.isfile(file) else []  # noqa: PTH113 - never raises
    return list(filter(_is_pattern, lines))


def _is_pattern(line: str) -> bool:
    try:
        GitIgnoreSpec.from_lines([line])
    except (ValueError, re.error):  # git skips such a line
        return False
    return True


def _steps(top: Path, path: Path) -> list[Path]:
    """Return the paths on the way down from ``top``: for /a and /a/b/c.py, these are /a/b and /a/b/c.py."""
    return [*reversed(path.parents), path][len(top.parts) :]


def _is_private_folder(path: Path) -> bool:
    holds_hubs = path.name == "federations" and not any(path.glob("*.py"))
    return holds_hubs or any(os.path.lexists(path / marker) for marker in PRIVATE_MARKERS)
