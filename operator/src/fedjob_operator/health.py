"""Liveness and readiness probes, answered by a separate thread, so that they work while the event loop is blocked."""

import asyncio
import json
import threading
from collections.abc import Callable
from dataclasses import asdict, dataclass
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Final

from typing_extensions import override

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
        self._beat = self.monotonic()

    async def run(self) -> None:
        """Record that the event loop is running; until cancelled."""
        while True:
            self._beat = self.monotonic()
            await asyncio.sleep(BEAT_SECONDS)

    def verdict(self) -> ProbeResult:
        """Return the answer to a liveness probe; called from another thread."""
        problem = ""
        if (seconds := self.monotonic() - self._beat) > LOOP_SECONDS:
            problem = f"the event loop has been blocked for {seconds:.0f} s"
        elif (seconds := self.unsettled()) > LEASE_SECONDS:
            problem = f"no holder of the Lease for {seconds:.0f} s, though the API server answers"
        elif (seconds := self.deaf()) > WATCHES_SECONDS:
            problem = f"the watches have failed for {seconds:.0f} s, though the API server answers"
        return ProbeResult(ok=not problem, message=problem or "alive")


class HealthServer(ThreadingHTTPServer):
    """Serves ``/healthz`` and ``/readyz``: 200 or 500, with one line of JSON. Port 0 picks a free one."""

    def __init__(self, host: str, port: int, *, alive: Probe, ready: Probe) -> None:
        super().__init__((host, port), _Handler)
        self.probes = {"/healthz": alive, "/readyz": ready}
        threading.Thread(target=self.serve_forever, name="health", daemon=True).start()

    def close(self) -> None:
        """Stop listening."""
        self.shutdown()
        self.server_close()

    @override
    def handle_error(self, request: object, client_address: object) -> None:
        """Ignore probes that disconnect early: they count as failed already."""


class _Handler(BaseHTTPRequestHandler):
    server: HealthServer
    timeout = 5  # seconds for a slow peer to send its request

    def do_GET(self) -> None:
        probe = self.server.probes.get(self.path.partition("?")[0])
        if probe is None:
            self._send(HTTPStatus.NOT_FOUND, {"paths": list(self.server.probes)})
            return
        verdict = probe()
        self._send(HTTPStatus.OK if verdict.ok else HTTPStatus.INTERNAL_SERVER_ERROR, asdict(verdict))

    def _send(self, status: HTTPStatus, document: dict[str, Any]) -> None:
        body = json.dumps(document).encode() + b"\n"
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    @override
    def log_message(self, format: str, *args: object) -> None:
        """Log nothing: probes come every few seconds."""
