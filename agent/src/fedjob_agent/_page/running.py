"""Run the steward's page and the notifications for as long as the agent runs. Their failure does not stop the agent."""

import logging
import os
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

from pydantic import Field

from fedjob_agent._dialog.terminal import say
from fedjob_agent._page.notifications import notify_until
from fedjob_agent._page.server import StewardServer
from fedjob_agent._state.folder import AgentFolder, read_dispensable, write_record
from fedjob_client.errors import SettingsError
from fedjob_protocol._http.loopback import HOST
from fedjob_protocol.wire import Answer

ADDRESS_FILE: Final = "page.json"
"""Only the agent's user can read it."""

_log = logging.getLogger("fedjob_client.agent")


class PageAddress(Answer):
    """The page's port, and the token that each request needs. They are stored, so a bookmark outlives a restart."""

    port: int = Field(ge=1, le=65535)
    token: str = Field(pattern=r"^[A-Za-z0-9_-]{22,}$", repr=False)

    @property
    def url(self) -> str:
        """The address for a browser."""
        return f"http://{HOST}:{self.port}/{self.token}/"


@contextmanager
def serving_steward(folder: AgentFolder) -> Iterator[None]:
    """Serve the page and send notifications during the block."""
    with ExitStack() as stack:
        stopping = threading.Event()
        stack.callback(stopping.set)
        threading.Thread(target=notify_until, args=(folder, stopping), name="notifications", daemon=True).start()
        try:
            server = _open_server(folder)
            server.start()
            stack.callback(server.close)
            write_record(folder.path / ADDRESS_FILE, PageAddress(port=server.server_port, token=server.token))
        except (OSError, SettingsError) as error:
            _log.warning("cannot serve the steward's page: %s", error)
        else:
            if os.isatty(1):
                say(f"The steward's page: {server.url}")
            else:  # other people read logs
                _log.info("serving the steward's page; `%s` prints its address", folder.command("page"))
        yield


def page_url(folder: AgentFolder) -> str:
    """Return the address of the running agent's page; raise `SettingsError` if there is none."""
    if address := read_dispensable(folder.path / ADDRESS_FILE, PageAddress):
        with suppress(OSError), socket.create_connection((HOST, address.port), timeout=5):
            return address.url
    raise SettingsError(f"no agent serves this site's page; start it with `{folder.command('join')}`")


def _open_server(folder: AgentFolder) -> StewardServer:
    if last := read_dispensable(folder.path / ADDRESS_FILE, PageAddress):
        with suppress(OSError):
            return StewardServer(folder, last.port, last.token)
        # A browser may have sent the token to the program on that port, so the token changes too.
        _log.warning("the steward's page has a new address, since another program has port %d", last.port)
    return StewardServer(folder)
