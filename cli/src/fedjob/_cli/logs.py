"""``fedjob logs``: print the logs of a job's processes on this machine, or of its pods on a cluster."""

from typing import Any

from fedjob._api.run import Run
from fedjob._cli.output import answer, wants_json
from fedjob._results.source import Source


def show_logs(source: Source, *, follow: bool, **selection: Any) -> None:
    """Print the lines of `Run.iter_logs` as they arrive. In JSON they form one list, or with ``follow`` one each."""
    lines = Run(source).iter_logs(follow=follow, **selection)
    if wants_json() and not follow:
        answer([line._asdict() for line in lines])
    else:
        for line in lines:
            answer(line._asdict(), str(line))
