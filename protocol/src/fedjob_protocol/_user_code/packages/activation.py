"""Restart a pod's program so that it imports the job's packages. Call this before any library is imported."""

import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from fedjob_protocol._runtime.environment import PACKAGES_VARIABLE

STARTUP_FILE: Final = Path(".startup", "sitecustomize.py")
"""The copy of `startup`, below the folder of the packages."""
NOT_FOR_PROGRAMS_FILE: Final = STARTUP_FILE.with_name("not-for-programs")
"""Exists if only scripts get the packages, which may then have a NumPy that fedjob's programs cannot use."""


def use_packages(environment: Mapping[str, str]) -> None:
    """Replace this process by one with the job's packages, unless it has them or none are meant for it."""
    variables = package_variables(environment)
    if variables and not Path(environment[PACKAGES_VARIABLE], NOT_FOR_PROGRAMS_FILE).exists():
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], {**environment, **variables})  # noqa: S606


def package_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that a process still needs for the job's packages and their commands."""
    folder = environment.get(PACKAGES_VARIABLE)
    if not folder:
        return {}
    startup = Path(folder, STARTUP_FILE)
    if not startup.is_file():  # the job would silently run with the image's versions
        raise SystemExit(f"the job's packages are not in {folder}; keep fedjob's init containers and their volumes")
    if str(startup.parent) in environment.get("PYTHONPATH", "").split(os.pathsep):
        return {}
    first = {"PYTHONPATH": str(startup.parent), "PATH": str(Path(folder, "bin"))}
    paths = {name: os.pathsep.join(filter(None, (entry, environment.get(name)))) for name, entry in first.items()}
    # The first import writes a module's bytecode. Compiling all modules would take several times the installation.
    return {**paths, "PYTHONDONTWRITEBYTECODE": ""}
