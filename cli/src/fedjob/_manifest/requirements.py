"""Compare ``spec.code.requirements`` with the Python of this machine, into which nothing is installed."""

import shlex
import sys
from collections.abc import Iterable
from importlib.util import find_spec
from typing import Final

from fedjob._errors import ManifestError
from fedjob._local.code import Code
from fedjob._observer import warn
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.requirements import Required, read_listed, unmet

FIELD: Final = "spec.code.requirements"
_SHOWN: Final = 12


def requirements_of(job: FederatedJob, code: Code) -> tuple[Required, ...]:
    """Return the requirements of a job; raise `ManifestError` if a cluster would refuse their file."""
    name = job.spec.code.requirements if job.spec.code else None
    try:
        return tuple(read_listed(code.folder, name).required) if name else ()
    except CodeError as error:
        raise ManifestError([Problem(FIELD, str(error))]) from None


def missing_requirements(job: FederatedJob, code: Code) -> list[Problem]:
    """Return a problem if this Python lacks some requirements, and warn of those that it has in another version."""
    found = unmet(requirements_of(job, code))
    if others := [f"{required} (here {version})" for required, version in found.items() if version]:
        effect = "so a cluster may give another result"
        warn(f"warning: {FIELD}: this Python has other versions, {effect}: {shortened(others, _SHOWN, ', ')}")
    missing = [required for required, version in found.items() if version is None]
    if not missing:
        return []
    names = shortened([*dict.fromkeys(required.name for required in missing)], _SHOWN, ", ")
    return [Problem(FIELD, f"this Python lacks {names}, and a local run installs nothing; run: {_command(missing)}")]


def check_requirements(job: FederatedJob, code: Code) -> None:
    """Raise `ManifestError` if this Python lacks some requirements of a job."""
    if problems := missing_requirements(job, code):
        raise ManifestError(problems)


def _command(requirements: Iterable[Required]) -> str:
    """Return the command that installs into this Python. It names no file, which may be in a temporary checkout."""
    has_pip = find_spec("pip") is not None  # an environment of uv lacks it
    python = sys.executable
    installer = [python, "-m", "pip", "install"] if has_pip else ["uv", "pip", "install", "--python", python]
    return shlex.join([*installer, *dict.fromkeys(map(str, requirements))])
