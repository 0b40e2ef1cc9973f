"""Select the files to send with a job by following its trainer's imports, without running any of them.

So the size of the folder around the trainer does not matter. The *need* of a file says how surely it is imported. A
*spare* file, such as another module of a package, may be left out silently; leaving out any other is an error. A *cell*
is a module that was generated from a notebook and is not on disk. Files other than Python may hold data, so they
go only if ``--include`` matches them. `Selection.with_tracked` adds the other Python files of a Git project.
"""

import copy
import os
import re
from collections.abc import Collection, Iterable
from pathlib import Path, PurePosixPath
from typing import Self

from fedjob._cluster.code.exclusions import NAMED_ONLY, Exclusions, Why, is_invitation, secret_line
from fedjob._cluster.code.tracked import is_marker, is_source
from fedjob._errors import UsageError
from fedjob._local.code import Code
from fedjob._observer import option
from fedjob_protocol._user_code.archive import MAX_FILES, MAX_UNPACKED_BYTES
from fedjob_protocol._user_code.imports import ImportCertainty, references

_WORTH_A_WARNING = frozenset({Why.NOT_PYTHON, Why.IGNORED, Why.SECRET})
_DOTTED_NAME = re.compile(r"\b[A-Za-z_]\w{0,60}(?:\.\w{1,60}){1,9}", re.ASCII)
_NOT_PORTABLE = re.compile(r"[\\:]|[. ]/")
"""A site refuses an archive with such a path."""


def module_paths(code: Code, name: str) -> list[Path]:
    """Return the user's files that importing a name runs, and the folder if it names a namespace package."""
    place = code.folder
    paths = []
    if (cell := f"{name.partition('.')[0]}.py") in code.modules:
        return [place / cell]
    for part in name.split("."):
        place /= part
        if (place / "__init__.py").is_file():
            paths.append(place / "__init__.py")
        elif (file := place.with_name(f"{part}.py")).is_file():
            return [*paths, file]
    has_modules = place.is_dir() and any(place.glob("*.py"))
    return [*paths, place] if has_modules else paths


