"""The main loop of ``fedjob federation serve``.

It keeps the hub running, serves the coordinator's page, and starts submitted jobs and the analyses of researchers. It
prints each change of the hub's view, the states of all sites and jobs.
"""

import shlex
import time
from contextlib import closing, suppress
from typing import Final, NoReturn

from fedjob._cli.output import answer, say
from fedjob._cli.page import open_browser
from fedjob._engine.requested import RequestedRuns
from fedjob._engine.submitted import SubmittedJobs
from fedjob._errors import FedjobError
from fedjob._federation.hub import Hub, LocalHub
from fedjob._federation.hub_process import HubOptions, HubProcess
from fedjob._federation.overview import changes, next_steps
from fedjob._page.federation import FederationPage
from fedjob_protocol._federation.admin_api import FederationView
from fedjob_protocol._runtime.process import utc_now

TICK_SECONDS: Final = 0.2
VIEW_SECONDS: Final = 1.0
ENTRIES_PER_SECOND: Final = 200
"""Limits how often the view is read. It has an entry for each site, and one more for each site in each job."""


def serve(process: HubProcess, requested: HubOptions, *, opens_page: bool) -> NoReturn:
    """Run page and submitted jobs beside a hub, until interrupted."""
    name = process.folder.name
    hub = Hub(name, LocalHub(process.folder))
    with closing(FederationPage(hub)) as page, closing(SubmittedJobs(process.folder)) as jobs:
        view = _first_view(process, hub)
        # The hub keeps the options of its earlier starts. The first flag is the URL, which is shown anyway.
        remembered = [flag for flag in process.options.flags()[1:] if flag not in requested.flags()]
        answer(
            {"name": name, "url": view.url, "folder": process.folder.path, "page": page.url},
            f"serving {name} at {view.url}" + (f", as before with {shlex.join(remembered)}" if remembered else ""),
            f"folder: {process.folder.path} (it has the hub's keys: keep it private, and back it up)",
            f"page: {page.url}",
            "next, in another terminal:",
            *(f"  {step}" for step in next_steps(view)),
            f"  see sites, data and jobs: fedjob federation show {name}",
        )
        if opens_page:
            open_browser(page.url)
        with closing(RequestedRuns(process.folder, has_tls=view.url.startswith("https:"))):
            _supervise(process, hub, jobs, view)


def _first_view(process: HubProcess, hub: Hub) -> FederationView:
    while True:
        process.keep_running()
        with suppress(FedjobError):
            return hub.view()
        time.sleep(TICK_SECONDS)


def _supervise(process: HubProcess, hub: Hub, jobs: SubmittedJobs, view: FederationView) -> NoReturn:
    next_view_at = 0.0
    while True:
        process.keep_running()
        jobs.start_new()
        if time.monotonic() >= next_view_at:
            with suppress(FedjobError):  # `keep_running` deals with a hub that has ended
                before = view
                view = hub.view()
                for line in changes(before, view):
                    say(f"{utc_now():%Y-%m-%d %H:%M:%S}  {line}")
            entries = len(view.sites) * (len(view.jobs) + 1)
            next_view_at = time.monotonic() + max(VIEW_SECONDS, entries / ENTRIES_PER_SECOND)
        time.sleep(TICK_SECONDS)
