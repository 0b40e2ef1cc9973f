"""Inspect and install the bundle that a federation's job brings to a site. Nothing here imports or runs it.

A person approves the code by reading it. So these checks refuse whatever could make other code run than was read:
compiled files, names that collide on some file system, and modules that would hide an installed one. The *outline* of
a bundle also lists the libraries that it imports, each with its `ImportCertainty`: how certainly the import happens.
"""

import platform
import shutil
import sys
import unicodedata
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path, PurePosixPath
from typing import Final

from fedjob_client._policy.stored_bundle import Excerpt, bundle_file, read_excerpt
from fedjob_client.errors import RefusedError
from fedjob_protocol._codes.errors import quote, shortened
from fedjob_protocol._packages import OUR_PACKAGES
from fedjob_protocol._registry.references import is_script, module_of
from fedjob_protocol._runtime.environment import PACKAGES_VARIABLE
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.imports import ImportCertainty, follow_imports
from fedjob_protocol._user_code.installation import install_bundle, unfit_wheels
from fedjob_protocol._user_code.packages.activation import NOT_FOR_PROGRAMS_FILE
from fedjob_protocol._user_code.settings import FETCHED_VARIABLE, entry_modules
from fedjob_protocol.config import ClientConfig

_COMPILED: Final = (".pyc", ".pyo", ".pyd", ".so")
"""Python would import these in place of the source that a person has read."""
_OURS: Final = OUR_PACKAGES | {"__main__"}


@dataclass(frozen=True, slots=True, kw_only=True)
class CodeOutline:
    """The modules of a bundle, and the libraries that a site's part of the job imports."""

    modules: frozenset[str]
    top_level_names: frozenset[str]
    """The first parts of those modules, and of the modules beside the script."""
    libraries: Mapping[str, ImportCertainty]
    script: str | None = None
    """The job's script, if it is in the bundle."""
    syntax_errors: tuple[str, ...] = ()
    """A sentence for each imported file that this Python cannot parse. That of a pod's image may be newer."""
    wheels: tuple[str, ...] = ()
    """The file names of its packages."""

    def has(self, reference: str | None) -> bool:
        """Return whether ``module:Class`` or a script comes from the bundle."""
        if is_script(reference):
            return reference == self.script
        return module_of(reference or "") in self.modules

    def missing(self, least: ImportCertainty, packages: Path | None = None) -> list[str]:
        """Return the libraries that Python and ``packages`` lack, of those whose import is at least so certain."""
        imported = [name for name, certainty in self.libraries.items() if certainty >= least]
        folders = [str(packages)] if packages else []
        return sorted(name for name in imported if not _installed(name) and not PathFinder.find_spec(name, folders))

    def check(self) -> None:
        """Raise `RefusedError` if it cannot run in this Python, as far as that shows before its installation."""
        self.check_files()
        if unfit := unfit_wheels(self.wheels):
            own = f"Python {sys.version_info.major}.{sys.version_info.minor} on {sys.platform} {platform.machine()}"
            remedy = "ask the site to install these libraries, and remove them from the requirements"
            raise RefusedError(f"code: the site has {own}, which cannot use {shortened(unfit, 5)}; {remedy}")
        if not self.wheels:
            self.check_libraries()

    def check_files(self) -> None:
        """Raise `RefusedError` if a file is invalid, or a module would hide an installed one."""
        if self.syntax_errors:
            raise RefusedError(f"code: {self.syntax_errors[0]}; correct it")
        for top in sorted(self.top_level_names):
            if top in _OURS or top in sys.stdlib_module_names or _is_taken(top):
                problem = f"the site has a module {top!r} already, and one would hide the other"
                raise RefusedError(f"code: {problem}; rename it in the job's code")

    def check_libraries(self, packages: Path | None = None) -> None:
        """Raise `RefusedError` if a library is missing."""
        if missing := self.missing(ImportCertainty.CERTAIN, packages):
            problem = f"it imports {shortened(missing, 10)}, which the site lacks"
            remedy = "ask the site to install that, or list it in code.requirements on a cluster"
            raise RefusedError(f"code: {problem}; {remedy}; send a module of your own with --include")


@dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """The folders of an installed bundle."""

    code: Path
    packages: Path

    @property
    def is_for_program(self) -> bool:
        """True if the process of the trainer needs the packages, and not only that of a script."""
        return not (self.packages / NOT_FOR_PROGRAMS_FILE).exists()


def installed(bundle: Path, digest: str, folder: Path) -> Installation:
    """Verify a bundle, and install it below a folder; raise `RefusedError`."""
    try:
        variables = install_bundle(bundle, digest, folder)
    except CodeError as error:
        without_paths = str(error).replace(str(bundle.parent), "")  # the coordinator reads it
        raise RefusedError(f"code: {without_paths}") from None
    return Installation(code=Path(variables[FETCHED_VARIABLE]), packages=Path(variables[PACKAGES_VARIABLE]))


