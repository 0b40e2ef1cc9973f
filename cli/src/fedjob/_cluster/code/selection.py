"""Select the files to send with a job: the Python files of its folder, and those that ``--include`` matches.

Imports do not show all that a trainer needs, since tools such as Hydra choose modules while they run. Files other than
Python may hold data, so they never go unasked. A *needed* file is one that the job imports or runs; leaving it out is
an error. A *cell* is a module that was generated from a notebook and is not on disk. A *marker* is a hidden file
without content, such as ``.project-root``, by which a program finds its folder.
"""

import os
import re
import sysconfig
from collections.abc import Collection, Iterable, Iterator
from importlib.machinery import PathFinder
from pathlib import Path, PurePosixPath
from typing import Final

from fedjob._cluster.code.exclusions import NAMED_ONLY, Exclusions, Why, is_invitation, secret_line
from fedjob._cluster.code.images import lacking
from fedjob._errors import UsageError
from fedjob._local.code import Code
from fedjob._observer import option
from fedjob_protocol._user_code.archive import MAX_FILES, MAX_UNPACKED_BYTES

MAX_FOLDERS: Final = 10_000
SMALLER_FOLDER: Final = "Give the job a folder of its own, or list what it does not need in .gitignore."
_MAX_MARKER_BYTES: Final = 1024
_WORTH_A_WARNING: Final = frozenset({Why.NOT_PYTHON, Why.IGNORED, Why.SECRET})
_NOT_PORTABLE: Final = re.compile(r"[\\:]|[. ]/")
"""A site refuses an archive with such a path."""


