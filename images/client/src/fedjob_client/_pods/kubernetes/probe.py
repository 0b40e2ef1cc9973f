"""The probe of a training pod, from the agent's image. The job's image starts only after it.

It tries the connections that the member asks for, and exits with 0 only when the member says so. `isolation` has the
member's part.
"""

import errno
import os
import socket
import sys
import time
from collections.abc import Mapping
from contextlib import closing, suppress
from typing import Final

from fedjob_client._pods.link import Link, LinkError, accept
from fedjob_protocol.wire import Message

PROBE_PORT: Final = 8471
PROBE_SECONDS: Final = 120.0
"""The time after which a probe gives up, and so frees the pod's GPUs."""
_BLOCKED: Final = (errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EPERM, errno.EACCES)
"""The errors by which a network rejects a connection. Others, such as a lack of memory, prove nothing."""


class ProbeOrder(Message):
    """An address to try for some seconds. Without one, the pod may start."""

    address: tuple[str, int] | None = None
    seconds: float = 0


class ProbeResult(Message):
    """The answer to a `ProbeOrder` with an address."""

    is_blocked: bool


def is_released(environment: Mapping[str, str]) -> bool:
    """Serve the member, who may call several times; return whether it lets the pod start."""
    gives_up_at = time.monotonic() + PROBE_SECONDS
    while (left := gives_up_at - time.monotonic()) > 0:
        with suppress(LinkError), closing(accept(environment, PROBE_PORT, left)) as link:
            _obey(link)
            return True
    return False


def _obey(link: Link) -> None:
    while (order := ProbeOrder.model_validate_json(link.receive())).address:
        link.send(ProbeResult(is_blocked=_is_blocked(order.address, order.seconds)))


def _is_blocked(address: tuple[str, int], seconds: float) -> bool:
    try:
        socket.create_connection(address, seconds).close()
    except OSError as error:
        return isinstance(error, TimeoutError) or error.errno in _BLOCKED
    return False


if __name__ == "__main__":
    sys.exit(0 if is_released(os.environ) else f"the site's agent has not released this pod in {PROBE_SECONDS:g} s")
