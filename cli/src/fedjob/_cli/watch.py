"""The command `fedjob watch`: follow a job that runs elsewhere until it ends, and print its result."""

from contextlib import closing

from fedjob._cli.output import answer, say
from fedjob._cli.progress import Display
from fedjob._cluster.client import Cluster
from fedjob._errors import EXIT_FAILED, FedjobError, JobStoppedError
from fedjob._local.folder import RunFolder
from fedjob._results.report import read_report
from fedjob._results.source import Source, source_of
from fedjob._results.workload import export_of
from fedjob_operator._api.resolve import yields_model
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.lifecycle.reopening import is_over
from fedjob_operator._report.privacy import privacy_line


def watch(target: str, cluster: Cluster | None) -> int:
    """Show the progress of a run or a job on a cluster, as ``fedjob run`` does; return the exit code.

    Raises:
        FedjobError: If there is no such job, or it is interrupted or deleted.
    """
    source = source_of(target, cluster)
    before = FederatedJobStatus()
    job = source.load()
    with closing(Display(source if isinstance(source, RunFolder) else None)) as display:
        for job in source.versions():  # the job now, and after each change
            display.update(job, before)
            answer(job)  # prints only with `-o json`
            before = job.status
            if is_over(job):
                break
        else:
            message = f"is not finished, but nothing runs it; see fedjob describe {target}"
            raise JobStoppedError(f"job {job.metadata.name} {message}")
    say(f"{job.status.phase}: {job.status.message}")
    if privacy := privacy_line(job):
        say(f"privacy: {privacy}")
    is_only_report = not yields_model(job.spec)  # as for a study with a formula
    if job.status.phase is Phase.COMPLETE and is_only_report:
        _show_results(source, job)
    return 0 if job.status.phase is Phase.COMPLETE else EXIT_FAILED


def _show_results(source: Source, job: FederatedJob) -> None:
    workload = export_of(job)
    try:
        lines = workload.result_lines(read_report(source))
    except FedjobError as error:  # a user who may watch a job need not be allowed to read its results
        lines = [f"note: {workload.results_name} cannot be read: {error.message}"]
    for line in (*lines, "next:", f"  fedjob report {source.target}"):
        say(line)
