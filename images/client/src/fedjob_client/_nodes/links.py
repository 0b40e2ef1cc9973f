"""Connect the nodes of a client: a node's place among them, and the links that their common key opens."""

import re
import socket
import ssl
from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any, Final

from fedjob_client._nodes import messages
from fedjob_client._remote.tls import TlsLink, accepting_context, dialing_context
from fedjob_client.errors import SettingsError
from fedjob_protocol._runtime.environment import NODE_KEY_VARIABLE, NODE_RANK_VARIABLE
from fedjob_protocol._runtime.link import LinkError, as_link_error

HANDSHAKE_SECONDS: Final = 20.0
"""Long enough for a node on which all ranks start at once."""
SILENCE_SECONDS: Final = 40
"""A peer that confirms nothing for so long is lost. The keep-alive alone would not notice that while data are sent."""
_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)


def node_rank(environment: Mapping[str, str]) -> int | None:
    """Return the number of this pod among those of its client; ``None`` if it has none. Raise `SettingsError`."""
    text = environment.get(NODE_RANK_VARIABLE)
    if not text:
        return None
    if not text.isdecimal():
        raise SettingsError(f"{NODE_RANK_VARIABLE} is {text!r}; set it to the number of this node, from 0")
    return int(text)


class NodeKey:
    """The key of a client's nodes. Raises `SettingsError` unless the text has a key and its certificate."""

    def __init__(self, pem: str) -> None:
        self.variables = {NODE_KEY_VARIABLE: pem}
        problem = f"{NODE_KEY_VARIABLE} needs a key and its certificate in PEM, the same on all nodes of a client"
        certificate = _CERTIFICATE.search(pem)
        if certificate is None:
            raise SettingsError(f"{problem}; it has no certificate")
        try:
            self._dialing = dialing_context(pem, certificate[0])
            self._accepting = accepting_context(pem, certificate[0])
        except ssl.SSLError as error:
            raise SettingsError(f"{problem}; it cannot be used: {error}") from None

    def dial(self, host: str, port: int, hello: object) -> TlsLink:
        """Connect to the first node, and send a first message; raise `LinkError`."""
        with as_link_error(), socket.create_connection((host, port), HANDSHAKE_SECONDS) as plain, ExitStack() as stack:
            link = _link(stack.enter_context(self._dialing.wrap_socket(plain)))
            messages.send(link, hello)
            stack.pop_all()
        return link

    def accept(self, server: socket.socket) -> tuple[TlsLink, Any]:
        """Return the next caller's link and its first message; raise `LinkError`, as for one without the key."""
        with as_link_error(), server.accept()[0] as plain, ExitStack() as stack:
            plain.settimeout(HANDSHAKE_SECONDS)
            link = _link(stack.enter_context(self._accepting.wrap_socket(plain, server_side=True)))
            if not link.wait(HANDSHAKE_SECONDS):
                raise LinkError("the caller sends nothing")
            hello = messages.receive(link)
            stack.pop_all()
        return link, hello


def _link(connection: ssl.SSLSocket) -> TlsLink:
    link = TlsLink(connection)
    link.set_options(TCP_USER_TIMEOUT=1000 * SILENCE_SECONDS)
    return link
