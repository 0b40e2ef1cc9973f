"""Find causes for ``fedjob describe`` that the status of a job on a cluster cannot have.

These are an operator that is not running, and the last lines of the container that holds the job up.
"""

import re
from contextlib import suppress
from typing import Final

from fedjob._cluster.doctor import Finding, operator_finding, operator_leases
from fedjob._cluster.job import ClusterJob
from fedjob._cluster.logs import container_log, main_container, saved_log, shown_containers
from fedjob._errors import FedjobError
from fedjob._local.logs import LogLine, ProgramFilter
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import JOB_UID_LABEL, FederatedJob
from fedjob_operator._core.state.conditions import is_finished
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol.wire import printable

LINES: Final = 10
WIDTH: Final = 500
_CULPRIT: Final = re.compile(
    r"(?P<role>client|evaluator|aggregator)s?(?:[ -](?P<index>\d+)(?: to \d+)?\)?)?(?: is lost)?: "
    r"(?:Crashed|Terminated|InitContainerFailed|SidecarFailed|WaitingForContainer): "
    r"(?:pod (?P<pod>[a-z0-9.-]+): )?"
    r"(?:(?:init container|container|sidecar) (?P<container>[a-z0-9-]+))?"
)
"""The part of a job's message about a container whose log has the cause, such as ``client 3: Crashed: ``."""


def missing_operator(source: ClusterJob, job: FederatedJob) -> Finding | None:
    """Return the finding that no operator runs an unfinished job; ``None`` if one does, or you may not see it."""
    with suppress(FedjobError, KeyError, ValueError):
        leases = [] if is_finished(job.status) else operator_leases(source.cluster)
        if not leases:  # that proves nothing, since an operator may hold a Lease of another name
            return None
        finding = operator_finding(leases, utc_now())
        if finding.status == "fix":
            return finding
    return None


def telling_log(source: ClusterJob, job: FederatedJob, message: str) -> tuple[str, ...]:
    """Return the last lines of the container that a message names, or else of the last pod that was deleted."""
    ended_pods = list(job.status.ended_pods or ())
    lines: list[LogLine] = []
    if match := _CULPRIT.search(message):
        index = int(match["index"]) if match["index"] else None
        which = ProgramFilter(job=job.metadata.name, role=match["role"], index=index).within(job)
        ended_pods = [record for record in ended_pods if which.matches(record.role, record.index)]
        with suppress(FedjobError):  # the description matters more than its details
            pods = source.cluster.pods(f"{which.selector()},{JOB_UID_LABEL}={job.metadata.uid}")
            named = [pod for pod in pods if match["pod"] in (None, pod["metadata"]["name"])]
            lines = _newest_log(source, named, match["container"])
    if not lines and ended_pods:
        lines = saved_log(job, max(ended_pods, key=lambda record: record.ended_at), tail=LINES)
    return tuple(printable(str(line)[:WIDTH]) for line in lines)


def _newest_log(source: ClusterJob, pods: list[Document], container: str | None) -> list[LogLine]:
    for pod in sorted(pods, key=lambda pod: pod["metadata"].get("creationTimestamp", ""), reverse=True):
        name = container or main_container(pod)
        if name in shown_containers(pod):
            return list(container_log(source, pod, name, tail=LINES))
    return []
