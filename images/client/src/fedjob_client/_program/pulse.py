"""Keep the process that sends this client's pulse running, and tell it where to send.

The *pulse* is the sign of life by which the job tells a frozen client from a busy one. `pulse_process` sends it, with
the addresses, credentials, proxies and authorities of the client's other requests.
"""

import asyncio
import logging
import marshal
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import SplitResult, quote, urlsplit

from fedjob_client.settings import Settings
from fedjob_protocol._codes import routes
from fedjob_protocol._http.authority import server_context
from fedjob_protocol._messages.pulse import PULSE_SECONDS
from fedjob_protocol._privacy.tls import split_name, trusting

if TYPE_CHECKING:
    from fedjob_client._program.pulse_process import Hop, Route, Trust

SCRIPT: Final = Path(__file__).with_name("pulse_process.py")

_log = logging.getLogger(__name__)


class Pulse:
    """The pulse of a client or a host. Its process starts with the first call of `direct`."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._routes: list[Route] = []
        self._process: subprocess.Popen[bytes] | None = None
        self._check: asyncio.TimerHandle | None = None

    def direct(self, urls: Sequence[str], run: str, credentials: Mapping[str, str | None]) -> None:
        """Send the pulse of a ``run`` to the first of some URLs that takes it; ``credentials`` are headers."""
        headers = {
            **routes.VERSIONS,
            routes.BOOT_HEADER: run,
            **{name: value for name, value in credentials.items() if value},
            "Content-Length": "0",
            "Connection": "close",
        }
        self._routes = []
        for url in urls:
            if url.startswith("https://") or self._settings.tls is None:
                with suppress(ValueError):  # an invalid address, which the client's own requests report
                    self._routes.append(self._route(url, headers))
        self._write_routes()
        self._keep_running()

    def close(self) -> None:
        """End the process."""
        if self._check is not None:
            self._check.cancel()
        if self._process is not None:
            with suppress(OSError), self._process:  # closes the pipe, and waits
                self._process.kill()
        self._process = None

    def _keep_running(self) -> None:
        """Start the process if there is none, now and from time to time."""
        if self._check is not None:
            self._check.cancel()
        if self._process is None or self._process.poll() is not None:
            self.close()
            # -I and -S keep out the user's packages, and the time that finding them takes.
            command = [sys.executable, "-I", "-S", str(SCRIPT), str(os.getpid()), str(PULSE_SECONDS)]
            try:
                self._process = subprocess.Popen(  # noqa: S603 - our own script
                    command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
                )
            except OSError as error:
                _log.warning("cannot start the process that sends this client's sign of life: %s", error)
                return
            self._write_routes()
        self._check = asyncio.get_running_loop().call_later(PULSE_SECONDS, self._keep_running)

    def _write_routes(self) -> None:
        if self._process is not None and self._process.stdin is not None:
            with suppress(OSError):  # it has ended, and its successor gets them
                self._process.stdin.write(marshal.dumps(self._routes))

    def _route(self, named_url: str, headers: Mapping[str, str]) -> "Route":
        url, certified_name = split_name(named_url)
        server = urlsplit(url)
        request = _request("PUT", quote(server.path, safe="/%"), _host_and_port(server), headers)
        hops: list[Hop] = [(certified_name or _tls_name(server), request)]
        first = server
        proxies = self._settings.proxies or {}
        if proxy := next((proxy for root, proxy in proxies.items() if url.startswith(f"{root}/")), None):
            first = urlsplit(proxy.url)
            target = _host_and_port(server)
            hops.insert(0, (_tls_name(first), _request("CONNECT", target, target, proxy.headers)))
        return _address(first), self._trust if server.scheme == "https" else None, hops

    @cached_property
    def _trust(self) -> "Trust":
        """The rules by which the client's session verifies its server."""
        tls = self._settings.tls
        file = None if tls else self._settings.server_ca
        context = trusting(tls.authority) if tls else server_context(file)
        path = str(Path(file).absolute()) if file else None
        return path, tls.authority if tls else None, int(context.verify_flags), int(context.minimum_version)


def _host_and_port(url: SplitResult) -> str:
    host, port = _address(url)
    return f"[{host}]:{port}" if ":" in host else f"{host.encode('idna').decode()}:{port}"


def _address(url: SplitResult) -> tuple[str, int]:
    return url.hostname or "", url.port or (443 if url.scheme == "https" else 80)


def _tls_name(url: SplitResult) -> str | None:
    return url.hostname if url.scheme == "https" else None


def _request(method: str, target: str, host: str, headers: Mapping[str, str]) -> bytes:
    lines = [f"{method} {target} HTTP/1.1", f"Host: {host}", *(f"{name}: {value}" for name, value in headers.items())]
    return "\r\n".join([*lines, "", ""]).encode()
