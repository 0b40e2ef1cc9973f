"""Port allocation for programs that need a port number in advance.

They are below the system's ephemeral ports, which another connection could take before the program binds them. No port
is handed out twice while others are left, and parallel test processes get different ones. The three ports after each
are reserved for the same program.
"""

import os
import random
import socket
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from threading import Lock
from typing import Final

RANGE: Final = Path("/proc/sys/net/ipv4/ip_local_port_range")
EPHEMERAL: Final = min(32_000, int(RANGE.read_text().split()[0]) if RANGE.exists() else 32_000)
"""The first port that the system may hand out. macOS and Windows begin later."""
WORKERS: Final = 16


def free_ports(number: int) -> list[int]:
    """Ports of 127.0.0.1 on which no program listens, all different."""
    with _handing_out:
        return list(islice(_free, number))


def free_port() -> int:
    """Return an unused port on 127.0.0.1."""
    return free_ports(1)[0]


def _all_free() -> Iterator[int]:
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")) % WORKERS
    ports = list(range(EPHEMERAL - 11_000 + 4 * worker, EPHEMERAL, 4 * WORKERS))
    random.SystemRandom().shuffle(ports)
    while True:
        for port in ports:
            with socket.socket() as one:
                try:
                    one.bind(("127.0.0.1", port))
                except OSError:
                    continue
            yield port


_free: Final = _all_free()
_handing_out: Final = Lock()
