"""Serve the live page of jobs on this machine, for `fedjob run` and `fedjob open`.

The routes give the page's static files, the JSON that its script polls, and each job's models and report. `fedjob stop`
also reaches a local run here. The base classes have already checked the secret token in the URL.
"""

import webbrowser
from collections.abc import Callable, Sequence
from functools import cached_property
from http import HTTPStatus
from threading import Thread

from typing_extensions import override

from fedjob._page.audience import ARRIVING, LAUNCH_SECONDS, Audience
from fedjob._page.data import JobPage
from fedjob._page.loopback import PageHandler
from fedjob._results.source import Source
from fedjob_operator._report.webpage import POLICY
from fedjob_protocol._http.loopback import LoopbackServer


class PageServer(LoopbackServer):
    """Serves the page of some jobs until `close`.

    Args:
        sources: The jobs.
        stop: Stops the job, for `fedjob stop`.
    """

    def __init__(self, sources: Sequence[Source], *, stop: Callable[[], None] | None = None) -> None:
        super().__init__(_Handler)
        self.stop = stop
        self._sources = tuple(sources)
        self.audience = Audience()
        self.start()

    def open_in_browser(self) -> None:
        """Open the page in the user's browser, without waiting for it. Even a very short run is then shown."""

        def launch() -> None:
            if not webbrowser.open(self.url):
                self.audience.leave(ARRIVING)

        self.audience.expect(LAUNCH_SECONDS)
        Thread(target=launch, daemon=True).start()

    @cached_property
    def jobs(self) -> dict[str, JobPage]:
        """The data of each job, by its number."""
        return {str(number): JobPage(source) for number, source in enumerate(self._sources)}


class _Handler(PageHandler):
    server: PageServer

    @override
    def _route(self, path: list[str], query: dict[str, str]) -> None:
        audience = self.server.audience
        match self.command, *path:
            case "GET", "":
                audience.expect()
                self._send_file("index.html")
            case "GET", ("page.js" | "page.css") as file:
                self._send_file(file)
            case "GET", "jobs":
                has_ended = audience.pause(query.get("tab", ARRIVING), float(query.get("pause", 0)))
                self._send_json({"jobs": len(self.server.jobs), "has_ended": has_ended})
            case "POST", "leave":
                self._send(HTTPStatus.ACCEPTED, "text/plain", b"")
                audience.leave(query.get("tab", ARRIVING))
            case "POST", "stop" if self.server.stop:
                self._send(HTTPStatus.ACCEPTED, "text/plain", b"")
                self.server.stop()
            case _:
                self._route_to_job(path, query)

    def _route_to_job(self, path: list[str], query: dict[str, str]) -> None:
        jobs = self.server.jobs
        match self.command, *path:
            case "GET", "jobs", number if number in jobs:
                # The browser says which job it shows, and the first round that it lacks.
                shown_uid = query.get("uid", "")
                first_round = int(query.get("since", 0))
                self._send_json(jobs[number].data(shown_uid, first_round, has_ended=self.server.audience.has_ended))
            case "GET", "jobs", number, "models", ("best" | "newest") as which if number in jobs:
                name, data = jobs[number].model("final" if which == "newest" else which)
                disposition = {"Content-Disposition": f'attachment; filename="{name}"'}
                self._send(HTTPStatus.OK, "application/octet-stream", data, disposition)
            case "GET", "jobs", number, "report" if number in jobs:
                policy = {"Content-Security-Policy": f"{POLICY}; frame-ancestors 'none'"}
                self._send(HTTPStatus.OK, "text/html", jobs[number].report().encode(), policy)
            case _:
                self._send(HTTPStatus.NOT_FOUND, "text/plain", b"there is no such page\n")
