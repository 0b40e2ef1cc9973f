"""Compare a project's job with the jobs that the project has run before, by their settings alone."""

from collections.abc import Iterator

from fedjob_client._federation.approval.records import JobRecord, JobStore
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.jobs import JobState
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol.config import ClientConfig


def check_against_earlier(store: JobStore, record: JobRecord, config: ClientConfig) -> None:
    """Raise `RefusedError` if the workload objects. A job that has started, or has an exception, is not compared."""
    if record.start or record.asks_exception:
        return
    for objection in objections_from_earlier(store, record, config):
        raise RefusedError(f'project: {objection}, or ask the stewards for an exception, with exception="your reason"')


def objections_from_earlier(store: JobStore, record: JobRecord, config: ClientConfig) -> list[str]:
    """Return the workload's objections to a job, given the project's earlier ones."""
    return list(policy_of(config).project_objections(config, list(_earlier(store, record, config.project))))


def _earlier(store: JobStore, record: JobRecord, project: str | None) -> Iterator[ClientConfig]:
    """Yield the jobs that have given a report, or may give one. An exception sets no rule for later jobs."""
    records, _ = store.all()
    for other in records:
        notice = other.notice
        has_report = other.start is not None and notice.state is not JobState.FAILED
        is_other = other.project == project and notice.uid != record.notice.uid
        if is_other and has_report and not other.asks_exception:
            analysis = store.analysis(notice.uid, notice.analysis)
            if analysis:
                yield analysis.config