class Selection:
    """The files for some modules of the user's code.

    Args:
        code: The code.
        modules: The modules that pods import.
        include: Glob patterns of more files.
        texts: Values of the manifest, which may name files or modules.
        scripts: The relative paths of the scripts that pods run. Their imports are also sought beside them.
        stays_here: The files are only read, so Python files are not left out for their secrets or their place.
        requirements: The relative path of a file that pods need, whatever its size and suffix.

    Raises:
        UsageError: If an imported module is invalid or would be left out, or a pattern matches nothing.
    """

    def __init__(
        self,
        code: Code,
        modules: Iterable[str],
        include: Iterable[str] = (),
        texts: Iterable[str] = (),
        *,
        scripts: Iterable[str] = (),
        stays_here: bool = False,
        requirements: str | None = None,
    ) -> None:
        self.files: dict[str, bytes] = {}
        self.sizes: dict[str, int] = {}
        """The sizes of `files`, and of the files that were not read because the total is above the limit."""
        self.left_out: dict[str, Why] = {}
        self.libraries: dict[str, ImportCertainty] = {}
        """Imported names that are not the user's."""
        self._code = code
        self._stays_here = stays_here
        self._scripts = sorted({code.folder / script for script in scripts})
        self._script_folders = sorted({script.parent for script in self._scripts} - {code.folder})
        self._manifest_texts = set(texts)
        self._texts = set(self._manifest_texts)
        self._rules = Exclusions(code.folder)
        self._needs: dict[Path, ImportCertainty] = {}
        self._exact_includes = {code.folder / pattern for pattern in include}
        self._included = {path for pattern in include for path in _matches(code.folder, pattern)}
        self._queue = [(path, ImportCertainty.SPARE) for path in sorted(self._included)]
        self._queue += [(script, ImportCertainty.CERTAIN) for script in self._scripts]
        if requirements:
            self._included.add(code.folder / requirements)
            self._queue.append((code.folder / requirements, ImportCertainty.CERTAIN))
        for module in modules:
            self._import(module, ImportCertainty.CERTAIN)
        self._follow_queue()
        self._names = {part for text in self._texts for part in text.split("/")}
        self._add_named(code.folder)

    def with_tracked(self, tracked: Collection[str], *, for_sites: bool = False) -> Self:
        """Return a selection that also has the source and markers among some relative paths, which Git tracks.

        A site refuses code with a module that would hide one of its own, such as an unused ``test.py``. So an archive
        ``for_sites`` gains only the modules that its included settings name, with their imports.
        """
        wider = copy.copy(self)
        wider.files = dict(self.files)
        wider.sizes = dict(self.sizes)
        wider.left_out = {name: why for name, why in self.left_out.items() if why is not Why.UNUSED}
        wider._add_tracked(set(tracked), for_sites=for_sites)  # noqa: SLF001 - a copy of self
        return wider

    def _add_tracked(self, tracked: set[str], *, for_sites: bool) -> None:
        taken = {name.casefold() for name in self.sizes}
        for name in sorted(tracked):
            is_portable = name.casefold() not in taken and not _NOT_PORTABLE.search(name)
            if is_portable and not (for_sites and name.endswith(".py")) and len(self.sizes) <= MAX_FILES:
                self._add_unasked(name, tracked)
            if name in self.sizes:
                taken.add(name.casefold())
        if for_sites:
            self._add_named_modules(tracked)
        self.left_out = {name: why for name, why in self.left_out.items() if name not in self.sizes}
        self._add_named(self._code.folder)
        for name, why in self.left_out.items():
            if why is Why.UNUSED and name not in tracked and is_source(name):
                self.left_out[name] = Why.UNTRACKED

    def _add_unasked(self, name: str, tracked: set[str]) -> None:
        """Add a tracked file that nothing names, if it is source or a marker."""
        path = self._code.folder / name
        is_candidate = is_source(name) or path.name.startswith(".")
        if not is_candidate or not path.is_file() or not os.access(path, os.R_OK):
            return
        if not self._rules.allows_unasked(path):
            return
        target = path.resolve()
        if target != path:  # a link must not bring a file that could not go itself
            is_tracked = self._name(target) in tracked and is_source(self._name(target))
            if not is_tracked or self._rules.reason(target):
                return
        why = self._rules.reason(path)
        if why is Why.NOT_PYTHON and is_marker(path) and name not in self.sizes:
            self.files[name] = b""  # only its presence counts, so its comments stay here
            self.sizes[name] = 0
        elif why is None and is_source(name):
            self._add(path, ImportCertainty.SPARE)

    def _add_named_modules(self, tracked: set[str]) -> None:
        """Add the tracked modules that the settings name, as in ``_target_: nets.small.Net``, and their imports."""
        settings = [content for name, content in self.files.items() if not name.endswith(".py")]
        names = {name for content in settings for name in _DOTTED_NAME.findall(content.decode(errors="replace"))}
        reader = Selection(self._code, (), scripts=map(self._name, self._scripts), stays_here=True)
        for name in sorted(tracked & reader.reached_by(name for name in names if not name.endswith(".py"))):
            if name.endswith(".py") and not _NOT_PORTABLE.search(name):
                self._add_unasked(name, tracked)

    def reached_by(self, names: Iterable[str]) -> set[str]:
        """Add the spare modules among some dotted names, with their imports; return the paths of all files."""
        for name in names:
            self._import(name, ImportCertainty.SPARE)
        self._follow_queue()
        return set(self.sizes)

    def _follow_queue(self) -> None:
        while self._queue:
            self._visit(*self._queue.pop())

    @property
    def missed(self) -> list[str]:
        """The files and folders that are left out although the code names them."""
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

    def _import(self, name: str, need: ImportCertainty) -> None:
        paths = module_paths(self._code, name)
        for folder in self._script_folders:
            paths += module_paths(Code(folder), name)
        self._queue += [(path, need) for path in paths]
        if not paths:
            self.libraries[name] = max(need, self.libraries.get(name, need))

    def _visit(self, path: Path, need: ImportCertainty) -> None:
        """Add a file, and queue its imports. It is visited again if it turns out to be needed more surely."""
        if path in self._needs and self._needs[path] >= need:
            return
        self._needs[path] = need
        name = self._name(path)
        if path.is_dir():  # a package goes whole, since it may compute imports
            if not path.is_symlink():
                self._queue += [
                    (file, ImportCertainty.SPARE) for file in (*path.glob("*.py"), *path.glob("*/__init__.py"))
                ]
            return
        self._add(path, need)
        if path.suffix == ".py" and name in self.files:
            self._follow_imports(path, need)

    def _follow_imports(self, path: Path, need: ImportCertainty) -> None:
        name = self._name(path)
        is_needed = need is not ImportCertainty.SPARE
        try:
            source = references(self.files[name], name, is_main=path in self._scripts)
        except (SyntaxError, ValueError) as error:
            if not is_needed:
                return
            raise UsageError(f"{path} is not valid Python: {error}") from None
        if is_needed:
            self._texts |= source.texts
        is_in_package = path.parent not in (self._code.folder, *self._script_folders)
        if is_in_package and (is_needed or path.name == "__init__.py"):
            self._queue.append((path.parent, ImportCertainty.SPARE))
        for module, import_need in source.imports:
            self._import(module, min(need, import_need))
        if source.computes_imports:  # as by import_module(name), so any string like "nets.small:Net" may be a module
            for text in source.texts | self._manifest_texts:
                if match := re.fullmatch(r"(\w{1,60}(?:\.\w{1,60}){0,9})(\.|:\w+)?", text):
                    self._import(match[1], ImportCertainty.SPARE)

    def _add(self, path: Path, need: ImportCertainty) -> None:
        """Read a file into the selection, unless its path or its content speaks against that."""
        name = self._name(path)
        if name in self.sizes:
            return
        cell = self._code.modules.get(name)
        is_named = path in self._exact_includes or (self._stays_here and path.suffix == ".py")
        if cell is None and not (path.is_file() and name.isprintable()):
            return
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
        if why is Why.FEDERATION and (is_named or need is not ImportCertainty.SPARE):
            raise UsageError(f"{name} is {why}, and is never sent; keep your code apart from such files")
        if need is not ImportCertainty.SPARE:
            reason = f"line {line} {why}" if line else why
            remedy = "read secrets from environment variables" if why is Why.SECRET else "change that"
            other = f", or send it anyway by naming it in {option('--include')}" if cell is None else ""
            raise UsageError(f"the trainer needs {name}, which is left out ({reason}); {remedy}{other}")

    def _add_named(self, folder: Path) -> None:
        """Add the Python files that a string names, and record all else as left out. An unused folder counts as one."""
        for path in sorted(folder.iterdir()):
            name = self._name(path)
            is_known = name in self.sizes or name in self.left_out or path.name in {"__pycache__", ".git"}
            if is_known or not os.access(path, os.R_OK):
                continue
            why = self._rules.reason(path)
            if not path.is_dir():
                if why is None and path.name in self._names:  # as a script that the code starts
                    self._add(path, ImportCertainty.SPARE)
                else:
                    self.left_out[name] = why or Why.UNUSED
                continue
            is_named = why is None and path.name in self._names and not path.is_symlink()
            if is_named or any(file.startswith(f"{name}/") for file in self.sizes):
                self._add_named(path)
            else:
                self.left_out[f"{name}/"] = why or Why.UNUSED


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
