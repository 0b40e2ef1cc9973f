"""Translate the dependencies of a ``pyproject.toml`` into lines of pip's format.

It reads the standard table ``project``, the older tables of Poetry, and the sources that uv and Poetry name.
"""

import re
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from packaging.markers import Marker
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from fedjob_protocol._user_code.indexes import Indexes
from fedjob_protocol._user_code.project_indexes import Table, project_indexes
from fedjob_protocol._user_code.requirement_lines import with_extras

_POETRY_RANGE: Final = re.compile(r"(\^|~=|~|[<>!=]=|[<>=])?\s*(\d[\w.*+!]*)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Project:
    """The requirements of a project."""

    lines: tuple[str, ...]
    indexes: Indexes
    other_extras: tuple[str, ...]
    unused: tuple[str, ...]
    """The keys of further lists of packages, which have no effect."""
    python: str
    """The versions of Python that it allows, as a marker; empty for all."""
    is_package: bool | None
    """Whether it is meant to be installed; ``None`` if it does not say."""
    is_complete: bool
    """False if only a build tells its dependencies."""


def read_project(text: str, extras: Sequence[str], uv_settings: str = "") -> Project:
    """Return the requirements in a ``pyproject.toml`` and the ``uv.toml`` beside it; raise `ValueError` if invalid."""
    try:
        document = tomllib.loads(text)
        uv = document.setdefault("tool", {}).setdefault("uv", {})
        settings = tomllib.loads(uv_settings)
        uv |= settings | {"index": [*settings.get("index", ()), *uv.get("index", ())]}
        return _project(document, extras)
    except (TypeError, AttributeError, KeyError) as error:
        raise ValueError(f"a table has a missing key or a value of the wrong type: {error}") from None


def _project(document: Table, extras: Sequence[str]) -> Project:
    project = document.get("project", {})
    poetry = document.get("tool", {}).get("poetry", {})
    uv = document.get("tool", {}).get("uv", {})
    uses_poetry = "dependencies" in poetry and "dependencies" not in project
    dynamic = {"dependencies", "optional-dependencies"} if extras else {"dependencies"}
    is_complete = uses_poetry or (bool(project) and dynamic.isdisjoint(project.get("dynamic", ())))
    declared = poetry.get("extras", {}) if uses_poetry else project.get("optional-dependencies", {})
    offered: dict[str, list[str]] = {canonicalize_name(name): lines for name, lines in declared.items()}
    if is_complete and (unknown := set(extras) - offered.keys()):
        raise ValueError(f"it has no extra {min(unknown)}; its extras are: {', '.join(offered) or 'none'}")
    sources = _sources(poetry, uv, extras)
    if uses_poetry:
        selected: set[str] = {canonicalize_name(name) for extra in extras for name in offered[extra]}
        lines = list(_poetry_lines(poetry, selected))
    else:
        lines = [_with_source(need, sources) for need in _standard_lines(project, offered, extras)]
    unused = [f"dependency-groups.{name}" for name in document.get("dependency-groups", ())]
    unused += [f"tool.poetry.group.{name}" for name in poetry.get("group", ())]
    unused += [f"tool.poetry.{key}" for key in poetry if key.endswith("-dependencies")]
    unused += [f"tool.uv.{key}" for key in uv if key.endswith("-dependencies")]
    python = project.get("requires-python") or poetry.get("dependencies", {}).get("python", "")
    return Project(
        lines=tuple(lines),
        indexes=project_indexes(document["tool"], sources),
        other_extras=tuple(sorted(offered.keys() - set(extras))),
        unused=tuple(unused),
        python=_python_marker(python),
        is_package=uv.get("package", poetry.get("package-mode", True if "build-system" in document else None)),
        is_complete=is_complete,
    )


def _standard_lines(project: Table, offered: Mapping[str, list[str]], extras: Sequence[str]) -> Iterator[Requirement]:
    """Yield the dependencies and those of the extras. An extra may name other extras of its own project."""
    own_name = canonicalize_name(project.get("name", ""))
    waiting = [*project.get("dependencies", ()), *(f"{own_name}[{extra}]" for extra in extras)]
    seen: set[str] = set()
    while waiting:
        need = Requirement(waiting.pop(0))
        if canonicalize_name(need.name) != own_name or (need.marker and not need.marker.evaluate()):
            yield need
            continue
        for extra in sorted(set(map(canonicalize_name, need.extras)) - seen):
            seen.add(extra)
            waiting += offered.get(extra, ())


def _sources(poetry: Table, uv: Table, extras: Sequence[str]) -> dict[str, Table]:
    """Return the place from which a package has to come, in the form of ``tool.uv.sources``, by its canonical name."""
    entries = [(name, entry) for name, value in uv.get("sources", {}).items() for entry in _as_list(value)]
    for name, value in poetry.get("dependencies", {}).items():
        for entry in _as_list(value):
            if isinstance(entry, dict) and not {"source", "git", "path", "url"}.isdisjoint(entry):
                index = {"index": entry["source"]} if "source" in entry else {}
                entries.append((name, {**entry, **index, "marker": _marker(_poetry_markers(entry))}))
    sources: dict[str, Table] = {}
    for name, source in entries:
        is_selected = "extra" not in source or canonicalize_name(source["extra"]) in extras
        if is_selected and "group" not in source and _holds(source.get("marker"), extras):
            sources.setdefault(canonicalize_name(name), source)
    return sources


def _holds(marker: str | None, extras: Sequence[str]) -> bool:
    return not marker or any(Marker(marker).evaluate({"extra": extra}) for extra in extras or [""])


def _with_source(need: Requirement, sources: Mapping[str, Table]) -> str:
    """Return the line of a dependency, with its repository, URL or path if it has such a source."""
    source = sources.get(canonicalize_name(need.name))
    if source is None or "index" in source:
        return str(need)
    name = with_extras(need.name, tuple(sorted(need.extras)))
    return _line(f"{name} @ {_location(need.name, source)}", [str(need.marker or "")])


def _poetry_lines(poetry: Table, selected: set[str]) -> Iterator[str]:
    for name, value in poetry["dependencies"].items():
        for entry in _as_list({"version": value} if isinstance(value, str) else value):
            if name != "python" and (not entry.get("optional") or canonicalize_name(name) in selected):
                yield _poetry_line(name, entry)


def _poetry_markers(entry: Table) -> list[str]:
    platform = f"sys_platform == {entry['platform']!r}" if "platform" in entry else ""
    return [entry.get("markers", ""), _python_marker(entry.get("python", "")), platform]


def _poetry_line(name: str, entry: Table) -> str:
    markers = _poetry_markers(entry)
    package = with_extras(name, tuple(entry.get("extras", ())))
    if not {"git", "path", "url"}.isdisjoint(entry):
        return _line(f"{package} @ {_location(name, entry)}", markers)
    versions = entry.get("version", "*")
    if "|" in versions:
        raise ValueError(f"{name} has alternative versions, {versions}; keep one of them")
    return _line(package + ",".join(operator + version for operator, version in _bounds(versions)), markers)


def _location(name: str, source: Table) -> str:
    subdirectory = f"#subdirectory={source['subdirectory']}" if "subdirectory" in source else ""
    if "git" in source:
        revision = source.get("rev") or source.get("tag") or source.get("branch") or "HEAD"
        url = re.sub(r"^(\w+@[^:/]+):", r"ssh://\1/", source["git"].removeprefix("git+"))
        return f"git+{url}@{revision}{subdirectory}"
    if location := source.get("url") or source.get("path"):
        return f"{location}{subdirectory}"
    raise ValueError(f"{name} comes from a workspace; give it a path in tool.uv.sources")


def _bounds(versions: str) -> Iterator[tuple[str, str]]:
    """Yield the comparisons of a range, also in Poetry's forms: ``^1.2`` ends before 2, and ``~1.2`` before 1.3."""
    for operator, version in _POETRY_RANGE.findall(versions):
        if operator not in ("^", "~"):
            yield "==" if operator in ("", "=") else operator, version
            continue
        release = Version(version).release
        last = len(release) - 1
        first_nonzero = next((position for position, number in enumerate(release) if number), last)
        position = first_nonzero if operator == "^" else min(1, last)
        yield ">=", version
        yield "<", ".".join(map(str, [*release[:position], release[position] + 1]))


def _python_marker(versions: str) -> str:
    alternatives = [
        " and ".join(_python_bound(operator, version) for operator, version in _bounds(alternative))
        for alternative in versions.split("||")
    ]
    return " or ".join(filter(None, alternatives))


def _python_bound(operator: str, version: str) -> str:
    means_minor_version = operator in ("==", "<=") and version.count(".") == 1
    return f"{'python_version' if means_minor_version else 'python_full_version'} {operator} '{version}'"


def _marker(markers: Sequence[str]) -> str:
    return " and ".join(f"({marker})" for marker in markers if marker)


def _line(package: str, markers: Sequence[str]) -> str:
    marker = _marker(markers)
    return f"{package} ; {marker}" if marker else package


def _as_list(value: Any) -> list[Table]:
    return value if isinstance(value, list) else [value]
