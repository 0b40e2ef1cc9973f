"""Read or follow the logs of a job on a cluster, for ``fedjob logs`` and `Run.logs`.

The lines come from existing pods, from the status and the Secrets in which the operator saves the logs of deleted pods,
and from the aggregator's log of failed clients, which has their tracebacks. ``which`` selects programs by role and
index. ``tail`` is the number of lines from the end of each log; -1 means all.
"""

import queue
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Final
from urllib.parse import urlencode

from fedjob._cluster.job import ClusterJob
from fedjob._cluster.saved_logs import read_saved, saved_lines, why_no_log
from fedjob._errors import ClusterError, FedjobError
from fedjob._local.logs import LOOK_SECONDS, LogLine, ProgramFilter, last_lines
from fedjob._observer import observed_thread, warn
from fedjob_operator._adapters.kube.documents import PODS
from fedjob_operator._adapters.kube.pod_view import pod_uid
from fedjob_operator._api.resolve import has_on_demand_pods
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import EndedPod
from fedjob_operator._api.types import Document, Phase
from fedjob_operator._api.v1alpha1 import JOB_UID_LABEL, ROLE_LABEL, FederatedJob
from fedjob_operator._core.state.clients import pod_name
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol.aggregator_api import LoggedFailure

DEFAULT_CONTAINER: Final = "kubectl.kubernetes.io/default-container"


def pod_logs(source: ClusterJob, which: ProgramFilter, *, tail: int) -> Iterator[LogLine]:
    """Yield the last lines of each pod, also of deleted ones, and the tracebacks of failed clients."""
    job = source.load()
    started: list[Document] = []
    yield from saved_logs(job, which, tail=tail)
    # Read existing pods before the Secrets. The operator saves a log before it deletes the pod, so none is missed.
    for pod in source.cluster.pods(_selector(job, which)):
        lines = [line for name in shown_containers(pod) for line in container_log(source, pod, name, tail=tail)]
        if lines or (shown_containers(pod) and tail == 0):
            started.append(pod)
        yield from lines
    yield from _deleted_logs(source, job, which, started, tail=tail)
    if which.role not in (None, PodRole.CLIENT):
        return
    for failure in _failures(source, job):
        if which.index in (None, failure.client):
            yield from failure_lines(failure)


def _selector(job: FederatedJob, which: ProgramFilter) -> str:
    """Return the selector of some programs' pods, without those of a replaced job of the same name."""
    return f"{which.selector()},{JOB_UID_LABEL}={job.metadata.uid}"


def _failures(source: ClusterJob, job: FederatedJob) -> list[LoggedFailure]:
    try:
        if job.status.start_time is not None:
            source.start_aggregator(job)
            return source.failures(job)
    except (FedjobError, ValueError) as error:  # the logs of the pods can still be read
        if is_finished(job.status) or _has_failures(job.status):
            warn(f"fedjob: cannot read the log of failures: {error}")
    return []


def _deleted_logs(
    source: ClusterJob,
    job: FederatedJob,
    which: ProgramFilter,
    shown: list[Document],
    *,
    tail: int,
    waits: bool = False,
) -> Iterator[LogLine]:
    """Yield the saved logs of other pods than those `shown`. If there is none, say why, unless the caller `waits`."""
    records = [ended for ended in job.status.ended_pods or () if ended.log and which.matches(ended.role, ended.index)]
    shown_uids = {pod["metadata"]["uid"] for pod in shown}
    # The record of a client with several nodes has the id of its first pod, but the log of the one that failed.
    recorded = {(pod_uid(record.uid), _recorded_pod(job, record)) for record in records}
    further_names = {_recorded_pod(job, record) for record in records if record.node}
    shown_roles = {pod["metadata"]["labels"].get(ROLE_LABEL) for pod in shown} | {record.role for record in records}
    expects_deleted_pods = is_finished(job.status) or job.spec.suspend or has_on_demand_pods(job.spec)
    try:
        saved = [log for log in read_saved(source, job, which) if log.uid not in shown_uids]
        saved = [log for log in saved if (log.uid, log.pod) not in recorded and log.pod not in further_names]
    except ClusterError as error:
        leaves_nothing_to_show = not shown_roles and not waits
        if expects_deleted_pods or leaves_nothing_to_show:
            warn(f"fedjob: cannot read the logs of deleted pods: {error}")
        return
    yield from saved_lines(saved, tail=tail)
    shown_roles |= {log.role for log in saved}
    if waits:
        return
    wants_all = which.role is None and which.index is None
    if not shown_roles:
        warn(f"fedjob: {why_no_log(job, which, source.target)}")
    elif expects_deleted_pods and wants_all and PodRole.CLIENT not in shown_roles:
        warn(f"fedjob: {why_no_log(job, replace(which, role=PodRole.CLIENT), source.target)}")


def container_logs(source: ClusterJob, which: ProgramFilter, *, tail: int) -> Iterator[LogLine]:
    """Yield the last lines of each pod."""
    for pod in source.cluster.pods(which.selector()):
        for container in shown_containers(pod):
            yield from container_log(source, pod, container, tail=tail)


def container_log(source: ClusterJob, pod: Document, container: str, *, tail: int) -> Iterator[LogLine]:
    """Yield the last lines of one container, or none if only the log of this pod cannot be read."""
    try:
        with source.cluster.stream("GET", _url(source, pod, container, tail)) as response:
            yield from _lines(pod, container, response)
    except ClusterError as error:
        if error.reason == "Forbidden":
            raise
        if error.reason != "NotFound":
            warn(f"fedjob: cannot read the log of pod {pod['metadata']['name']}: {error}")


