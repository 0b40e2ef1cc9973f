"""Parse one line of pip's format.

uv never sees a user's line, only the one that a `Required` writes anew. So a line cannot be read as an option.
"""

import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import parse_qs, unquote

from packaging.markers import Marker
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name
from typing_extensions import override

from fedjob_protocol._user_code.sources import REMOTE_URL_PATTERN

WEB_URL_PATTERN: Final = r"https?://[^\s/@$]+(/[^\s$]*)?"
"""Without a password or a variable, since the lock shows it."""
WEB_URL_RULE: Final = "must be like https://HOST/PATH, without a password or a variable"
_HASH: Final = re.compile(r"\s--hash[= ]\s*sha256:([0-9a-fA-F]{64})(?=\s|$)")
_OPTION: Final = re.compile(r"(^|\s)(-[-\w]+)")
_FILE: Final = re.compile(r"^[.~]|[/\\]|\.(whl|zip|tar|tgz|gz|bz2|xz)$", re.IGNORECASE)
_VERSIONS: Final = re.compile(r"[-\w.*+!<>=~,]*", re.ASCII)
_EXTRAS: Final = r"(\[(?P<extras>[-\w., ]*)\])?"
_NAMED: Final = re.compile(rf"(?P<name>[A-Za-z0-9][-\w.]*) ?{_EXTRAS} ?@ ?(?P<location>\S+)", re.ASCII)
_UNNAMED: Final = re.compile(rf"(?P<location>\S+?){_EXTRAS}", re.ASCII)
_GIT_URL: Final = re.compile(r"git\+(?P<url>\w+://[^/]+/[^@]+)(@(?P<revision>\w[-\w./+]*))?", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class Required:
    """A package from an index."""

    name: str
    """In its canonical form, such as ``hydra-core``."""
    versions: SpecifierSet
    extras: tuple[str, ...] = ()
    hashes: tuple[str, ...] = ()
    """The SHA-256 of each file that may be installed, in hexadecimal; empty for any file."""

    @override
    def __str__(self) -> str:
        return f"{with_extras(self.name, self.extras)}{self.versions}"

    def allows(self, version: str) -> bool:
        """Return whether an installed version meets the requirement."""
        return not self.versions or self.versions.contains(version, prereleases=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Direct:
    """A package from a Git repository, from a URL, or from a path in the job's code."""

    location: str
    revision: str | None = None
    """The branch, tag or commit, if the location is a Git repository."""
    subdirectory: str = ""
    extras: tuple[str, ...] = ()
    hashes: tuple[str, ...] = ()
    is_optional: bool = False
    """True for the job's own project if no line names it. It may be a list of dependencies that nobody can build."""

    @property
    def is_path(self) -> bool:
        """True if it is part of the job's code."""
        return "://" not in self.location

    @override
    def __str__(self) -> str:
        return f"git+{self.location}@{self.revision}" if self.revision else self.location


def with_extras(name: str, extras: tuple[str, ...]) -> str:
    """Return a name such as ``monai[nibabel]``."""
    return f"{name}[{','.join(extras)}]" if extras else name


def split_extras(text: str) -> tuple[str, tuple[str, ...]]:
    """Return the parts of a text such as ``pyproject.toml[train,gpu]``."""
    match = _UNNAMED.fullmatch(text)
    return (match["location"], _extras(match["extras"])) if match else (text, ())


def _extras(text: str | None) -> tuple[str, ...]:
    return tuple(sorted(canonicalize_name(extra) for extra in (text or "").replace(",", " ").split()))


def parse_line(line: str) -> tuple[Required | Direct, Marker | None]:
    """Return the package of a line with its marker; raise `ValueError` with the end of a sentence about the line."""
    hashes = tuple(sorted({value.lower() for value in _HASH.findall(line)}))
    text = _HASH.sub("", line)
    if option := _OPTION.search(text):
        raise ValueError(f"has the option {option[2]}, which is not supported; remove it")
    package, _, condition = (part.strip() for part in text.partition(";"))
    is_direct = "@" in package or _FILE.search(package)
    try:
        marker = Marker(condition) if condition else None
        if marker:
            marker.evaluate()  # some markers parse, but cannot be evaluated
        requirement = None if is_direct else Requirement(package)
    except (ValueError, KeyError) as error:
        cause, _, _ = str(error).partition("\n")
        raise ValueError(f"is not a requirement such as numpy>=2: {cause}") from None
    if requirement is None:
        return _direct(package, hashes), marker
    if not _VERSIONS.fullmatch(str(requirement.specifier)):
        raise ValueError("has no valid version; write one such as ==1.2.3")
    name = canonicalize_name(requirement.name)
    extras = _extras(",".join(requirement.extras))
    return Required(name=name, versions=requirement.specifier, extras=extras, hashes=hashes), marker


def _direct(text: str, hashes: tuple[str, ...]) -> Direct:
    match = _NAMED.fullmatch(text) or _UNNAMED.fullmatch(text)
    if match is None:
        raise ValueError("is neither a name, a URL nor a path")
    location, _, fragment = match["location"].partition("#")
    options = {name: values[-1] for name, values in parse_qs(fragment).items()}
    hashes = (options["sha256"].lower(),) if "sha256" in options else hashes
    revision = None
    if location.startswith("git+"):
        git = _GIT_URL.fullmatch(unquote(location))
        if git is None or not re.fullmatch(REMOTE_URL_PATTERN, git["url"]):
            raise ValueError("must be like git+https://HOST/PATH@REVISION; a password belongs in code.git.secretName")
        location = git["url"]
        revision = git["revision"] or "HEAD"
    elif ":" in location and not re.fullmatch(WEB_URL_PATTERN, location):
        raise ValueError(f"has a URL that {WEB_URL_RULE}")
    subdirectory = options.get("subdirectory", "")
    extras = _extras(match["extras"])
    return Direct(location=location, revision=revision, subdirectory=subdirectory, extras=extras, hashes=hashes)
