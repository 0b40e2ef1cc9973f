"""Read the logs of deleted pods, which the operator has saved in Secrets, and explain why there are none.

``fedjob logs`` shows them after those of existing pods. ``which`` selects programs by role and index.
"""

from collections.abc import Iterator

from fedjob._cluster.job import ClusterJob
from fedjob._local.logs import LogLine, ProgramFilter, last_lines
from fedjob._observer import warn
from fedjob_operator._adapters.kube.documents import SECRETS
from fedjob_operator._api.saved_logs import SECRET_TYPE, SavedLog, unpacked
from fedjob_operator._api.v1alpha1 import JOB_UID_LABEL, FederatedJob
from fedjob_operator._core.state.clients import client_group, needs_evaluator
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.observed import PodRole


def read_saved(source: ClusterJob, job: FederatedJob, which: ProgramFilter) -> list[SavedLog]:
    """Return the saved logs of some programs, by program and time."""
    cluster = source.cluster
    logs_by_uid: dict[str, SavedLog] = {}
    query = {"labelSelector": f"{JOB_UID_LABEL}={job.metadata.uid}", "fieldSelector": f"type={SECRET_TYPE}"}
    for secret in cluster.items(cluster.path(SECRETS), **query):
        for key, value in (secret.get("data") or {}).items():
            try:
                logs_by_uid |= {log.uid: log for log in unpacked(value) if which.matches(log.role, log.index)}
            except ValueError:
                warn(f"fedjob: the log of {key} in Secret {secret['metadata']['name']} is damaged")
    return sorted(logs_by_uid.values(), key=lambda log: (log.role, log.index, log.at))


def saved_lines(logs: list[SavedLog], *, tail: int) -> Iterator[LogLine]:
    """Yield the last lines of each pod, and warn of the logs that the operator could not read."""
    for log in logs:
        for line in last_lines(log.text.splitlines(), tail):
            yield LogLine(f"pod/{log.pod}/{log.container}, deleted", line)
    if lost := [log for log in logs if log.problem]:
        others = f" and of {len(lost) - 1} more" if len(lost) > 1 else ""
        warn(f"fedjob: the operator could not save the log of pod {lost[0].pod}{others}: {lost[0].problem}")


def why_no_log(job: FederatedJob, which: ProgramFilter, target: str) -> str:
    """Return why some programs have neither a started pod nor a saved log."""
    if which.index is not None:
        subject = f" of {which.role or 'index'} {which.index}"
    elif which.role:
        subject = f" of {which.role}"
    else:
        subject = ""
    return f"job {job.metadata.name} has no log{subject}: {_cause(job, which, target)}"


def _cause(job: FederatedJob, which: ProgramFilter, target: str) -> str:
    if which.role == "server":
        return "no model server is running, and the logs of ended ones are not saved"
    index = which.index or 0
    if which.role == PodRole.EVALUATOR and (index != 0 or not needs_evaluator(job)):  # there is at most one
        return "it has no such evaluator"
    if which.role == PodRole.AGGREGATOR and index >= job.spec.aggregator.replicas:
        return "it has no such aggregator"
    if which.role == PodRole.RESULTS and job.spec.results is None:
        return "it has no spec.results"
    if which.role == PodRole.CODE and job.status.code is None:
        return "no pod has prepared its code"
    has_numbered_clients = bool(job.status.layout)  # true once the job is accepted
    implies_client = which.role is None and index != 0 and has_numbered_clients  # every role has an index 0
    if which.role == PodRole.CLIENT or implies_client:
        is_one_client = which.index is not None and has_numbered_clients
        try:
            groups = [client_group(job, index)] if is_one_client else job.spec.client_groups
        except LookupError:
            return "it has no such client"
        if all(group.external is not None for group in groups):
            return "external clients keep their own logs"
    if not is_finished(job.status) and not job.spec.suspend:
        return f"no such pod has started yet; `fedjob describe {target}` says what the job waits for"
    return (
        "no such pod is left, and the operator has saved none. Either no pod has started, or a drain or a lost node "
        "took it, or the operator saves no logs (with the chart's value rbac.podLogs off, or if a quota "
        "refuses Secrets)"
    )
