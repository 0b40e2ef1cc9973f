"""The web server of the page. It listens on loopback, and its URL has a random token."""

import json
import secrets
from collections.abc import Callable, Sequence
from http import HTTPStatus
from importlib.resources import files
from types import MappingProxyType
from typing import Any, Final
from urllib.parse import parse_qsl

from fedjob._errors import FedjobError
from fedjob._page.data import JobPage
from fedjob._results.report.webpage import POLICY
from fedjob._results.source import Source
from fedjob_protocol.threaded_server import Handler, ThreadedServer

HOST: Final = "127.0.0.1"
FILES: Final = MappingProxyType(
    {"": ("index.html", "text/html"), "page.js": ("page.js", "text/javascript"), "page.css": ("page.css", "text/css")}
)
"""Files of the page, with their media types."""
HEADERS: Final = MappingProxyType(
    {
        "Content-Security-Policy": (
            "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
            "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        ),
        "X-Content-Type-Options": "nosniff",
        "Referrer-Policy": "no-referrer",
        "Cache-Control": "no-store",
    }
)


class PageServer(ThreadedServer):
    """Serves the page of some jobs until `close`.

    Args:
        sources: The jobs.
        stop: Stops the job, for `fedjob stop`.
    """

    def __init__(self, sources: Sequence[Source], *, stop: Callable[[], None] | None = None) -> None:
        super().__init__((HOST, 0), _Handler)
        self.stop = stop
        self.jobs = {str(number): JobPage(source) for number, source in enumerate(sources)}
        self.token = secrets.token_urlsafe(16)
        self.hosts = {f"{name}:{self.server_port}" for name in (HOST, "localhost")}
        self.url = f"http://{HOST}:{self.server_port}/{self.token}/"
        self.start()


class _Handler(Handler):
    server: PageServer
    protocol_version = "HTTP/1.1"
    timeout = 60

    def _answer(self) -> None:
        """Answer a request that has the token of the page."""
        self.close_connection |= self.command == "POST"  # the body is not read
        path, _, query = self.path.removeprefix("/").partition("?")
        token, *parts = path.split("/")
        is_ours = secrets.compare_digest(token.encode(), self.server.token.encode())
        # Another site's name may resolve to this address (DNS rebinding).
        if not (is_ours and parts and self.headers.get("Host") in self.server.hosts):
            self._send(HTTPStatus.NOT_FOUND, "text/plain", b"wrong address; it ends with a slash\n")
            return
        try:
            self._route(parts, dict(parse_qsl(query)))
        except (FedjobError, OSError, ValueError) as error:
            self._send_json({"error": str(error)}, HTTPStatus.BAD_GATEWAY)

    do_GET = do_POST = _answer  # noqa: N815 - called by the base class

    def _route(self, path: list[str], query: dict[str, str]) -> None:
        jobs = self.server.jobs
        match self.command, *path:
            case "GET", name if name in FILES:
                file, kind = FILES[name]
                self._send(HTTPStatus.OK, kind, files(__package__).joinpath(file).read_bytes())
            case "GET", "jobs":
                self._send_json({"jobs": len(jobs)})
            case "GET", "jobs", number if number in jobs:
                self._send_json(jobs[number].data(query.get("uid", ""), int(query.get("since", 0))))
            case "GET", "jobs", number, "models", ("best" | "newest") as which if number in jobs:
                name, data = jobs[number].model("final" if which == "newest" else which)
                disposition = {"Content-Disposition": f'attachment; filename="{name}"'}
                self._send(HTTPStatus.OK, "application/octet-stream", data, disposition)
            case "GET", "jobs", number, "report" if number in jobs:
                policy = {"Content-Security-Policy": f"{POLICY}; frame-ancestors 'none'"}
                self._send(HTTPStatus.OK, "text/html", jobs[number].report().encode(), policy)
            case "POST", "stop" if self.server.stop:
                self._send(HTTPStatus.ACCEPTED, "text/plain", b"")
                self.server.stop()
            case _:
                self._send(HTTPStatus.NOT_FOUND, "text/plain", b"there is no such page\n")

    def _send_json(self, document: Any, status: HTTPStatus = HTTPStatus.OK) -> None:
        self._send(status, "application/json", json.dumps(document).encode())

    def _send(self, status: HTTPStatus, kind: str, body: bytes, headers: dict[str, str] | None = None) -> None:
        kind = f"{kind}; charset=utf-8" if kind.startswith("text/") else kind
        self.send(status, body, {**HEADERS, **(headers or {}), "Content-Type": kind})
