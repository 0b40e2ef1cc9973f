"""Run a job on this machine with the operator's own loop, the `Reconciler`.

Processes take the place of pods, and a file in the run's folder that of the API server. The ``ServerApp`` of a Flower
app can steer the loop with a *direction*: the round that may begin, its clients, and the metrics of the last one.
"""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

import aiohttp

from fedjob._errors import FedjobError, StorageError
from fedjob._local.folder import RUNS, RunFolder
from fedjob._observer import observer
from fedjob_operator._adapters.http import HttpPrograms
from fedjob_operator._adapters.local import JobFile, LocalPods, LocalSettings
from fedjob_operator._api.status import FederatedJobStatus, has_ended
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.context import LOCAL
from fedjob_operator._core.state.observed import Direction, Observed
from fedjob_operator._reconcile import OnChange, Reconciler
from fedjob_protocol._runtime.concurrency import background
from fedjob_protocol._runtime.process import utc_now

if TYPE_CHECKING:
    from fedjob._engine.federation import HubLink

MAX_WRITER_FAILURES: Final = 3
"""Failed attempts at writing to ``spec.results`` after which a run is interrupted."""


class Directing(Protocol):
    """A program that decides on the participants and metrics of a job's rounds."""

    wake: Callable[[], None]
    """Set by the engine; to be called when the direction has changed."""

    def direct(self, job: FederatedJob, seen: Observed) -> Direction:
        """Return the direction for one pass of the loop."""
        ...


def _check_delivery(status: FederatedJobStatus, before: FederatedJobStatus, folder: Path) -> None:
    """Interrupt a run that cannot write its results: new credentials need a new process. It can be resumed."""
    results = status.results
    if results is None or before.results is None:
        return
    has_failed_again = results.failures > before.results.failures
    if has_failed_again and results.failures >= MAX_WRITER_FAILURES:
        remedy = (
            "The training is kept. Correct the credentials, or override spec.results when you resume: "
            f"{observer().continuation(folder)}"
        )
        raise StorageError(f"cannot write the results: {results.problem}", remedy=remedy)


async def execute(
    settings: LocalSettings,
    on_change: OnChange,
    *,
    stopped: asyncio.Event | None = None,
    director: Directing | None = None,
    runs: Path = RUNS,
    link: "HubLink | None" = None,
) -> FederatedJob:
    """Run the job in a folder until it is finished, and stop its processes.

    Args:
        settings: Settings of its processes.
        on_change: Called after each change of the status.
        stopped: Once it is set, the job ends with its last model.
        director: Directs the rounds.
        runs: Parent of the runs that the job may start from.
        link: The connection to the server of the job's federation, its hub.

    Raises:
        FedjobError: If the file of the job disappears, or ``spec.results`` keeps refusing the results.
    """
    folder = RunFolder(settings.folder)
    is_training_over = False

    def on_status(job: FederatedJob, before: FederatedJobStatus) -> None:
        nonlocal is_training_over
        is_training_over = has_ended(job.status)
        on_change(job, before)
        _check_delivery(job.status, before, folder.path)

    pods = LocalPods(settings, clock=utc_now)
    connector = aiohttp.TCPConnector(limit=0, keepalive_timeout=60)
    async with aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.DummyCookieJar()) as session:
        hub = link.adapter(session, settings) if link else None
        reconciler = Reconciler(
            store=JobFile(folder.job_file, among=[folder.path.parent, runs]),
            pods=pods,
            programs=HttpPrograms(session, job_key=settings.job_key),
            hub=hub,
            clock=utc_now,
            on_change=on_status,
            platform=replace(LOCAL, fails_at_once=True),  # the user is there to correct the mistake
        )
        pods.on_event = reconciler.wake
        if director:
            reconciler.direct = director.direct
            director.wake = reconciler.wake

        async def stop() -> None:
            if stopped is not None:
                await stopped.wait()
                reconciler.stop()

        try:
            async with background(stop(), "stop"):
                job = await reconciler.run()
        except (asyncio.CancelledError, StorageError):
            if hub:  # so that the sites see the job as paused, and not as active
                await hub.pause(folder.load())
            raise
        finally:
            await pods.close()
            if is_training_over:  # also if the run is interrupted while it delivers its results
                for unmasked_update in folder.path.glob("clients/*/party-*/update*"):
                    unmasked_update.unlink()
    if job is None:
        raise FedjobError(f"{folder.job_file} was removed while the job was running")
    return job
