"""Make a job's bundle from its code, in the job's own image, and prove that a pod can start with it."""

import logging
import re
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._runtime.environment import PACKAGES_VARIABLE
from fedjob_protocol._user_code.bundle import PACKAGES_FOLDER, Content, bundle_digest, is_package_file, write_bundle
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.git_requirements import old_commit_date
from fedjob_protocol._user_code.indexes import PYPI
from fedjob_protocol._user_code.installation import install_bundle
from fedjob_protocol._user_code.packages.activation import package_variables
from fedjob_protocol._user_code.packages.dependencies import broken_by, image_packages, packages_in, providers
from fedjob_protocol._user_code.packages.import_check import ImportFailedError, check_imports
from fedjob_protocol._user_code.packages.library_imports import Statement, library_imports
from fedjob_protocol._user_code.packages.lock import MAX_LOCK
from fedjob_protocol._user_code.packages.locking import MAX_NAMED, Locker, excluded_notes
from fedjob_protocol._user_code.packages.manifest import MANIFEST_FILE, PackageManifest
from fedjob_protocol._user_code.packages.resolver import Era
from fedjob_protocol._user_code.packages.uv import Uv, UvError, users_environment
from fedjob_protocol._user_code.packages.wheelhouse import Wheel, Wheelhouse
from fedjob_protocol._user_code.preparation import Recipe
from fedjob_protocol._user_code.requirements import OWN_PACKAGES, check_python, parse_requirements, read_listed, unmet
from fedjob_protocol._user_code.settings import FETCHED_VARIABLE, installed_variables

_UNDECLARED_LIMITS: Final = {
    "numpy<2": re.compile(r"numpy\.dtype size changed|using NumPy 1\.x|in (the )?NumPy 2\.0|Numpy is not available"),
    "setuptools<81": re.compile(r"No module named 'pkg_resources'"),
}
"""Limits that older releases of many libraries do not declare, each with the error that shows it."""
_LOST_NAME: Final = re.compile(r"cannot import name '\w+' from '(\w+)")
"""Finds a library from which a release has removed a name."""
_OWN_PLACE: Final = "fedjob's part of the script's process"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class Built:
    """A bundle that has been written."""

    digest: str
    lock: str | None
    """The added packages in pip's format; ``None`` for a job without requirements."""
    notes: tuple[str, ...]
    """Sentences on all that was listed but is not installed, or could not be tested."""


def build_bundle(files: Path, target: Path, recipe: Recipe, *, uv: Path, scratch: Path) -> Built:
    """Write the bundle of a job. Equal code and an unchanged index give an equal bundle.

    Args:
        files: The folder of the code, after `fetch_git_requirements`. It is only read.
        target: The file to write.
        recipe: The job's requirements, and the scripts and modules that have to start.
        uv: The program, which only requirements need.
        scratch: An empty folder with room for the wheels twice, and for their installed files.

    Raises:
        CodeError: The requirements cannot be met, or an import fails.
    """
    if recipe.requirements is None:
        imports = library_imports(files, recipe.scripts, recipe.modules)
        trial = _Trial(files=files, target=target, scratch=scratch, scripts=recipe.scripts, imports=imports)
        digest, notes = trial.run({})
        return Built(digest=digest, lock=None, notes=tuple(notes))
    listed = read_listed(files, recipe.requirements)
    check_python(listed, recipe.requirements)
    listed.constraints += parse_requirements(recipe.pins or "", "status.code.lock")
    if recipe.index_url and (others := listed.indexes.named - {recipe.index_url}):
        problem = f"names the index {min(others)}, but this cluster allows only {recipe.index_url}"
        raise CodeError(Reason.INVALID_REQUIREMENTS, f"{recipe.requirements} {problem}; remove that line")
    program = Uv(program=uv, scratch=scratch, index_url=recipe.index_url or PYPI.url, indexes=listed.indexes)
    program.check_access(required.name for required in unmet(listed.required))
    wheelhouse = Wheelhouse(uv=program, files=files)
    locker = Locker(listed=listed, wheelhouse=wheelhouse, is_for_scripts=bool(recipe.scripts) and not recipe.modules)
    projects = [package.location for package in locker.direct if package.is_path]
    imports = library_imports(files, recipe.scripts, recipe.modules, projects)
    trial = _Trial(files=files, target=target, scratch=scratch, scripts=recipe.scripts, imports=imports)
    notes = [*excluded_notes(listed), *listed.notes]
    try:
        built = _with_packages(trial, locker)
    except ImportFailedError as error:
        earlier = None if error.lacks_library else _with_earlier_packages(trial, locker, error)
        if earlier is None:
            raise CodeError(error.reason, "; ".join([str(error), *notes, *locker.notes])) from None
        built = earlier
    return replace(built, notes=(*notes, *built.notes))


def _with_earlier_packages(trial: "_Trial", locker: Locker, failure: ImportFailedError) -> Built | None:
    """Try the releases that an old commit was written for, if possible with the image's PyTorch."""
    date = old_commit_date(trial.files)
    if date is None:
        return None
    may_replace_pytorch = locker.is_for_scripts and "torch" in image_packages()
    for includes_pytorch in (False, True) if may_replace_pytorch else (False,):
        _log.info("locking again with the releases of %s, since %s", date.date(), failure.problem)
        try:
            built = _with_packages(trial, replace(locker, era=Era(date=date, includes_pytorch=includes_pytorch)))
        except CodeError as error:
            _log.info("%s", error)
            continue
        note = f"the packages are those of the commit's day, {date.date()}, since with the newest, {failure.problem}"
        return replace(built, notes=(note, *built.notes))
    return None


