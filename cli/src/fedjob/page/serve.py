"""The web server of the page. It listens on loopback, and its URL has a random token."""

import asyncio
import json
import secrets
import signal
import time
import webbrowser
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from http import HTTPStatus
from importlib.resources import files
from pathlib import Path
from threading import Event, Thread
from types import MappingProxyType
from typing import Any, Final
from urllib.parse import parse_qsl

from fedjob import EXIT_USAGE, CommandError, answer, say
from fedjob._results.report.webpage import POLICY
from fedjob.child import request
from fedjob.folder import RunFolder, all_runs
from fedjob.kubectl import RESOURCE, ClusterJob, Kubectl, Source
from fedjob.page.data import JobPage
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
STOP_SECONDS: Final = 30.0
"""Timeout for the end of a job and its programs."""
LOOK_SECONDS: Final = 0.1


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
        except (CommandError, OSError, ValueError) as error:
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


def stop_run(folder: RunFolder) -> None:
    """Ask the process that runs a job to stop, through its page, and wait until it has ended.

    Raises:
        CommandError: If nothing runs the job, or it does not stop.
    """
    if not folder.is_running():
        raise CommandError(f"{folder.path}: nothing runs this job", exit_code=EXIT_USAGE)
    try:
        url = folder.page_file.read_text(encoding="ascii")
        asyncio.run(request(f"{url}stop", "the process that runs this job", body={}))
    except (CommandError, OSError, ValueError) as error:
        raise CommandError(f"{folder.path}: {error}; press Ctrl-C where it runs") from error
    deadline = time.monotonic() + STOP_SECONDS
    while folder.is_running():
        if time.monotonic() > deadline:
            raise CommandError(f"{folder.path}: the job is still running after {STOP_SECONDS:g} s")
        time.sleep(LOOK_SECONDS)
    say(f"stopped; continue with: {folder.continuation()}")
    answer(folder.load())


def open_browser(url: str) -> None:
    """Open a URL in the user's browser, without waiting for it."""
    Thread(target=webbrowser.open, args=(url,), daemon=True).start()


def open_page(targets: Sequence[str], kubectl: Kubectl | None, *, has_browser: bool) -> None:
    """Serve the page of some jobs until interrupted.

    Args:
        targets: Folders of runs, or names of jobs on a cluster; by default all.
        kubectl: The cluster; ``None`` for runs.
        has_browser: Open the page in the user's browser.

    Raises:
        CommandError: If there is no such job.
    """
    with ExitStack() as stack:
        if kubectl is None:
            folders = [Path(target) for target in targets] or all_runs()
            sources: list[Source] = [RunFolder(folder) for folder in folders]
        else:
            proxy = stack.enter_context(kubectl.proxy())
            names = targets or kubectl.run("get", RESOURCE, "--output=jsonpath={.items[*].metadata.name}").split()
            sources = [ClusterJob(kubectl, name, proxy) for name in names]
        if not sources:
            raise CommandError("there is no job to show; start one with: fedjob run FILE", exit_code=EXIT_USAGE)
        if len(sources) == 1:
            sources[0].load()
        server = stack.enter_context(closing(PageServer(sources)))
        answer({"url": server.url}, f"{server.url} shows the page until you press Ctrl-C")
        if has_browser:
            open_browser(server.url)
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # end kubectl, too
        with suppress(KeyboardInterrupt):
            Event().wait()
