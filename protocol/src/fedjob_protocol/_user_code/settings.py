"""The settings of a pod that gets a user's code with its job.

Code that needs system libraries or large files has to be in an image instead, for which `dockerfile` gives the recipe.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._runtime.environment import PACKAGES_VARIABLE
from fedjob_protocol.config import ClientConfig

ARCHIVE_KEY: Final = "code.tar.gz"
"""Key in the ConfigMap."""
FETCHED_VARIABLE: Final = "FEDJOB_CODE_FETCHED"
"""Environment variable with the folder into which an earlier container of the pod has written the code."""
FLOWER_PACKAGE: Final = "fedjob_client.flower"


class ConfigWithCode(ClientConfig):
    """Configuration of a pod that gets code."""

    needs_code: bool = False
    """True if a trainer must come from the job's code, and never from the image."""


def installed_variables(folder: str) -> dict[str, str]:
    """Return the environment variables with which a program uses the bundle that is installed in a folder."""
    return {FETCHED_VARIABLE: f"{folder}/code", PACKAGES_VARIABLE: f"{folder}/packages"}


def has_code(environment: Mapping[str, str]) -> bool:
    """Return whether the pod with this environment gets code."""
    return FETCHED_VARIABLE in environment


def entry_modules(trainer: str, apps: Iterable[object]) -> list[str]:
    """Return the user's modules that a trainer starts from, given references of the form ``module:name``.

    The trainer of a Flower app is our adapter, so the user's modules are those of ``apps``, the app's parts. A script
    is no module, and gives none.
    """
    if is_script(trainer):
        return []
    is_flower_app = trainer.startswith(f"{FLOWER_PACKAGE}:")
    references = apps if is_flower_app else [trainer]
    return [reference.partition(":")[0] for reference in references if isinstance(reference, str)]


def dockerfile(packages: Iterable[str] = (), copies: Iterable[str] = (), *, has_torch: bool = False) -> list[str]:
    """Return the lines of a Dockerfile that adds packages and files to a client image."""
    lines = [f"FROM fedjob.invalid/{'client-torch' if has_torch else 'client'}:{__version__}"]
    if names := " ".join(sorted(packages)):
        lines += ["USER root", f"RUN pip install --no-cache-dir {names}", "USER 10001:10001"]
    return [*lines, *(f"COPY {name} /opt/trainer/{name}" for name in sorted(copies))]