def saved_logs(job: FederatedJob, which: ProgramFilter, *, tail: int) -> Iterator[LogLine]:
    """Yield the last lines of the failed pods that the operator has deleted."""
    for record in job.status.ended_pods or ():
        if which.matches(record.role, record.index):
            yield from saved_log(job, record, tail=tail)


def saved_log(job: FederatedJob, record: EndedPod, *, tail: int) -> list[LogLine]:
    """Return why a deleted pod ended, and its last lines."""
    program = f"pod/{_recorded_pod(job, record)}/{record.container or PodRole.CLIENT}, deleted"
    lines = last_lines((record.log or "").splitlines(), tail)
    return [LogLine(program, line) for line in (f"{record.reason}: {record.message}", *lines)]


def _recorded_pod(job: FederatedJob, record: EndedPod) -> str:
    return pod_name(job.metadata.name, PodRole(record.role), record.index, record.ordinal, record.node or 0)


def followed_logs(source: ClusterJob, which: ProgramFilter, *, tail: int) -> Iterator[LogLine]:
    """Yield new lines until the job is finished, including those of pods that start later."""
    lines = queue.SimpleQueue[LogLine]()
    followers: dict[tuple[str, str], _Follower] = {}
    try:
        is_over = False
        is_first = True
        while not is_over:
            job = source.load()
            pods = source.cluster.pods(_selector(job, which))
            if is_first:
                started = [*filter(shown_containers, pods)]
                waits = not (is_finished(job.status) or job.spec.suspend)
                yield from saved_logs(job, which, tail=tail)
                yield from _deleted_logs(source, job, which, started, tail=tail, waits=waits)
            is_first = False
            for pod in pods:
                for container in shown_containers(pod):
                    if (key := (pod["metadata"]["uid"], container)) not in followers:
                        followers[key] = _Follower(source, pod, container, tail, lines.put)
            is_over = is_finished(job.status) and not any(follower.is_awaited() for follower in followers.values())
            # Pass lines on until it is time to look for new pods; at the end, until the queue is empty.
            deadline = time.monotonic() + LOOK_SECONDS
            with suppress(queue.Empty):
                while (left := deadline - time.monotonic()) > 0 or is_over:
                    yield lines.get(timeout=max(left, 0))
    finally:
        for follower in followers.values():
            follower.close()


class _Follower:
    """Reads the log of one container in a thread."""

    def __init__(
        self, source: ClusterJob, pod: Document, container: str, tail: int, put: Callable[[LogLine], None]
    ) -> None:
        self._pod = pod
        self._container = container
        self._is_closed = False
        url = f"{_url(source, pod, container, tail)}&follow=true"
        self._shutdown: Callable[[], None] = lambda: None
        self._thread = observed_thread(lambda: self._read(source, url, put))
        self._thread.start()

    def _read(self, source: ClusterJob, url: str, put: Callable[[LogLine], None]) -> None:
        try:
            with source.cluster.stream("GET", url, seconds=None) as response:
                self._shutdown = response.shutdown
                if self._is_closed:  # while connecting, when `close` had nothing to shut down
                    return
                for line in _lines(self._pod, self._container, response):
                    put(line)
        except ClusterError as error:
            if not self._is_closed and error.reason != "NotFound":
                warn(f"fedjob: cannot follow the log of pod {self._pod['metadata']['name']}: {error}")

    def is_awaited(self) -> bool:
        """Return whether more lines will come soon. Aggregators and servers outlast their job."""
        role = self._pod["metadata"]["labels"].get(ROLE_LABEL)
        return self._thread.is_alive() and role in {PodRole.CLIENT, PodRole.EVALUATOR}

    def close(self) -> None:
        self._is_closed = True
        with suppress(OSError, ValueError, RuntimeError):  # it has ended already
            self._shutdown()


def main_container(pod: Document) -> str:
    """Return the name of our container; a webhook may have put another one first."""
    names = [container["name"] for container in pod["spec"]["containers"]]
    program = next(
        (name for name in names if name in (PodRole.CLIENT, PodRole.AGGREGATOR, PodRole.RESULTS, PodRole.CODE)),
        names[0],
    )
    return str(pod["metadata"].get("annotations", {}).get(DEFAULT_CONTAINER) or program)


def shown_containers(pod: Document) -> list[str]:
    """Return the started containers whose logs matter: ours, and those that have failed or are not ready."""
    status = pod.get("status", {})
    main = main_container(pod)
    started = filter(_has_started, (*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())))
    return [item["name"] for item in started if item["name"] == main or not item.get("ready")]


def _url(source: ClusterJob, pod: Document, container: str, tail: int) -> str:
    query = {"container": container}
    if tail >= 0:
        query["tailLines"] = str(tail)
    return f"{source.cluster.path(PODS, pod['metadata']['name'])}/log?{urlencode(query)}"


def _lines(pod: Document, container: str, raw: Iterable[bytes]) -> Iterator[LogLine]:
    program = f"pod/{pod['metadata']['name']}/{container}"
    return (LogLine(program, line.decode(errors="replace").rstrip("\n")) for line in raw)


def _has_failures(status: FederatedJobStatus) -> bool:
    has_some = status.failed_attempts > 0 or any(row.failed for row in status.recent_rounds)
    return has_some or status.phase is Phase.FAILED


def failure_lines(failure: LoggedFailure) -> list[LogLine]:
    """Return the lines of a failure, each with its origin."""
    where = (
        f"client {failure.client}, round {failure.round}, attempt {failure.attempt}, {failure.at:%Y-%m-%dT%H:%M:%SZ}"
    )
    return [LogLine(where, line) for line in (f"{failure.reason}: {failure.message}", *failure.traceback.splitlines())]


def _has_started(container: Document) -> bool:
    states = [container.get(name, {}) for name in ("state", "lastState")]
    return any("running" in state or "terminated" in state for state in states)
