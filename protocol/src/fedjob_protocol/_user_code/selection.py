"""Choose the files of a folder or a commit that go into a bundle for others to read.

These are the trainers' files, the modules that they import, and what a pattern *includes*. Any other file may hold data
or a password, whatever its kind. A pattern includes no secret and no notebook, unless it is the file's exact path.
"""

import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from fnmatch import fnmatchcase
from pathlib import PurePosixPath
from typing import Final

from fedjob_protocol._user_code.imports import follow_imports
from fedjob_protocol._user_code.preparation import SiteFiles

_SETTINGS: Final = (".yaml", ".yml", ".json", ".toml", ".cfg")
_NAMED_CODE: Final = re.compile(r"""\b(?:_target_|class_path|attr)["']?\s*[:=]\s*["']?(\w+(?:\.\w+)*)""")
"""The keys by which the settings of Hydra, Lightning and setuptools import a module."""
_VERSION_FILE: Final = re.compile(r"""(?m)^path\s*=\s*["'](\w[\w/]*\.py)["']""")
"""The key by which a ``pyproject.toml`` lets a build read its version from a module."""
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
    NOT_IMPORTED = "not imported"


NAMED_ONLY: Final = frozenset({Why.FEDERATION, Why.SECRET, Why.LINK, Why.ENVIRONMENT, Why.NOTEBOOK})
"""A glob does not override these reasons. The file's exact path does, except for `Why.FEDERATION`."""


@dataclass(frozen=True, slots=True)
class Selection:
    """The files that go, and the reason for each of the others. Names are relative paths with slashes."""

    files: Mapping[str, bytes]
    left_out: Mapping[str, Why]
    lacking: Sequence[str] = ()
    """Those of the others without which the job cannot start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RequirementFiles:
    """The files that a job's requirements name."""

    needed: Sequence[str] = ()
    """Those that list requirements, or are among them."""
    for_builds: Sequence[str] = ()
    """Those beside its modules that the build of a project reads."""
    projects: Sequence[str] = ()
    """The folders that are installed as packages."""


def selected(
    read: Callable[[str], bytes | None],
    job: SiteFiles,
    included: Collection[str],
    requirements: RequirementFiles,
    place_reason: Callable[[str], Why | None] = lambda _: None,
) -> Selection:
    """Return the files that go, and those that are wanted but must not go.

    Args:
        read: Returns the content of a file, or ``None`` if there is none.
        job: Its trainers, arguments and patterns.
        included: The files that these patterns match.
        requirements: The files of its requirements.
        place_reason: Returns what speaks against a file because of its place on the user's machine.
    """
    exact = {PurePosixPath(pattern).as_posix() for pattern in job.include}
    files: dict[str, bytes] = {}
    left_out: dict[str, Why] = {}

    def take(name: str) -> bytes | None:
        """Return a file's content; for one that stays behind, none that could lead to further files."""
        if name not in files and name not in left_out:
            if (content := read(name)) is None:
                return None
            reasons = filter(None, [place_reason(name), name_reason(name), _content_reason(name, content)])
            standing = [
                why for why in reasons if not overrides(why, is_included=name in included, is_exact=name in exact)
            ]
            if standing:
                left_out[name] = standing[0]
            else:
                files[name] = content
        return files.get(name, b"")

    for name in (*included, *requirements.needed, *requirements.for_builds):
        take(name)
    settings = {name: text.decode(errors="replace") for name, text in files.items() if name.endswith(_SETTINGS)}
    further = [name for name in files if name.endswith(".py")]
    for name in filter(lambda name: posixpath.basename(name) == "pyproject.toml", settings):
        further += [posixpath.join(posixpath.dirname(name), path) for path in _VERSION_FILE.findall(settings[name])]
    roots = [*map(posixpath.dirname, job.scripts)]
    roots += [posixpath.join(project, folder) for project in requirements.projects for folder in ("", "src")]
    named = [module for text in (*settings.values(), *job.args) for module in _NAMED_CODE.findall(text)]
    imported = follow_imports(take, job.modules, job.scripts, roots=roots, further=further)
    follow_imports(take, named, (), roots=roots)
    return Selection(files, left_out, sorted(left_out.keys() & {*imported.certain, *requirements.needed}))


def is_included(name: str, include: Iterable[str]) -> bool:
    """Return whether a pattern matches a file, or one of its folders."""
    return any(name == pattern or _matches(name.split("/"), PurePosixPath(pattern).parts) for pattern in include)


def _matches(parts: Sequence[str], pattern: Sequence[str]) -> bool:
    if not pattern:
        return True
    if pattern[0] == "**":
        return any(_matches(parts[skipped:], pattern[1:]) for skipped in range(len(parts)))
    return bool(parts) and fnmatchcase(parts[0], pattern[0]) and _matches(parts[1:], pattern[1:])


def overrides(why: Why, *, is_included: bool, is_exact: bool) -> bool:
    """Return whether a file goes in spite of a reason."""
    if why in NAMED_ONLY:
        return is_exact and why is not Why.FEDERATION
    return is_included


def name_reason(name: str) -> Why | None:
    """Return the weightiest reason against a file that follows from its path."""
    path = PurePosixPath(name)
    if ".invitation" in path.suffixes:
        return Why.FEDERATION
    if has_secret_name(path):
        return Why.SECRET
    return Why.NOTEBOOK if path.suffix == ".ipynb" else None  # its outputs may show rows


def unchosen_reason(name: str) -> Why:
    """Return the reason to show for a file that nothing has asked for."""
    return name_reason(name) or (Why.NOT_IMPORTED if name.endswith(".py") else Why.NOT_PYTHON)


def has_secret_name(path: PurePosixPath) -> bool:
    """Return whether a file or one of its folders is named like those that hold credentials."""
    # A package may be called `token`, so code is judged by its own name.
    return any(map(_SECRET_NAME.fullmatch, [path.name] if path.suffix == ".py" else path.parts))


def secret_line(name: str, content: bytes) -> int | None:
    """Return the number of a line that looks like a credential."""
    assignment = _IN_CODE if name.endswith(".py") else _IN_SETTINGS
    match = _SECRET_TEXT.search(content) or assignment.search(content)
    return content.count(b"\n", 0, match.start()) + 1 if match else None


def names_module(sources: Iterable[bytes], module: str) -> bool:
    """Return whether a line of some source files imports a module. ``module`` is a regular expression."""
    line = re.compile(rf"(?m)(^|[;:])[ \t]*(from[ \t]+|import[ \t]+([^\n#]*,[ \t]*)?)({module})\b".encode())
    return any(map(line.search, sources))


def _content_reason(name: str, content: bytes) -> Why | None:
    # The secret of an invitation lets anyone join a federation as a site.
    has_invitation_fields = all(b'"%s"' % key in content for key in (b"hub", b"site", b"secret", b"expiresAt"))
    if has_invitation_fields and not name.endswith(".py"):
        return Why.FEDERATION
    return Why.SECRET if secret_line(name, content) else None
