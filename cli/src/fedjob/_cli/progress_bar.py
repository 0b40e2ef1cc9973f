"""The live line that shows the progress of a job on a terminal."""

from datetime import timedelta
from typing import Final

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, ProgressColumn, TextColumn, TimeElapsedColumn

from fedjob._results.progress import (
    budget_parts,
    rounded,
    seconds_left,
)
from fedjob_operator._api.resolve import planned_rounds
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol.wire import printable

NARROW: Final = 100
"""On terminals with fewer columns, the live line has rounds and metrics only."""


class ProgressBar:
    """A bar that is shown until `close`."""

    def __init__(self) -> None:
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
        self._bar = Progress(*columns, console=console, redirect_stdout=False, redirect_stderr=False)
        self._task = self._bar.add_task("starting", total=None, metrics="", clients="", left="")
        self._bar.start()

    def close(self) -> None:
        """Stop updating it."""
        self._bar.stop()

    def update(self, job: FederatedJob) -> None:
        """Show a new status of the job."""
        status = job.status
        metrics = [f"{metric.name} {rounded(metric.value)}" for metric in status.metrics]
        left = seconds_left(job)
        self._bar.update(
            self._task,
            description=str(status.phase) if status.phase is not Phase.RUNNING else "round",
            completed=max(status.rounds.committed, 0),
            total=planned_rounds(job.spec),
            metrics="  ".join([*metrics, *budget_parts(job)]),
            clients=f"{status.clients.ready}/{status.clients.desired} clients",
            left="" if left is None else f"{timedelta(seconds=round(left))} left",
        )

    def print_above(self, notice: str) -> None:
        """Print a line that stays."""
        self._bar.console.print(printable(notice), style="yellow", markup=False, highlight=False)
