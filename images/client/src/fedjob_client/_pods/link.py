"""Connect a member and its training pod by a `Link` over mutual TLS.

The member dials, so the pod needs no egress and the agent no port. Each pod has its own throwaway keys.
"""

import socket
import ssl
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, Self

from fedjob_client._remote.identity import Identity, new_identity
from fedjob_client._remote.tls import TlsLink, accepting_context, dialing_context
from fedjob_protocol._runtime.link import Link, LinkError, as_link_error

PROGRAM: Final = "fedjob_client._pods.program"
"""The module that a training pod runs with ``python -m``."""
TRAINER_PORT: Final = 8470
OWN_VARIABLE: Final = "FEDJOB_LINK_KEY"
"""Environment variable of a pod with its key and certificate."""
PEER_VARIABLE: Final = "FEDJOB_LINK_PEER"
"""Environment variable of a pod with the certificate of its member."""
HOST_VARIABLE: Final = "FEDJOB_LINK_HOST"
"""Environment variable with the pod's address, at which it listens."""
HANDSHAKE_SECONDS: Final = 5.0


@dataclass(frozen=True, slots=True)
class LinkKeys:
    """The keys of both ends. Each trusts only the other's certificate."""

    member: Identity
    pod: Identity

    @classmethod
    def new(cls) -> Self:
        """Return keys for one pod."""
        return cls(new_identity("member"), new_identity("pod"))

    def pod_variables(self) -> dict[str, str]:
        """Return the secret variables of the pod, which lack the member's key."""
        return {OWN_VARIABLE: self.pod.pem, PEER_VARIABLE: self.member.certificate}


class _DialedLink(TlsLink):
    def __init__(self, connection: ssl.SSLSocket, host: str, port: int, keys: LinkKeys) -> None:
        super().__init__(connection)
        self.dial_again = partial(dial, host, port, keys)


def dial(host: str, port: int, keys: LinkKeys) -> Link:
    """Connect to a pod; raise `LinkError` if it does not listen yet, or has other keys."""
    context = dialing_context(keys.member.pem, keys.pod.certificate)
    with as_link_error(), socket.create_connection((host, port), HANDSHAKE_SECONDS) as plain:
        return _DialedLink(context.wrap_socket(plain), host, port, keys)


def redial(link: Link) -> Link:
    """Connect anew to the pod of a link from `dial`, and raise as that does."""
    assert isinstance(link, _DialedLink)
    return link.dial_again()


def accept(environment: Mapping[str, str], port: int, seconds: float) -> Link:
    """In a pod: wait for its member, ignoring other callers; raise `LinkError` if it does not come in time."""
    context = accepting_context(environment[OWN_VARIABLE], environment[PEER_VARIABLE])
    host = environment[HOST_VARIABLE]
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    gives_up_at = time.monotonic() + seconds
    with as_link_error(), socket.create_server((host, port), family=family) as server:
        while (left := gives_up_at - time.monotonic()) > 0:
            server.settimeout(left)
            with suppress(OSError):
                plain, _ = server.accept()
                with plain:
                    plain.settimeout(HANDSHAKE_SECONDS)
                    return TlsLink(context.wrap_socket(plain, server_side=True))
    raise LinkError(f"the site's agent has not connected within {seconds:g} s")
