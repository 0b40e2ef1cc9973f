"""Delete those files of a fetched commit that must not go to the sites of a federation. `selection` has the rule."""

import logging
import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.bundle import MAX_SITE_CODE_BYTES
from fedjob_protocol._user_code.errors import CodeError, quoted
from fedjob_protocol._user_code.preparation import SiteFiles
from fedjob_protocol._user_code.requirements import read_listed
from fedjob_protocol._user_code.selection import (
    NAMED_ONLY,
    RequirementFiles,
    Why,
    is_included,
    selected,
    unchosen_reason,
)

_PROJECT_FILE: Final = re.compile(
    r"pyproject\.toml|setup\.(cfg|py)|MANIFEST\.in|(README|LICEN[CS]E|VERSION)(\.\w+)?|requirements.*\.txt"
)
"""The files beside its sources that the build of a project reads."""
_FOR_PEOPLE: Final = re.compile(
    r".*\.(md|rst|pdf|ipynb|png|jpe?g|gif|svg|cff)"
    r"|(.*/)?(README|LICEN[CS]E|COPYING|NOTICE|AUTHORS|CHANGELOG|CODEOWNERS)([.-][^/]*)?"
    r"|(.*/)?\.(git[\w.-]*|circleci|ci|travis\.yml|pre-commit[\w.-]*|editorconfig|dockerignore)(/.*)?",
    re.IGNORECASE,
)
"""Documents, pictures, notebooks, and the files of Git and CI. All repositories have some, so only the log has them."""
_MAX_NAMED: Final = 4

_log = logging.getLogger(__name__)


def keep_site_files(folder: Path, job: SiteFiles, requirements: str | None) -> list[str]:
    """Leave only the files for the sites in a folder, and return a note on those others that a program may read.

    Raises:
        CodeError: The job needs a file that is left out, or the rest is too large.
    """
    paths = {path.relative_to(folder).as_posix(): path for path in folder.rglob("*") if path.is_file()}

    def read(name: str) -> bytes | None:
        return paths[name].read_bytes() if name in paths else None

    included = {name for name in paths if is_included(name, job.include)}
    selection = selected(read, job, included, requirement_files(folder, requirements))
    left_out = {name: unchosen_reason(name) for name in paths if name not in selection.files} | {**selection.left_out}
    _refuse_lack("the job needs", selection.lacking, left_out)
    _refuse_lack("args name", _named_paths(job.args), left_out)
    _check_size(selection.files)
    for name, why in left_out.items():
        paths[name].unlink()
        _log.info("not sent to the sites: %s (%s)", quoted(name), why)
    readable = {name: why for name, why in left_out.items() if not _FOR_PEOPLE.fullmatch(name)}
    return [_note(readable)] if readable else []


def requirement_files(folder: Path, requirements: str | None) -> RequirementFiles:
    """Return the files that a job's requirements name; raise `CodeError` if these are invalid."""
    if requirements is None:
        return RequirementFiles()
    listed = read_listed(folder, requirements, ignores_markers=True)
    places = sorted({folder / direct.location for direct in listed.direct if direct.is_path})
    archives = [place for place in places if place.is_file()]
    projects = [place for place in places if place.is_dir()]
    beside = [path for place in projects for path in sorted(place.iterdir())]
    for_builds = [path for path in beside if path.is_file() and _PROJECT_FILE.fullmatch(path.name)]

    def names(paths: Iterable[Path]) -> list[str]:
        return [posixpath.normpath(path.relative_to(folder).as_posix()) for path in paths]

    folders = [name if name != posixpath.curdir else "" for name in names(projects)]
    return RequirementFiles(needed=[*listed.files, *names(archives)], for_builds=names(for_builds), projects=folders)


def _named_paths(args: Iterable[str]) -> Iterator[str]:
    """Yield the arguments as paths; of ``--config=a.yaml``, the part after the equals sign."""
    return (posixpath.normpath(argument.split("=", 1)[-1]) for argument in args)


def _refuse_lack(subject: str, names: Iterable[str], left_out: Mapping[str, Why]) -> None:
    name = next((name for name in names if name in left_out), None)
    if name is None:
        return
    why = left_out[name]
    remedy = "if all sites may read it, add it to spec.code.include"
    if why is Why.FEDERATION:
        remedy = "do without it, and remove it from the repository"
    elif why in NAMED_ONLY:
        remedy = "if all sites may read it, add its exact path to spec.code.include"
    raise CodeError(Reason.INVALID_CODE, f"{subject} {quoted(name)}, which is not sent to the sites ({why}); {remedy}")


def _check_size(files: Mapping[str, bytes]) -> None:
    size = sum(map(len, files.values()))
    if size > MAX_SITE_CODE_BYTES:
        largest = sorted(files, key=lambda name: -len(files[name]))
        problem = f"the code for the sites has {size} bytes, and they take at most {MAX_SITE_CODE_BYTES}"
        remedy = "include less, or select a folder with code.git.path"
        raise CodeError(Reason.INVALID_CODE, f"{problem}; {remedy}; the largest files: {_listed(largest)}")


def _note(left_out: Mapping[str, Why]) -> str:
    by_reason = {why: sorted(name for name in left_out if left_out[name] is why) for why in Why}
    parts = [f"{_listed(names)} ({why})" for why, names in by_reason.items() if names]
    return f"the bundle for the sites lacks {'; '.join(parts)}; name what they need in spec.code.include"


def _listed(names: Sequence[str]) -> str:
    return quoted(shortened(names, _MAX_NAMED))
