"""Read the file that ``code.requirements`` names, without running any of the user's code.

It has pip's format, or is a ``pyproject.toml`` or ``setup.py``, with the extras in brackets after its name.
"""

import platform
import posixpath
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from importlib import metadata
from pathlib import Path
from typing import Final

from packaging.markers import Marker

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._storage.text import EncodingError, decode_text
from fedjob_protocol._user_code.errors import CodeError, quoted
from fedjob_protocol._user_code.indexes import PYPI, Indexes, index_at
from fedjob_protocol._user_code.pyproject import read_project
from fedjob_protocol._user_code.requirement_lines import Direct, Required, parse_line, split_extras
from fedjob_protocol._user_code.sources import PATH_RULE, leaves_folder

__all__ = ["OWN_PACKAGES", "Listed", "Required", "read_listed", "unmet"]

MAX_FILE_BYTES: Final = 2 << 20
OWN_PACKAGES: Final = frozenset(
    {"fedjob", *(f"fedjob-{part}" for part in ("aggregator", "client", "operator", "protocol", "workloads"))}
)
"""No index is asked for these names, which a stranger could claim."""
_COMMENT: Final = re.compile(r"(^|\s)#.*")
_OPTION: Final = re.compile(r"(-[rceif]|--[-a-z]+)[= ]*(.*)")
_OTHER_LOCKS: Final = ("uv.lock", "poetry.lock", "pdm.lock")


@dataclass(slots=True, kw_only=True)
class Listed:
    """All that a job's requirements ask of this Python."""

    required: list[Required] = field(default_factory=list)
    constraints: list[Required] = field(default_factory=list)
    direct: list[Direct] = field(default_factory=list)
    indexes: Indexes = field(default_factory=Indexes)
    excluded: list[tuple[Required | Direct, Marker]] = field(default_factory=list)
    """The lines whose markers exclude this Python."""
    python: str = ""
    """A marker that the project demands of this Python."""
    notes: list[str] = field(default_factory=list)
    files: list[str] = field(default_factory=list)
    """The files that were read, relative to the folder of the code."""


def read_listed(folder: Path, name: str, *, ignores_markers: bool = False) -> Listed:
    """Return the requirements in a file below a folder, and in the files that it includes.

    Raises:
        CodeError: A file is missing or unreadable, or a line is invalid.
    """
    name, extras = split_extras(name)
    if leaves_folder(name):
        raise _invalid(f"code.requirements {PATH_RULE}")
    reader = _Reader(folder, Listed(), ignores_markers)
    if name.endswith(".toml"):
        reader.read_project(name, extras)
    elif posixpath.basename(name) in ("setup.py", "setup.cfg"):
        reader.text_of(name)
        reader.listed.direct.append(Direct(location=posixpath.dirname(name) or ".", extras=extras))
    elif extras:
        raise _invalid(f"{name} has no extras; only a pyproject.toml or setup.py has")
    else:
        reader.read_lines(name, reader.listed.required)
    return reader.listed


def parse_requirements(text: str, name: str) -> tuple[Required, ...]:
    """Return the requirements in a text that includes no file; raise `CodeError` if a line is invalid."""
    reader = _Reader(Path(), Listed(), ignores_markers=False)
    for number, line in _logical_lines(text):
        reader.add(line, name, f"{name}, line {number}", reader.listed.required)
    return tuple(reader.listed.required)


