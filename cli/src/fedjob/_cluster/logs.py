"""Read the logs of a job's pods, and the tracebacks of its failed clients."""

import queue
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final
from urllib.parse import urlencode

from fedjob._cluster.job import ClusterJob
from fedjob._errors import ClusterError, FedjobError
from fedjob._local.logs import LOOK_SECONDS, LogLine, ProgramFilter
from fedjob._observer import observed_thread, warn
from fedjob_operator.adapters.kube.documents import PODS
from fedjob_operator.api.status import FederatedJobStatus
from fedjob_operator.api.types import Document, Phase
from fedjob_operator.api.v1alpha1 import ROLE_LABEL
from fedjob_operator.core.conditions import is_finished
from fedjob_operator.core.observed import PodRole
from fedjob_protocol.aggregator_api import LoggedFailure

DEFAULT_CONTAINER: Final = "kubectl.kubernetes.io/default-container"


def pod_logs(source: ClusterJob, which: ProgramFilter, *, tail: int) -> Iterator[LogLine]:
    """Yield the last lines of each pod, and the tracebacks of failed clients."""
    job = source.load()
    failures: list[LoggedFailure] = []
    reads_failures = which.role in (None, PodRole.CLIENT) and _has_failures(job.status)
    if reads_failures or (is_finished(job.status) and which.role in (None, PodRole.AGGREGATOR)):
        try:
            source.start_aggregator(job)
            failures = source.failures(job) if reads_failures else []
        except (FedjobError, ValueError) as error:  # the logs of other pods can still be read
            warn(f"fedjob: {'cannot read the log of failures: ' if reads_failures else ''}{error}")
    yield from container_logs(source, which, tail=tail)
    for failure in failures:
        if which.index in (None, failure.client):
            yield from failure_lines(failure)


def container_logs(source: ClusterJob, which: ProgramFilter, *, tail: int) -> Iterator[LogLine]:
    """Yield the last lines of each pod."""
    for pod in filter(_has_started, source.cluster.pods(which.selector())):
        with _tolerated(pod), source.cluster.stream("GET", _url(source, pod, tail)) as response:
            yield from _lines(pod, response)


def followed_logs(source: ClusterJob, which: ProgramFilter, *, tail: int) -> Iterator[LogLine]:
    """Yield new lines until the job is finished, including those of pods that start later."""
    lines = queue.SimpleQueue[LogLine]()
    followers: dict[str, _Follower] = {}
    try:
        is_over = False
        while not is_over:
            is_over = is_finished(source.load().status)
            for pod in filter(_has_started, source.cluster.pods(which.selector())):
                if pod["metadata"]["uid"] not in followers:
                    followers[pod["metadata"]["uid"]] = _Follower(source, pod, tail, lines.put)
            is_over &= not any(follower.is_awaited() for follower in followers.values())
            deadline = time.monotonic() + LOOK_SECONDS
            with suppress(queue.Empty):
                while (left := deadline - time.monotonic()) > 0 or is_over:
                    yield lines.get(timeout=max(left, 0))
    finally:
        for follower in followers.values():
            follower.close()


class _Follower:
    """Reads the log of one pod in a thread."""

    def __init__(self, source: ClusterJob, pod: Document, tail: int, put: Callable[[LogLine], None]) -> None:
        self._pod, self._is_closed = pod, False
        self._shutdown: Callable[[], None] = lambda: None
        self._thread = observed_thread(lambda: self._read(source, f"{_url(source, pod, tail)}&follow=true", put))
        self._thread.start()

    def _read(self, source: ClusterJob, url: str, put: Callable[[LogLine], None]) -> None:
        try:
            with source.cluster.stream("GET", url, seconds=None) as response:
                self._shutdown = response.shutdown
                for line in _lines(self._pod, () if self._is_closed else response):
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


@contextmanager
def _tolerated(pod: Document) -> Iterator[None]:
    """Go on if only the log of this pod cannot be read."""
    try:
        yield
    except ClusterError as error:
        if error.reason == "Forbidden":
            raise
        if error.reason != "NotFound":
            warn(f"fedjob: cannot read the log of pod {pod['metadata']['name']}: {error}")


def _container(pod: Document) -> str:
    return str(pod["metadata"].get("annotations", {}).get(DEFAULT_CONTAINER) or pod["spec"]["containers"][0]["name"])


def _url(source: ClusterJob, pod: Document, tail: int) -> str:
    query = {"container": _container(pod), **({"tailLines": str(tail)} if tail >= 0 else {})}
    return f"{source.cluster.path(PODS, pod['metadata']['name'])}/log?{urlencode(query)}"


def _lines(pod: Document, raw: Iterable[bytes]) -> Iterator[LogLine]:
    program = f"pod/{pod['metadata']['name']}/{_container(pod)}"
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


def _has_started(pod: Document) -> bool:
    containers = pod.get("status", {}).get("containerStatuses", [])
    states = [container.get(name, {}) for container in containers for name in ("state", "lastState")]
    return any("running" in state or "terminated" in state for state in states)
