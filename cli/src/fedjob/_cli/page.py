"""``fedjob open``, which serves a web page of jobs, and ``fedjob stop`` for a run on this machine.

The second is here since a run is stopped by a request to the server of its page.
"""

import time
import webbrowser
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from threading import Thread

from fedjob._cli.output import answer, say
from fedjob._cli.signals import interrupt_on_signals
from fedjob._cluster.client import Cluster
from fedjob._cluster.job import ClusterJob
from fedjob._errors import UsageError
from fedjob._federation.runs import withdraw
from fedjob._local.folder import RunFolder, all_runs
from fedjob._page.serve import PageServer
from fedjob._results.source import Source
from fedjob_protocol._http.loopback import LoopbackServer


def stop_run(folder: RunFolder) -> None:
    """Stop a run on this machine."""
    was_queued = withdraw(folder)  # keeps `fedjob federation serve` from resuming it
    if not was_queued or folder.is_running():  # if it is neither running nor queued, `stop` reports that
        folder.stop()
    say(f"stopped; continue with: {folder.continuation()}")
    answer(folder.load())


def open_browser(url: str) -> None:
    """Open a URL in the user's browser, without waiting for it."""
    Thread(target=webbrowser.open, args=(url,), daemon=True).start()


def open_page(targets: Sequence[str], cluster: Cluster | None, *, has_browser: bool) -> None:
    """Serve the page of some jobs until interrupted.

    Args:
        targets: Folders of runs, or names of jobs on a cluster; by default all.
        cluster: The cluster; ``None`` for runs.
        has_browser: Open the page in the user's browser.

    Raises:
        FedjobError: If there is no such job.
    """
    if cluster is None:
        folders = [Path(target) for target in targets] or all_runs()
        sources: list[Source] = [RunFolder(folder) for folder in folders]
    else:
        sources = [ClusterJob(cluster, name) for name in targets or cluster.job_names()]
    if not sources:
        raise UsageError("there is no job to show; start one with: fedjob run FILE")
    if len(sources) == 1:
        sources[0].load()  # raises if there is no such job
    show_until_interrupted(PageServer(sources), has_browser=has_browser)


def show_until_interrupted(page: LoopbackServer, *, has_browser: bool) -> None:
    """Name the address of a page, and close it on Ctrl-C or SIGTERM."""
    interrupt_on_signals()
    with closing(page), suppress(KeyboardInterrupt):
        answer({"url": page.url}, f"{page.url} shows the page until you press Ctrl-C")
        if has_browser:
            open_browser(page.url)
        while True:
            time.sleep(60)  # on Windows, Ctrl-C does not end the wait for a lock
