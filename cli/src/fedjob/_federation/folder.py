"""Find the folder ``federations/NAME`` of a federation on the coordinator's machine.

The hub keeps its state there, with the address and token by which commands reach it. The subfolder ``serve/`` belongs
to ``fedjob federation serve``, which runs the hub and the submitted jobs. Commands search for the folder upwards from a
manifest and from the current folder, as git does for ``.git``.
"""

import os
from pathlib import Path
from typing import Final

from pydantic import TypeAdapter, ValidationError

from fedjob._errors import FedjobError, UsageError, file_errors
from fedjob._local.folder import is_locked
from fedjob._observer import option
from fedjob_protocol._federation.admin_api import ACCESS_FILE, HubAccess
from fedjob_protocol._federation.names import Label
from fedjob_protocol._runtime.system import retry_while_busy

PARENT: Final = "federations"
PARENT_VARIABLE: Final = "FEDJOB_FEDERATIONS"
NO_HUB: Final = "HubUnavailable"
"""Reason of the error that the hub is not running. Callers may wait, and try again."""
LOOK_SECONDS: Final = 0.1
_LABEL: Final = TypeAdapter[str](Label)


def check_name(name: str, kind: str) -> None:
    """Raise `UsageError` unless a text can name a site, a researcher, a project or a federation."""
    try:
        _LABEL.validate_python(name)
    except ValidationError:
        rule = "use up to 40 lower-case letters, digits and inner hyphens, and begin with a letter"
        raise UsageError(f"{name!r} cannot be the name of a {kind}; {rule}") from None


class FederationFolder:
    """The folder ``federations/NAME``."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.name = path.name
        self.lock_file = path / "serve" / "lock"
        self.options_file = path / "serve" / "options.json"
        self.log_file = path / "serve" / "hub.log"
        self.queue = path / "serve" / "submitted"

    def ticket_file(self, uid: str) -> Path:
        """Return the file by which `serve` knows a submitted job."""
        return self.queue / f"{uid}.json"

    def is_served(self) -> bool:
        """Return whether `fedjob federation serve` runs."""
        return is_locked(self.lock_file, LOOK_SECONDS)

    def access(self) -> HubAccess:
        """Return address and token of the hub's latest start; raise `FedjobError` if there was none."""
        file = self.path / ACCESS_FILE
        with file_errors(self.path):
            content = retry_while_busy(file.read_bytes) if file.exists() else b""
        try:
            return HubAccess.model_validate_json(content)
        except ValidationError:
            raise self.no_hub() from None

    def no_hub(self) -> FedjobError:
        """Return the error for a hub that does not answer."""
        if self.is_served():
            return FedjobError(f"the hub of {self.name} does not answer; see {self.log_file}", reason=NO_HUB)
        remedy = f"start it with: fedjob federation serve {self.name}"
        return FedjobError(f"the hub in {self.path} is not running; {remedy}", reason=NO_HUB)


def candidates(name: str, near: Path | None = None) -> list[Path]:
    """Return the places of a federation's folder, nearest first; ``near`` is the folder of a manifest."""
    check_name(name, "federation")
    if parent := os.environ.get(PARENT_VARIABLE):
        return [Path(parent).resolve() / name]
    starts = [start.resolve() for start in (near, Path.cwd()) if start]
    return [above / PARENT / name for start in starts for above in (start, *start.parents)]


def find_folder(name: str, near: Path | None = None) -> FederationFolder:
    """Return the nearest folder of a federation; raise `UsageError` if there is none."""
    places = candidates(name, near)
    for path in places:
        if _is_trusted_folder(path):
            return FederationFolder(path)
    parents = [path.parent for path in places if _is_trusted_folder(path.parent)]
    others = sorted({other.name for parent in parents for other in parent.glob("*/")})
    where = str(places[0].parent)
    if len(places) > 1:
        where += " or above"
    known = f" (there is {', '.join(others)})" if others else ""
    remedy = (
        f"create it with `fedjob federation serve {name} --url URL`, name its parent folder in {PARENT_VARIABLE}, "
        f"or choose a cluster with {option('--namespace')}; a researcher runs `fedjob federation login INVITATION`"
    )
    raise UsageError(f"there is no federation {name} in {where}{known}; {remedy}", reason=NO_HUB)


def _is_trusted_folder(path: Path) -> bool:
    """Return whether a folder belongs to the user, or the user has named it in the environment.

    The search goes upwards. It could otherwise find a stranger's hub, say in /tmp, and send the user's code to it.
    """
    try:
        if not path.is_dir():
            return False
        if os.environ.get(PARENT_VARIABLE) or not hasattr(os, "getuid"):
            return True
        return path.stat().st_uid == os.getuid()
    except OSError:
        return False
