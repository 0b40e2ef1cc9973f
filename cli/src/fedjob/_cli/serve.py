"""``fedjob federation serve``."""

import shlex
import time
from collections.abc import Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final, NoReturn

from fedjob._cli.output import answer, say
from fedjob._cli.page import open_browser
from fedjob._cli.signals import interrupt_on_signals
from fedjob._engine.submitted import SubmittedJobs
from fedjob._errors import FedjobError
from fedjob._federation.hub import Hub, LocalHub
from fedjob._federation.hub_process import HubOptions, HubProcess, served_hub
from fedjob._federation.overview import changes, next_steps
from fedjob._page.federation import FederationPage
from fedjob_protocol._federation.admin_api import FederationView
from fedjob_protocol.process import utc_now

TICK_SECONDS: Final = 0.2
VIEW_SECONDS: Final = 1.0
ENTRIES_PER_SECOND: Final = 200
"""A large view is read less often, so that an idle hub stays idle."""


def serve(name: str, options: Mapping[str, Any], *, forgets: bool, opens_page: bool) -> None:
    """Run hub, page and submitted jobs until interrupted."""
    interrupt_on_signals()
    # Links are not resolved, since a renewal points them to a new certificate.
    files = {key: value.absolute() for key, value in options.items() if isinstance(value, Path)}
    given = HubOptions(**{**options, **files})
    with suppress(KeyboardInterrupt), served_hub(name, given, forgets=forgets) as process:
        hub = Hub(name, LocalHub(process.folder))
        with closing(FederationPage(hub)) as page, closing(SubmittedJobs(process.folder)) as jobs:
            view, remembered = hub.view(), [flag for flag in process.options.flags()[1:] if flag not in given.flags()]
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
            _attend(process, hub, jobs, view)
    say(f"the hub has stopped; resume it with: fedjob federation serve {name}")


def _attend(process: HubProcess, hub: Hub, jobs: SubmittedJobs, view: FederationView) -> NoReturn:
    due = 0.0
    while True:
        process.keep_running()
        jobs.start_new()
        if time.monotonic() >= due:
            with suppress(FedjobError):  # a hub that has ended is reported above
                before, view = view, hub.view()
                for line in changes(before, view):
                    say(f"{utc_now():%Y-%m-%d %H:%M:%S}  {line}")
            due = time.monotonic() + max(VIEW_SECONDS, len(view.sites) * (len(view.jobs) + 1) / ENTRIES_PER_SECOND)
        time.sleep(TICK_SECONDS)