def readable_code(folder: Path, digest: str) -> Excerpt:
    """Return the files and packages of the bundle in a job's folder; raise `RefusedError` if one could mislead."""
    excerpt = read_excerpt(bundle_file(folder), digest)
    files = excerpt.files
    # A file must not have the name of a folder or of another file, also where letter case does not count.
    taken = {_folded(str(parent)) for name in files for parent in PurePosixPath(name).parents}
    for name in files:
        if not _is_portable(name) or _folded(name) in taken:
            raise RefusedError(f"code: {quote(name)} is not a file of its own on every system; rename it")
        if name.lower().endswith(_COMPILED):
            raise RefusedError(f"code: {quote(name)} is compiled, so nobody can read it; send the source only")
        taken.add(_folded(name))
    return excerpt


def write_files(files: Mapping[str, bytes], target: Path) -> None:
    """Replace a folder by one with only these files; raise `RefusedError`."""
    try:
        if target.exists():
            shutil.rmtree(target)
        target.mkdir(0o700)
        for name, content in files.items():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            (target / name).write_bytes(content)
    except OSError as error:
        remedy = "check the disk and permissions of the site's state folder"
        raise RefusedError(f"code: the bundle cannot be unpacked: {error.strerror}; {remedy}") from error


def outline(folder: Path, digest: str, config: ClientConfig) -> CodeOutline:
    """Return the `outline_of` the bundle in a job's folder; raise `RefusedError`."""
    return _stored_outline(folder, digest, *_entries(config))


def outline_of(files: Mapping[str, bytes], config: ClientConfig) -> CodeOutline:
    """Follow the imports of a job's trainer and algorithm through its files; raise `RefusedError`."""
    return _outline(files, *_entries(config))


def _entries(config: ClientConfig) -> tuple[tuple[str, ...], str | None]:
    """Return the modules and the script with which a site's part of a job begins."""
    flower_apps = map(config.model.parameters.get, ("clientapp", "serverapp"))
    entries = (*entry_modules(config.trainer or "", flower_apps), module_of(config.site_algorithm.name))
    script = config.trainer if is_script(config.trainer) else None
    return tuple(filter(None, entries)), script


@lru_cache(64)
def _stored_outline(folder: Path, digest: str, entries: tuple[str, ...], script: str | None) -> CodeOutline:
    code = readable_code(folder, digest)
    return replace(_outline(code.files, entries, script), wheels=tuple(wheel.file for wheel in code.wheels))


def _outline(files: Mapping[str, bytes], entries: tuple[str, ...], script: str | None) -> CodeOutline:
    modules = _modules(files)
    sent_script = script if script and _has_script(files, script) else None
    importable = list(files)
    if sent_script:  # the files in its folder are top-level modules too
        prefix = sent_script.removesuffix(PurePosixPath(sent_script).name)
        importable += [name.removeprefix(prefix) for name in files if name.startswith(prefix)]
    imported = follow_imports(files.get, filter(modules.__contains__, entries), filter(None, [sent_script]))
    in_bundle = {name.partition("/")[0].removesuffix(".py") for name in importable}
    libraries: dict[str, ImportCertainty] = {}
    for name, certainty in imported.libraries.items():
        if (top := name.partition(".")[0]) not in in_bundle:
            libraries[top] = max(certainty, libraries.get(top, certainty))
    invalid = f"is not valid in the site's Python {sys.version_info.major}.{sys.version_info.minor}"
    return CodeOutline(
        modules=modules,
        top_level_names=frozenset(module.partition(".")[0] for module in _modules(importable)),
        libraries=libraries,
        script=sent_script,
        syntax_errors=tuple(f"{quote(path)} {invalid}: {error}" for path, error in imported.errors.items()),
    )


def _has_script(files: Mapping[str, bytes], script: str) -> bool:
    """Return whether a bundle has a script; raise `RefusedError` if that depends on the file system."""
    for name in files:
        if name != script and _folded(name) == _folded(script):
            raise RefusedError(f"code: {quote(name)} would run in place of {script} on some systems; rename it")
    return script in files


def _modules(files: Iterable[str]) -> frozenset[str]:
    """Return the modules that can be imported from a bundle."""
    paths = (file.removesuffix(".py").removesuffix("/__init__") for file in files if file.endswith(".py"))
    return frozenset(path.replace("/", ".") for path in paths if path and "." not in path)


def _is_portable(name: str) -> bool:
    """Return false for a path that Windows would read differently, or that a terminal cannot show."""
    if not name.isprintable() or "\\" in name or ":" in name:
        return False
    return not any(part.endswith((".", " ")) for part in name.split("/"))


def _folded(name: str) -> str:
    return unicodedata.normalize("NFKC", name).casefold()


def _is_taken(top: str) -> bool:
    """Return whether a top-level module is installed. A mere folder of that name counts only once it is imported."""
    spec = _installed(top)
    if spec is None:
        return False
    return spec.origin is not None or top in sys.modules


def _installed(top: str) -> ModuleSpec | None:
    """Find a top-level module as the job's process would: without the script's folder that Python puts first."""
    path = sys.path if sys.flags.safe_path else sys.path[1:]
    for finder in sys.meta_path:
        if spec := finder.find_spec(top, path if finder is PathFinder else None):
            return spec
    return None