class Selection:
    """The files of the user's code.

    Args:
        code: The code.
        needed: The relative paths of the needed modules and scripts.
        include: Glob patterns of more files.
        texts: Strings of the code and the manifest, which may name files.
        scripts: The relative paths of the scripts among the needed files.
        requirements: The relative path of a file that pods need, whatever its size and suffix.
        for_sites: The files go to a federation's sites.

    Raises:
        UsageError: If a needed file would be left out, a pattern matches nothing, or the folder is no project's.
    """

    def __init__(
        self,
        code: Code,
        needed: Collection[str],
        include: Collection[str] = (),
        texts: Iterable[str] = (),
        *,
        scripts: Collection[str] = (),
        requirements: str | None = None,
        for_sites: bool = False,
    ) -> None:
        self.files: dict[str, bytes] = {}
        self.sizes: dict[str, int] = {}
        """The sizes of `files`, and of the files that were not read because the total is above the limit."""
        self.left_out: dict[str, Why] = {}
        self._code = code
        self._scripts = scripts
        self._names = {part for text in texts for part in text.split("/")}
        self._rules = Exclusions(code.folder)
        self._exact_includes = {code.folder / pattern for pattern in include}
        self._included = {path for pattern in include for path in _matches(code.folder, pattern)}
        if requirements:
            self._included.add(code.folder / requirements)
        for name in filter(None, [*sorted(needed), requirements]):
            self._add(code.folder / name, is_needed=True)
        for path in sorted(self._included):
            self._add(path)
        # A home directory is no project. Nor is the folder of a notebook, if the job uses none of its modules.
        is_home = Path(os.path.expanduser("~")).resolve().is_relative_to(code.folder)  # noqa: PTH111 - never raises
        if not is_home and any(name.endswith(".py") and name not in code.modules for name in self.sizes):
            self._add_folder(needed, for_sites=for_sites)
        self._note_the_rest(code.folder)

    @property
    def missed(self) -> list[str]:
        """The files and folders that are left out although the code or the manifest names them."""
        unsent = [PurePosixPath(name) for name, why in self.left_out.items() if why in _WORTH_A_WARNING]
        files = [path for path in unsent if path.name in self._names]
        folders: set[PurePosixPath] = set()
        if self._scripts:  # scripts usually open their data and settings by a relative path
            unvisited = [name for name, why in self.left_out.items() if name.endswith("/") and why is Why.UNUSED]
            named = {each for path in (*unsent, *map(PurePosixPath, unvisited)) for each in path.parents[:-1]}
            known = [*files, *(PurePosixPath(name) for name in self.sizes if not name.endswith(".py"))]
            folders = {each for each in named if each.name in self._names} - {
                each for path in known for each in path.parents
            }
        outermost = [f"{each}/" for each in folders if folders.isdisjoint(each.parents)]
        return [*map(str, files), *sorted(outermost)]

    def _name(self, path: Path) -> str:
        return path.relative_to(self._code.folder).as_posix()

    def _add_folder(self, needed: Iterable[str], *, for_sites: bool) -> None:
        """Add the Python files and markers that nothing has asked for."""
        entered = {above for name in needed for above in (self._code.folder / name).parents}
        paths = set(self._candidates(entered))
        taken = {name.casefold() for name in self.sizes}
        for path in sorted(paths):
            name = self._name(path)
            target = path.resolve() if path.is_file() and os.access(path, os.R_OK) else None
            is_portable = name.casefold() not in taken and not _NOT_PORTABLE.search(name)
            if not is_portable or target not in paths or len(self.sizes) > MAX_FILES:
                continue
            if target != path and (target.name.startswith(".") or self._rules.reason(target)):
                continue  # a link must not bring a file that could not go itself
            if for_sites and self._hides_library(path, entered):
                self.left_out[name] = Why.HIDES
            elif not path.name.startswith("."):
                self._add(path)
            elif self._rules.reason(path) is Why.NOT_PYTHON and _is_marker(path):
                self.files[name] = b""  # only its presence counts, so its comments stay here
                self.sizes[name] = 0
            taken.add(name.casefold())

    def _candidates(self, entered: set[Path]) -> Iterator[Path]:
        """Yield the Python files and hidden files. The ``entered`` folders are searched whatever they are called."""
        top = self._code.folder
        for count, (folder, subfolders, files) in enumerate(os.walk(top)):
            if count == MAX_FOLDERS:
                raise UsageError(
                    f"the job's code is in {top}, with over {MAX_FOLDERS:,} folders", remedy=SMALLER_FOLDER
                )
            below = (Path(folder, name) for name in subfolders)
            subfolders[:] = [path.name for path in below if path in entered or self._is_of_project(path)]
            yield from (Path(folder, name) for name in files if name.endswith(".py") or name.startswith("."))

    def _is_of_project(self, folder: Path) -> bool:
        """Hidden folders configure tools or hold secrets, and another repository is another project."""
        is_foreign = folder.name.startswith(".") or os.path.lexists(folder / ".git")
        return not is_foreign and os.access(folder, os.R_OK | os.X_OK) and not self._rules.reason(folder)

    def _hides_library(self, path: Path, entered: set[Path]) -> bool:
        """Return whether a site would probably refuse the code for an unused file, such as a ``test.py``."""
        libraries = [sysconfig.get_path("stdlib"), sysconfig.get_path("purelib")]
        homes = {self._code.folder, *((self._code.folder / script).parent for script in self._scripts)}
        tops = {home / path.relative_to(home).parts[0] for home in homes.intersection(path.parents)} - entered
        for name in (top.stem for top in tops if top.stem.isidentifier()):
            installed = PathFinder.find_spec(name, libraries)
            if (installed and installed.origin) or not lacking([name], has_torch=True):
                return True
        return False

    def _add(self, path: Path, *, is_needed: bool = False) -> None:
        """Read a file into the selection, unless its path or its content speaks against that."""
        name = self._name(path)
        cell = self._code.modules.get(name)
        if name in self.sizes or (cell is None and not (path.is_file() and name.isprintable())):
            return
        is_named = path in self._exact_includes
        is_exempt = cell is not None or (is_named and not self._rules.is_private(path))
        why = None if is_exempt else self._rules.reason(path)
        line = None
        is_overridden = path in self._included and why not in NAMED_ONLY
        if why is None or is_overridden:
            size = path.stat().st_size if cell is None else len(cell)
            if size + sum(self.sizes.values()) > MAX_UNPACKED_BYTES:
                self.sizes[name] = size
                return
            content = path.read_bytes() if cell is None else cell.encode()
            if is_invitation(path, content):
                why = Why.FEDERATION
            elif not is_named and (line := secret_line(path, content)) is not None:
                why = Why.SECRET
            else:
                self.files[name] = content
                self.sizes[name] = size
                return
        self.left_out[name] = why
        if why is Why.FEDERATION and (is_named or is_needed):
            raise UsageError(f"{name} is {why}, and is never sent; keep your code apart from such files")
        if is_needed:
            reason = f"line {line} {why}" if line else why
            remedy = "read secrets from environment variables" if why is Why.SECRET else "change that"
            other = f", or send it anyway by naming it in {option('--include')}" if cell is None else ""
            raise UsageError(f"the trainer needs {name}, which is left out ({reason}); {remedy}{other}")

    def _note_the_rest(self, folder: Path) -> None:
        """Record all else as left out. A folder counts as one, unless it is named or something in it is sent."""
        for path in sorted(folder.iterdir()):
            name = self._name(path)
            is_known = name in self.sizes or name in self.left_out or path.name in {"__pycache__", ".git"}
            if is_known or not os.access(path, os.R_OK):
                continue
            why = self._rules.reason(path)
            is_named = why is None and path.name in self._names and not path.is_symlink()
            if not path.is_dir():
                self.left_out[name] = why or Why.UNUSED
            elif is_named or any(file.startswith(f"{name}/") for file in self.sizes):
                self._note_the_rest(path)
            else:
                self.left_out[f"{name}/"] = why or Why.UNUSED


def _is_marker(path: Path) -> bool:
    """Return whether a hidden file has nothing but comments."""
    if not re.fullmatch(r"\.(?!git)[\w-]+", path.name) or path.stat().st_size > _MAX_MARKER_BYTES:
        return False
    return all(line.startswith(b"#") for line in path.read_bytes().splitlines() if line.strip())


def _matches(folder: Path, pattern: str) -> list[Path]:
    """Return the files that a pattern matches, and those in the folders that it matches."""
    relative = Path(pattern)
    where = f"{option('--include')} {pattern!r}"
    if relative.anchor or ".." in relative.parts or not relative.parts:
        raise UsageError(f"{where} is not below {folder}; write a relative pattern such as 'configs/*.yaml'")
    try:
        paths = [folder / relative] if (folder / relative).exists() else list(folder.glob(pattern))
    except ValueError as error:
        raise UsageError(f"{where}: {error}") from None
    files = [file for path in paths for file in (path.rglob("*") if path.is_dir() else [path]) if file.is_file()]
    if not files:
        raise UsageError(f"{where} matches no file in {folder}; correct the pattern")
    return files
