"""Answer the kubelet's liveness and readiness probes of the operator.

A separate thread serves them, so that they work while the event loop is blocked. The operator is alive while its event
loop runs, its watches of the cluster work, and some operator holds the Lease, the object that elects the active one.
"""

import asyncio
import json
from collections.abc import Callable
from dataclasses import asdict, dataclass
from http import HTTPStatus
from typing import Final

from fedjob_protocol._http.threaded_server import Handler, ThreadedServer

LOOP_SECONDS: Final = 30.0
"""Time for which the event loop may be blocked before the operator is restarted."""
LEASE_SECONDS: Final = 30.0
"""Time for which the Lease may have no holder before the operator is restarted."""
WATCHES_SECONDS: Final = 60.0
"""Time for which the watches may keep failing before the operator is restarted."""
BEAT_SECONDS: Final = 1.0


@dataclass(frozen=True, slots=True, kw_only=True)
class ProbeResult:
    """Answer to a probe."""

    ok: bool
    message: str


Probe = Callable[[], ProbeResult]


@dataclass(eq=False, kw_only=True)
class Heart:
    """Liveness of the operator. An API server without an answer does not count: a restart would not help."""

    unsettled: Callable[[], float]
    """Returns how long the Lease has had no holder although the API server answers."""
    deaf: Callable[[], float]
    """Returns how long the watches have kept failing although the API server answers."""
    monotonic: Callable[[], float]

    def __post_init__(self) -> None:
        self._last_beat = self.monotonic()

    async def run(self) -> None:
        """Record that the event loop is running; until cancelled."""
        while True:
            self._last_beat = self.monotonic()
            await asyncio.sleep(BEAT_SECONDS)

    def verdict(self) -> ProbeResult:
        """Return the answer to a liveness probe; called from another thread."""
        problem = ""
        if (seconds := self.monotonic() - self._last_beat) > LOOP_SECONDS:
            problem = f"the event loop has been blocked for {seconds:.0f} s"
        elif (seconds := self.unsettled()) > LEASE_SECONDS:
            problem = f"no holder of the Lease for {seconds:.0f} s, though the API server answers"
        elif (seconds := self.deaf()) > WATCHES_SECONDS:
            problem = f"the watches have failed for {seconds:.0f} s, though the API server answers"
        return ProbeResult(ok=not problem, message=problem or "alive")


class HealthServer(ThreadedServer):
    """Serves ``/healthz`` and ``/readyz``: 200 or 500, with one line of JSON. Port 0 picks a free one."""

    port_option = "--health-port"

    def __init__(self, host: str, port: int, *, alive: Probe, ready: Probe) -> None:
        super().__init__((host, port), _Handler)
        self.probes = {"/healthz": alive, "/readyz": ready}
        self.start()


class _Handler(Handler):
    server: HealthServer

    def do_GET(self) -> None:  # noqa: N802 - called by the base class
        status = HTTPStatus.NOT_FOUND
        document = {"paths": list(self.server.probes)}
        path, _, _ = self.path.partition("?")
        if probe := self.server.probes.get(path):
            document = asdict(probe())
            status = HTTPStatus.OK if document["ok"] else HTTPStatus.INTERNAL_SERVER_ERROR
        self.send(status, json.dumps(document).encode() + b"\n", {"Content-Type": "application/json"})
