"""Store the address of the steward's page, so that a bookmark outlives a restart. Only the agent's user can read it."""

from typing import Final

from pydantic import Field

from fedjob_agent._state.folder import AgentFolder, read_record, write_record
from fedjob_client.errors import SettingsError
from fedjob_protocol._http.loopback import HOST
from fedjob_protocol.wire import Answer

ADDRESS_FILE: Final = "page.json"


class PageAddress(Answer):
    """The page's port, and the token that each request needs."""

    port: int = Field(ge=1, le=65535)
    token: str = Field(pattern=r"^[A-Za-z0-9_-]{22,}$", repr=False)

    @property
    def url(self) -> str:
        """The address for a browser."""
        return f"http://{HOST}:{self.port}/{self.token}/"


def read_address(folder: AgentFolder) -> PageAddress | None:
    """Return the last address; ``None`` also if it is damaged, since a new one replaces it."""
    try:
        return read_record(folder.path / ADDRESS_FILE, PageAddress)
    except SettingsError:
        return None


def write_address(folder: AgentFolder, address: PageAddress) -> None:
    """Store the address; raise `SettingsError`."""
    write_record(folder.path / ADDRESS_FILE, address)
