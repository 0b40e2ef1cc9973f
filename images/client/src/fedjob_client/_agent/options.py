"""The option by which a command finds the site's folder. Every start of the client imports this module."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from cyclopts import Parameter
from cyclopts.types import Directory

from fedjob_client.errors import SettingsError
from fedjob_client.settings import state_folder
from fedjob_protocol.routes import MEMBER_PORT

if TYPE_CHECKING:
    from fedjob_client._agent.folder import AgentFolder


@Parameter(name="*")
@dataclass(frozen=True)
class FolderOptions:
    """Options that find the folder of a site."""

    state_dir: Directory | None = None
    """The site's state directory. [default: ~/.local/state/fedjob/client-5000]"""

    def find(self) -> "AgentFolder":
        """Return the folder, whether or not its site has joined."""
        from fedjob_client._agent.folder import AgentFolder  # noqa: PLC0415 - not needed to start

        path: Path | None = self.state_dir or state_folder(os.environ, MEMBER_PORT)
        if path is None:
            raise SettingsError("there is no default state directory here; name one with --state-dir")
        return AgentFolder(path, is_default=self.state_dir is None)

    def open(self) -> "AgentFolder":
        """Return the folder; raise `SettingsError` unless its site has joined a federation."""
        folder = self.find()
        folder.enrolment()
        return folder