def _with_packages(trial: "_Trial", locker: Locker) -> Built:
    """Lock and try the requirements, and do that again if an import shows an undeclared limit."""
    imported = trial.imported_packages()
    limits: list[str] = []
    wheels = locker.wheels(imported)
    while True:
        try:
            return _try_wheels(trial, locker, wheels, [*imported, *limits], limits)
        except ImportFailedError as error:
            shown = [limit for limit, sign in _UNDECLARED_LIMITS.items() if sign.search(error.output)]
            oldest = locker.oldest_releases(_LOST_NAME.findall(error.problem))
            shown += oldest
            if set(shown) <= set(limits):
                raise
            limits = sorted({*limits, *shown})
            _log.info("locking again with %s, since %s", " and ".join(limits), error.problem)
            try:
                wheels = locker.wheels([*imported, *limits])
            except UvError as conflict:
                raise error if conflict.is_conflict or oldest else conflict from None


def _try_wheels(
    trial: "_Trial", locker: Locker, wheels: Sequence[Wheel], further: Sequence[str], limits: Sequence[str]
) -> Built:
    lock = "".join(sorted(f"{wheel.line}\n" for wheel in wheels))
    if len(lock) > MAX_LOCK:
        problem = f"the requirements add {len(wheels)} packages, which are too many for the job's status"
        raise CodeError(Reason.INVALID_REQUIREMENTS, f"{problem}; list fewer, or put some into an image")
    manifest = PackageManifest(
        requirements=tuple(sorted({*locker.requirements, *further})),
        origins=dict(sorted((wheel.path.name, wheel.origin) for wheel in wheels)),
        is_for_scripts=locker.is_for_scripts,
    )
    members: dict[str, Content] = {wheel.path.name: wheel.path for wheel in wheels}
    members[MANIFEST_FILE] = manifest.model_dump_json(by_alias=True).encode()
    digest, notes = trial.run(members)
    notes += [f"{limit} was added to the requirements, since an import fails without it" for limit in limits]
    if "torch" in image_packages() and (torch := packages_in(trial.packages).get("torch")):
        notes.append(f"PyTorch {torch.version} replaces the image's, and has to fit the cards and their drivers")
    if broken := broken_by(packages_in(trial.packages), image_packages()):
        names = shortened(sorted(broken), MAX_NAMED)
        notes.append(f"these libraries of the image do not fit the requirements, and cannot be imported: {names}")
    return Built(digest=digest, lock=lock, notes=(*locker.notes, *notes))


@dataclass(frozen=True, slots=True, kw_only=True)
class _Trial:
    """Writes the bundle, installs it as a pod would, and runs the imports."""

    files: Path
    target: Path
    scratch: Path
    scripts: Sequence[str]
    imports: Mapping[str, Sequence[Statement]]

    @property
    def packages(self) -> Path:
        return Path(installed_variables(str(self.scratch / "trial"))[PACKAGES_VARIABLE])

    def imported_packages(self) -> list[str]:
        """Return the image's packages that the code imports. The lock has to keep them working, listed or not."""
        modules = {statement.module for statements in self.imports.values() for statement in statements}
        provided = providers() if modules - {None, *sys.stdlib_module_names} else {}
        alone = (names for module, names in provided.items() if module in modules and len(names) == 1)
        return sorted({name for names in alone for name in names} - OWN_PACKAGES)

    def run(self, packages: Mapping[str, Content]) -> tuple[str, list[str]]:
        """Return the digest, and the notes on the imports."""
        paths = {path.relative_to(self.files).as_posix(): path for path in self.files.rglob("*") if path.is_file()}
        members: dict[str, Content] = {name: path for name, path in paths.items() if not is_package_file(name)}
        members |= {f"{PACKAGES_FOLDER}/{name}": content for name, content in packages.items()}
        try:
            with self.target.open("wb") as file:
                write_bundle(members, file)
        except OSError as error:
            raise CodeError(Reason.CANNOT_INSTALL_PACKAGES, f"cannot write the job's bundle: {error}") from None
        digest = bundle_digest(self.target)
        variables = install_bundle(self.target, digest, self.scratch / "trial")
        return digest, self._check_imports(Path(variables[FETCHED_VARIABLE]))

    def _check_imports(self, code: Path) -> list[str]:
        environment = users_environment()
        environment |= package_variables({**environment, PACKAGES_VARIABLE: str(self.packages)})
        notes = []
        for entry, statements in self.imports.items():
            certain = [statement for statement in statements if statement.is_certain]
            is_script = entry in self.scripts
            folders = [(code / entry).parent, code] if is_script else [code]
            own = self._own_statements() if is_script else []
            notes += check_imports([*certain, *own], folders, environment, self.scratch)
        return list(dict.fromkeys(notes))

    def _own_statements(self) -> list[Statement]:
        """Return what fedjob needs in a script's process, if the lock has replaced any of the image's packages."""
        replaced = packages_in(self.packages).keys() & image_packages().keys()
        codes = ["from fedjob_client.script import _program, _session"] if replaced else []
        if "torch" in packages_in(self.packages):
            codes.append("import torch; torch.zeros(1).numpy()")
        return [Statement(code=code, place=_OWN_PLACE, module="fedjob_client") for code in codes]
