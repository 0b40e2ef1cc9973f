"""Find the libraries that a job's code imports, tell whether its requirements provide them, and advise on the rest."""

import re
from collections.abc import Collection, Iterable
from contextlib import suppress
from importlib import metadata
from typing import Final

from packaging.utils import canonicalize_name

from fedjob._cluster.code.images import lacking, packages_of
from fedjob._errors import UsageError
from fedjob._local.code import Code
from fedjob._observer import option
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import has_external
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.imports import Imported, follow_imports
from fedjob_protocol._user_code.requirements import OWN_PACKAGES, Required, read_requirements
from fedjob_protocol._user_code.settings import dockerfile

USUAL_FILE: Final = "requirements.txt"


def has_module(code: Code, name: str) -> bool:
    """Return whether importing a name runs a file of the user's, or gives a folder with such files."""
    place = code.folder
    parts = name.split(".")
    for part in parts:
        place /= part
        if (place / "__init__.py").is_file() or place.with_name(f"{part}.py").is_file():
            return True
    return f"{parts[0]}.py" in code.modules or any(place.glob("*.py"))


def imported_by(code: Code, modules: Iterable[str], scripts: Collection[str]) -> Imported:
    """Follow the imports of some modules and scripts; raise `UsageError` for invalid Python, or `OSError`."""

    def read(name: str) -> bytes | None:
        if name in code.modules:
            return code.modules[name].encode()
        return (code.folder / name).read_bytes() if (code.folder / name).is_file() else None

    imported = follow_imports(read, modules, scripts)
    for name, error in imported.errors.items():
        raise UsageError(f"{code.folder / name} is not valid Python: {error}")
    homes = [code, *(Code((code.folder / script).parent) for script in scripts)]
    for name in list(imported.libraries):
        if any(has_module(home, name.removesuffix(".*")) for home in homes):  # a package without __init__.py
            del imported.libraries[name]
    return imported


def unlisted(libraries: Collection[str], requirements: Iterable[Required]) -> list[str]:
    """Return the top-level modules that no requirement is known to provide.

    Only an installation would show that for certain. So this counts what the requirements need on this machine, and
    also a name such as ``hydra-core`` for ``hydra``.
    """
    listed = _with_dependencies(required.name for required in requirements)
    names = listed | {word for package in listed for word in package.split("-")}
    doubtful = [library for library in libraries if canonicalize_name(library) not in names]
    packages = packages_of(doubtful) if listed else {}
    return [library for library in doubtful if canonicalize_name(packages.get(library, "")) not in listed]


def _with_dependencies(names: Iterable[str]) -> set[str]:
    found: set[str] = set()
    pending = list(names)
    while pending:
        name = canonicalize_name(pending.pop())
        if name in found or name in OWN_PACKAGES:
            continue
        found.add(name)
        with suppress(metadata.PackageNotFoundError):
            lines = [line for line in metadata.requires(name) or () if "extra" not in line.partition(";")[2]]
            pending += [re.split(r"[^\w.-]", line)[0] for line in lines]
    return found


def library_advice(job: FederatedJob, code: Code, libraries: Collection[str]) -> str:
    """Return the ways to add the libraries that the stock image lacks: requirements first, and then an image."""
    if has_external(job):  # such a job takes no requirements
        return image_recipe(code, libraries)
    listed = _usual_requirements(code)
    missing = packages_of(unlisted(lacking(libraries, has_torch="torch" in libraries), listed or ())).values()
    setting = f"`code: {{requirements: {USUAL_FILE}}}` in the spec, so that the pods install that file's packages."
    first = f"List {', '.join(sorted(set(missing)))} in {USUAL_FILE}, and write" if missing else "Write"
    return f"{first} {setting}\nOr: {image_recipe(code, libraries)}"


def image_recipe(code: Code, libraries: Collection[str], copies: Collection[str] = ()) -> str:
    """Return advice with a Dockerfile that installs the missing libraries, and has the files in ``copies``."""
    has_torch = "torch" in libraries
    listed = _usual_requirements(code)
    packages = packages_of(unlisted(lacking(libraries, has_torch=has_torch), listed or ())).values()
    file = None if listed is None else USUAL_FILE
    lines = dockerfile(set(packages), copies, has_torch=has_torch, requirements=file)
    where = "as `image` of the client groups" if copies else f"with {option('--image', 'NAME')}"
    return "\n    ".join([f"Build an image from this Dockerfile, push it, and name it {where}:", *lines])


def _usual_requirements(code: Code) -> tuple[Required, ...] | None:
    """Return the known content of the code's `USUAL_FILE`; ``None`` if there is none that pip should install."""
    try:
        content = (code.folder / USUAL_FILE).read_bytes().replace(b"\0", b"")  # also for UTF-16
        if re.search(rb"(?im)^[^a-z#\n]*fedjob", content):  # pip would ask an index, where a stranger could claim it
            return None
        return read_requirements(code.folder, USUAL_FILE)
    except OSError:
        return None
    except CodeError:  # pip accepts more than a job does
        return ()
