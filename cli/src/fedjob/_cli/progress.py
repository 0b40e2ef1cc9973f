"""Show the progress of a job: a live bar on a terminal, plain lines elsewhere."""

import sys
from datetime import timedelta
from threading import Event, Thread
from typing import Final

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, ProgressColumn, TextColumn, TimeElapsedColumn

from fedjob._cli.output import say
from fedjob._results.progress import (
    SLOW_SECONDS,
    budget_parts,
    committed_rows,
    notices,
    round_line,
    rounded,
    seconds_left,
    slow_round,
)
from fedjob_operator._api.resolve import planned_rounds
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol.wire import printable

NARROW: Final = 100
"""On terminals with fewer columns, the live line has rounds and metrics only."""
UNPLANNED_PERIOD: Final = 10
"""A job without a planned number of rounds has many short ones, so one line stands for this many."""


class Display:
    """The progress of a job, shown until `close`. Turn ``has_bar`` off if another program prints to the terminal."""

    def __init__(self, *, has_bar: bool = True) -> None:
        self._is_live = has_bar and sys.stdout.isatty()
        console = Console()
        columns: list[ProgressColumn] = [
            TextColumn("{task.description}"),
            MofNCompleteColumn(),
            TextColumn("{task.fields[metrics]}"),
        ]
        if console.width >= NARROW:
            columns += [
                TextColumn("[dim]{task.fields[clients]}"),
                TimeElapsedColumn(),
                TextColumn("[dim]{task.fields[left]}"),
                BarColumn(),
            ]
        self._bar = Progress(
            *columns,
            console=console,
            redirect_stdout=False,
            redirect_stderr=False,
            disable=not self._is_live,
        )
        self._task = self._bar.add_task("starting", total=None, metrics="", clients="", left="")
        self._status = FederatedJobStatus()
        self._has_ended = Event()
        self._bar.start()
        Thread(target=self._report_slow_rounds, daemon=True).start()

    def close(self) -> None:
        """Stop updating the bar."""
        self._has_ended.set()
        self._bar.stop()

    def update(self, job: FederatedJob, before: FederatedJobStatus) -> None:
        """Show a new status of the job; ``before`` is the previous one."""
        self._status = job.status
        for line in notices(job, before):
            self._print(line)
        total = planned_rounds(job.spec)
        if not self._is_live:
            period = UNPLANNED_PERIOD if total is None else 1
            for row in committed_rows(job, before):
                if row.number > 0 and row.number % period == 0:
                    say(round_line(job, row))
            return
        status = job.status
        metrics = [f"{metric.name} {rounded(metric.value)}" for metric in status.metrics]
        left = seconds_left(job)
        self._bar.update(
            self._task,
            description=str(status.phase) if status.phase is not Phase.RUNNING else "round",
            completed=max(status.rounds.committed, 0),
            total=total,
            metrics="  ".join([*metrics, *budget_parts(job)]),
            clients=f"{status.clients.ready}/{status.clients.desired} clients",
            left="" if left is None else f"{timedelta(seconds=round(left))} left",
        )

    def _print(self, notice: str) -> None:
        if self._is_live:
            self._bar.console.print(printable(notice), style="yellow", markup=False, highlight=False)
        else:
            say(notice)

    def _report_slow_rounds(self) -> None:
        """Warn once of each attempt that takes much longer than the earlier rounds.

        This needs a thread, since the status does not change while a round hangs, so nothing calls `update`.
        """
        reported_start = None
        while not self._has_ended.wait(SLOW_SECONDS / 2):
            status = self._status
            started = status.current_round.started_at if status.current_round else None
            if started != reported_start and (slow := slow_round(status, utc_now())):
                reported_start = started
                self._print(f"{status.message}; {slow}")
