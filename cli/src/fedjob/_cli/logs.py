"""``fedjob logs``: print the logs of a job's processes on this machine, or of its pods on a cluster."""

from pathlib import Path

from fedjob._api.run import Run
from fedjob._cli.output import answer, wants_json
from fedjob._cluster.client import Cluster
from fedjob._local.folder import RunFolder
from fedjob._local.logs import ProgramFilter
from fedjob._results.source import source_of


def show_run_logs(path: Path, which: ProgramFilter, *, follow: bool, tail: int) -> int:
    """Print the logs of a run; return the exit code."""
    return _show(Run(RunFolder(path)), which, follow=follow, tail=tail)


def show_logs(cluster: Cluster, which: ProgramFilter, *, follow: bool, tail: int) -> int:
    """Print the logs of a job on a cluster; return the exit code."""
    return _show(Run(source_of(which.job, cluster)), which, follow=follow, tail=tail)


def _show(run: Run, which: ProgramFilter, *, follow: bool, tail: int) -> int:
    """Print lines as they arrive. In JSON they form one list, or with ``follow`` one object each."""
    lines = run.iter_logs(role=which.role, index=which.index, tail=tail, follow=follow)
    if wants_json() and not follow:
        answer([line._asdict() for line in lines])
    else:
        for line in lines:
            answer(line._asdict(), str(line))
    return 0
