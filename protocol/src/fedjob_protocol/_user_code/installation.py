"""Install a bundle in a pod, without a network, and without running any of its code."""

import platform
import shutil
import sys
import warnings
import zipfile
import zlib
from collections.abc import Iterable
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import installer
from installer.destinations import SchemeDictionaryDestination
from installer.exceptions import InstallerError
from installer.records import InvalidRecordEntry
from installer.sources import WheelFile
from packaging.tags import sys_tags
from packaging.utils import parse_wheel_filename

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._runtime.environment import PACKAGES_VARIABLE
from fedjob_protocol._user_code.bundle import extract_bundle
from fedjob_protocol._user_code.errors import CodeError, quoted
from fedjob_protocol._user_code.packages import startup
from fedjob_protocol._user_code.packages.activation import NOT_FOR_PROGRAMS_FILE, STARTUP_FILE
from fedjob_protocol._user_code.packages.dependencies import (
    broken_by,
    image_packages,
    packages_in,
    providers,
    unmet_needs,
)
from fedjob_protocol._user_code.packages.manifest import MANIFEST_FILE, PackageManifest
from fedjob_protocol._user_code.settings import FETCHED_VARIABLE, installed_variables

_MAX_NAMED: Final = 8
_DAMAGED: Final = (
    InstallerError,
    InvalidRecordEntry,
    zipfile.BadZipFile,
    zlib.error,
    ValueError,
    KeyError,
    AssertionError,
)


def install_bundle(bundle: Path, digest: str, folder: Path) -> dict[str, str]:
    """Write a bundle's code and packages below a folder, in place of earlier ones, and return `installed_variables`.

    Raises:
        CodeError: The bundle is damaged or has another digest, or its packages do not fit this image or machine.
    """
    variables = installed_variables(str(folder))
    code = Path(variables[FETCHED_VARIABLE])
    packages = Path(variables[PACKAGES_VARIABLE])
    wheels = folder / "wheels"
    try:
        for part in (code, packages, wheels):
            shutil.rmtree(part, ignore_errors=True)
            part.mkdir(parents=True)
        extract_bundle(bundle, digest, code=code, packages=wheels)
        _install_packages(wheels, packages)
    except _DAMAGED as error:
        raise CodeError(Reason.INVALID_CODE, f"cannot unpack the job's bundle: {quoted(str(error))}") from None
    except OSError as error:
        raise CodeError(Reason.CANNOT_INSTALL_PACKAGES, f"cannot install the job's bundle: {error}") from None
    finally:
        shutil.rmtree(wheels, ignore_errors=True)
    return variables


def unfit_wheels(names: Iterable[str]) -> list[str]:
    """Return those names of wheels that are for another Python or machine; raise `ValueError` for an invalid name."""
    own_tags = set(sys_tags())
    return [name for name in names if own_tags.isdisjoint(parse_wheel_filename(name)[3])]


def _install_packages(wheels: Path, target: Path) -> None:
    manifest = PackageManifest(requirements=(), origins={}, is_for_scripts=True)
    if (wheels / MANIFEST_FILE).exists():
        manifest = PackageManifest.model_validate_json((wheels / MANIFEST_FILE).read_bytes())
    names = sorted(path.name for path in wheels.iterdir() if path.name != MANIFEST_FILE)
    if unfit := unfit_wheels(names):
        own = f"Python {platform.python_version()} on {platform.machine()}"
        problem = f"this pod has {own}, which cannot use the job's {shortened(unfit, _MAX_NAMED)}"
        raise _unfit(f"{problem}; run all pods of the job with one version of Python, on one kind of processor")
    for name in names:
        _install_wheel(wheels / name, target)
        (wheels / name).unlink()
    hidden = _fit_to_image(manifest, target) if names or manifest.requirements else []
    startup_file = target / STARTUP_FILE
    shutil.rmtree(startup_file.parent, ignore_errors=True)
    startup_file.parent.mkdir()
    startup_file.with_name(startup.HIDDEN_FILE).write_text("\n".join(hidden), encoding="utf-8")
    if manifest.is_for_scripts:
        (target / NOT_FOR_PROGRAMS_FILE).touch()
    shutil.copy(startup.__file__, startup_file)


def _install_wheel(wheel: Path, target: Path) -> None:
    folders = {"purelib": "", "platlib": "", "data": "", "scripts": "bin", "headers": "include"}
    destination = SchemeDictionaryDestination(
        {scheme: str(target / folder) for scheme, folder in folders.items()},
        interpreter=sys.executable,
        script_kind="posix",
        overwrite_existing=True,  # as pip does; the wheels of OpenCV, for example, share their files
    )
    with WheelFile.open(wheel) as source, warnings.catch_warnings(action="ignore"):  # about bytecode that it skips
        installer.install(source, destination, {"INSTALLER": b"fedjob\n"})


def _fit_to_image(manifest: PackageManifest, target: Path) -> list[str]:
    """Check that the image has all that the lock assumes, and return the modules to hide."""
    added = packages_in(target)
    image = image_packages()
    # An aggregator imports only the algorithm, so it may lack the libraries of the trainers, such as PyTorch.
    is_client = find_spec("fedjob_client") is not None
    if is_client and (unmet := unmet_needs(manifest.requirements, {**image, **added})):
        problem = f"the job's lock does not fit this pod's image, which needs {shortened(unmet, _MAX_NAMED)}"
        raise _unfit(f"{problem}; give all groups images with the same libraries")
    broken = broken_by(added, image)
    return sorted(module for module, names in providers().items() if names <= broken) if broken else []


def _unfit(message: str) -> CodeError:
    return CodeError(Reason.CANNOT_INSTALL_PACKAGES, message)