@dataclass(frozen=True, slots=True)
class _Reader:
    folder: Path
    listed: Listed
    ignores_markers: bool

    def text_of(self, name: str) -> str:
        self.listed.files.append(name)
        try:
            with (self.folder / name).open("rb") as file:
                content = file.read(MAX_FILE_BYTES + 1)
        except OSError as error:
            remedy = "code.requirements is relative to the folder of the code"
            raise _invalid(f"cannot read {name}: {error.strerror}; {remedy}") from None
        if len(content) > MAX_FILE_BYTES:
            raise _invalid(f"{name} has more than {MAX_FILE_BYTES >> 20} MiB; name a list of packages in pip's format")
        try:
            return decode_text(content)
        except EncodingError as error:
            raise _invalid(f"{name}: {error}") from None

    def read_lines(self, name: str, target: list[Required]) -> None:
        for number, line in _logical_lines(self.text_of(name)):
            self.add(line, name, f"{name}, line {number}", target)

    def read_project(self, name: str, extras: tuple[str, ...], *, is_named: bool = False) -> None:
        """Read a ``pyproject.toml``. If a line has named its folder, it has to be installed itself."""
        settings = posixpath.normpath(posixpath.join(posixpath.dirname(name), "uv.toml"))
        try:
            text = self.text_of(name)
            project = read_project(text, extras, self.text_of(settings) if (self.folder / settings).is_file() else "")
        except ValueError as error:
            raise _invalid(f"{name}: {quoted(str(error))}") from None
        if is_named:  # its packages must not be looked for only in the places of the file that names it
            for index in filter(PYPI.__ne__, project.indexes.searched):
                self.listed.indexes.add(index)
            self.listed.indexes.links += project.indexes.links
            self.listed.indexes.pinned = project.indexes.pinned | self.listed.indexes.pinned
        else:
            self.listed.indexes = project.indexes
        for line in project.lines:
            self.add(line, name, name, self.listed.required, base=posixpath.dirname(name))
        if is_named:
            return
        self.listed.python = project.python
        folder = (self.folder / name).parent
        looks_like_package = (folder / "setup.py").is_file() or (folder / "src").is_dir()
        if not project.is_complete or (looks_like_package if project.is_package is None else project.is_package):
            location = posixpath.dirname(name) or "."
            self.listed.direct.append(Direct(location=location, extras=extras, is_optional=project.is_complete))
        if others := ", ".join(project.other_extras):
            self.listed.notes.append(f"the extras {others} are not installed; select some as in {name}[EXTRA]")
        if project.unused:
            self.listed.notes.append(f"these parts of {name} have no effect: {quoted(', '.join(project.unused))}")
        for lock in filter(lambda lock: (folder / lock).is_file(), _OTHER_LOCKS):
            self.listed.notes.append(f"{lock} is not read; for its versions, export it and name that file")

    def add(self, line: str, file: str, place: str, target: list[Required], base: str = "") -> None:
        """Add a line of a file. Its paths to packages start at ``base``."""
        try:
            if option := _OPTION.fullmatch(line):
                self._add_option(option[1], option[2], file, target)
            else:
                self._add_package(line, target, base)
        except ValueError as error:
            raise _invalid(f"{place}: {quoted(line)[:120]!r} {error}") from None

    def _add_option(self, option: str, value: str, file: str, target: list[Required]) -> None:
        match option:
            case "-r" | "--requirement" | "-c" | "--constraint":
                name = _inside(posixpath.dirname(file), value)
                if name not in self.listed.files:
                    self.read_lines(name, target if option in ("-r", "--requirement") else self.listed.constraints)
            case "-e" | "--editable":
                self._add_package(value, target, "")
            case "-i" | "--index-url" | "--extra-index-url":
                self.listed.indexes.add(index_at(value), is_main=option != "--extra-index-url")
            case "-f" | "--find-links":
                self.listed.indexes.links.append(index_at(value).url)
            case _:
                raise ValueError(f"has the option {option}, which is not supported; remove it")

    def _add_package(self, line: str, target: list[Required], base: str) -> None:
        package, marker = parse_line(line)
        if marker and not self.ignores_markers and not marker.evaluate():
            self.listed.excluded.append((package, marker))
        elif isinstance(package, Required):
            target.append(package)
        elif target is self.listed.constraints:
            raise ValueError("is a URL or a path, but a constraint is a name with versions")
        else:
            self._add_direct(package, base)

    def _add_direct(self, package: Direct, base: str) -> None:
        if leaves_folder(package.subdirectory):
            raise ValueError(f"has a subdirectory that {PATH_RULE}")
        if package.is_path:
            package = replace(package, location=_inside(base, package.location))
            if not (self.folder / package.location).exists():
                raise ValueError("is a path that the job's code lacks; a submodule needs a line with git+URL")
        if package in self.listed.direct:
            return
        self.listed.direct.append(package)
        project = posixpath.normpath(f"{package.location}/pyproject.toml")
        if package.is_path and (self.folder / project).is_file():  # its own Git requirements have to be fetched too
            self.read_project(project, package.extras, is_named=True)


def _inside(base: str, path: str) -> str:
    """Return a path from the folder of the code; raise `ValueError` if it leads elsewhere."""
    joined = posixpath.normpath(posixpath.join(base, path))
    if leaves_folder(joined) or ":" in path or path.startswith("~"):
        raise ValueError("leads outside the job's code; write a relative path within it")
    return joined


def check_python(listed: Listed, name: str) -> None:
    """Raise `CodeError` if the requirements were written for another Python."""
    remedy = f"the image has Python {platform.python_version()}; allow that version, or name another image"
    if listed.python and not Marker(listed.python).evaluate():
        raise _invalid(f"{name} requires {listed.python}, but {remedy}")
    markers = [marker for _, marker in listed.excluded]
    is_all_excluded = markers and not listed.required and not listed.direct
    if is_all_excluded and all(re.match(r"\(*python_\w*version (>|==|~=)", str(marker)) for marker in markers):
        raise _invalid(f"all lines of {name} have markers such as {markers[0]}, but {remedy}")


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
