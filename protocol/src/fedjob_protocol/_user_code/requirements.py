"""Read the file that ``code.requirements`` names.

It has pip's format, but only names, extras, versions, markers and hashes. Options, URLs and paths are refused, since
they would choose another source than the administrator's index. An installer never sees the file itself, only the lines
that `Required.line` writes anew.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Final

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name
from typing_extensions import override

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._storage.text import EncodingError, decode_text
from fedjob_protocol._user_code.errors import CodeError, quoted
from fedjob_protocol._user_code.sources import PATH_RULE, leaves_folder

MAX_FILE_BYTES: Final = 2 << 20
OWN_PACKAGES: Final = frozenset(
    {"fedjob", *(f"fedjob-{part}" for part in ("aggregator", "client", "operator", "protocol", "workloads"))}
)
"""No index is asked for these names, which a stranger could claim."""
_COMMENT: Final = re.compile(r"(^|\s)#.*")
_HASH: Final = re.compile(r"\s--hash[= ]\s*sha256:([0-9a-fA-F]{64})(?=\s|$)")
_OPTION: Final = re.compile(r"(^|\s)(-[-\w]+)")
_FILE: Final = re.compile(r"^[.~]|[/\\]|\.(whl|zip|tar|tgz|gz|bz2|xz)$", re.IGNORECASE)
_VERSIONS: Final = re.compile(r"[-\w.*+!<>=~,]*", re.ASCII)
_ONLY: Final = "only names, extras, versions, markers and SHA-256 hashes are allowed"


@dataclass(frozen=True, slots=True, kw_only=True)
class Required:
    """A requirement that applies to this Python."""

    name: str
    """In its canonical form, such as ``hydra-core``."""
    versions: SpecifierSet
    extras: tuple[str, ...] = ()
    hashes: tuple[str, ...] = ()
    """The SHA-256 of each file that may be installed, in hexadecimal; empty for any file."""

    @override
    def __str__(self) -> str:
        extras = f"[{','.join(self.extras)}]" if self.extras else ""
        return f"{self.name}{extras}{self.versions}"

    @property
    def line(self) -> str:
        """The requirement with its hashes, for an installer."""
        return " ".join([str(self), *(f"--hash=sha256:{value}" for value in self.hashes)])

    def allows(self, version: str) -> bool:
        """Return whether an installed version meets the requirement."""
        return not self.versions or self.versions.contains(version, prereleases=True)


def read_requirements(folder: Path, name: str) -> tuple[Required, ...]:
    """Return the requirements in a file below a folder, without those whose markers exclude this Python.

    Raises:
        CodeError: The file is missing or unreadable, or a line is not allowed.
    """
    if leaves_folder(name):
        raise _invalid(f"code.requirements {PATH_RULE}")
    try:
        with (folder / name).open("rb") as file:
            content = file.read(MAX_FILE_BYTES + 1)
    except OSError as error:
        remedy = "code.requirements is relative to the folder of the code"
        raise _invalid(f"cannot read {name}: {error.strerror}; {remedy}") from None
    if len(content) > MAX_FILE_BYTES:
        raise _invalid(f"{name} has more than {MAX_FILE_BYTES >> 20} MiB; name a list of packages in pip's format")
    try:
        return parse_requirements(decode_text(content), name)
    except EncodingError as error:
        raise _invalid(f"{name}: {error}") from None


def parse_requirements(text: str, name: str) -> tuple[Required, ...]:
    """Return the requirements in the text of the file ``name``; raise `CodeError` if a line is not allowed."""
    requirements = []
    for number, line in _logical_lines(text):
        try:
            required = _parsed(line)
        except ValueError as error:
            raise _invalid(f"{name}, line {number}: {quoted(line)[:120]!r} {error}") from None
        if required:
            requirements.append(required)
    return tuple(requirements)


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield each requirement with the number of its first line. A backslash at the end continues a line."""
    parts: list[str] = []
    for number, raw in enumerate([*re.split(r"\r\n?|\n", text), ""], start=1):
        line = _COMMENT.sub("", raw).rstrip()
        parts.append(line.removesuffix("\\"))
        if line.endswith("\\"):
            continue
        if joined := " ".join("".join(parts).split()):
            yield number - len(parts) + 1, joined
        parts = []


def _parsed(line: str) -> Required | None:
    hashes = tuple(sorted({value.lower() for value in _HASH.findall(line)}))
    text = _HASH.sub("", line)
    before_marker, _, _ = text.partition(";")
    if option := _OPTION.search(text):
        raise ValueError(f"has the option {option[2]}, but {_ONLY}; remove it")
    if "@" in before_marker or _FILE.search(before_marker.strip()):
        raise ValueError(f"is a URL or a path, but {_ONLY}; name a release on the index, or put it into an image")
    try:
        requirement = Requirement(text)
        applies = requirement.marker is None or requirement.marker.evaluate()
    except (ValueError, KeyError) as error:
        cause, _, _ = str(error).partition("\n")
        raise ValueError(f"is not a requirement such as numpy>=2: {cause}") from None
    if not _VERSIONS.fullmatch(str(requirement.specifier)):
        raise ValueError("has no valid version; write one such as ==1.2.3")
    if not applies:
        return None
    extras = tuple(sorted(canonicalize_name(extra) for extra in requirement.extras))
    name = canonicalize_name(requirement.name)
    return Required(name=name, versions=requirement.specifier, extras=extras, hashes=hashes)


def unmet(requirements: Iterable[Required]) -> dict[Required, str | None]:
    """Return the requirements that this Python does not meet, each with the installed version, if there is one."""
    versions = {required: installed_version(required.name) for required in requirements}
    return {required: found for required, found in versions.items() if found is None or not required.allows(found)}


def installed_version(name: str) -> str | None:
    """Return the version of a package in this Python; ``None`` if it lacks the package."""
    if name in OWN_PACKAGES:  # one wheel may contain the others
        return __version__
    try:
        return metadata.version(name)
    except metadata.PackageNotFoundError:
        return None


def _invalid(message: str) -> CodeError:
    return CodeError(Reason.INVALID_REQUIREMENTS, message)
