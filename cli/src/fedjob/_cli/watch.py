"""``fedjob watch``."""

from contextlib import closing

from fedjob._cli.output import answer, say
from fedjob._cli.progress import Display
from fedjob._cli.summary import study_lines
from fedjob._cluster.client import Cluster
from fedjob._errors import EXIT_FAILED, FedjobError, JobStoppedError
from fedjob._results.source import Source, source_of
from fedjob_operator._api.resolve import has_formula
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.conditions import TERMINAL
from fedjob_operator._report.privacy import privacy_line


def watch(target: str, cluster: Cluster | None) -> int:
    """Show the progress of a run or a job on a cluster, as ``fedjob run`` does; return the exit code.

    Raises:
        FedjobError: If there is no such job, or it is interrupted or deleted.
    """
    source, before = source_of(target, cluster), FederatedJobStatus()
    job = source.load()
    with closing(Display()) as display:
        for job in source.versions():
            display.update(job, before)
            answer(job)
            before = job.status
            if job.status.phase in TERMINAL:
                break
        else:
            message = f"is not finished, but nothing runs it; see fedjob describe {target}"
            raise JobStoppedError(f"job {job.metadata.name} {message}")
    say(f"{job.status.phase}: {job.status.message}")
    if privacy := privacy_line(job):
        say(f"privacy: {privacy}")
    if job.status.phase is Phase.COMPLETE and has_formula(job.spec):
        _show_estimates(source)
    return 0 if job.status.phase is Phase.COMPLETE else EXIT_FAILED


def _show_estimates(source: Source) -> None:
    try:
        lines = study_lines(source)
    except FedjobError as error:  # a user who may watch a job need not be allowed to read its results
        lines = [f"note: the estimates cannot be read: {error.message}"]
    for line in (*lines, "next:", f"  fedjob report {source.target}"):
        say(line)
