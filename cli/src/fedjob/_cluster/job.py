"""Read and control one job on a cluster, for all commands that take its name.

The API server has the job's status. Its aggregator has the rounds and models, and is reached through the API server's
proxy. A finished job has no aggregator, so an annotation asks the operator to start one for a while.
"""

import json
import math
import shlex
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import timedelta
from functools import partial
from typing import Any, Final
from urllib.parse import urlencode

from pydantic import ValidationError
from typing_extensions import override

from fedjob._cluster.client import UNREACHABLE, Cluster, parse_job, parsed
from fedjob._errors import ClusterError, FedjobError
from fedjob._local.http import ANSWER_SECONDS, BLOCK_BYTES
from fedjob._local.large_files import downloaded
from fedjob._observer import OnBytes, observer, option, warn
from fedjob_operator._adapters.kube.documents import CLAIMS, EVENTS, JOBS, PODS
from fedjob_operator._api.types import ConditionType, Document
from fedjob_operator._api.v1alpha1 import (
    JOB_UID_LABEL,
    READER_SECRET_ANNOTATION,
    ROLE_LABEL,
    FederatedJob,
)
from fedjob_operator._core.lifecycle.finished import SERVE_UNTIL
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._numerics.tensors import Block
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol.aggregator_api import LoggedFailure, LoggedFailures, RoundLog, RoundRecord

SERVED: Final = timedelta(minutes=10)
"""Time for which a finished job runs its aggregator again. A command that needs longer renews it."""
START_SECONDS: Final = 300.0
"""Time for that aggregator, or a model server, to get a running container. Its probe limits the rest of the start."""
LOOK_SECONDS: Final = 0.5
PAGE_ROUNDS: Final = 1000
"""Rounds that are read at a time."""
WATCH_SECONDS: Final = 20
"""Length of one watch; shorter than the silence that counts as a lost connection."""
OUTAGE_SECONDS: Final = 120.0
"""Time for which a watch waits for an API server that does not answer."""
MAX_PAGES: Final = 10_000


def _is_ready(pod: Document) -> bool:
    conditions = pod.get("status", {}).get("conditions", [])
    is_ready = any(item["type"] == "Ready" and item["status"] == "True" for item in conditions)
    return is_ready and "deletionTimestamp" not in pod["metadata"]


def _is_loading(pod: Document) -> bool:
    """Return whether a pod is in its first run, and its startup probe still waits, as while models are verified."""
    containers = pod.get("status", {}).get("containerStatuses", [])
    is_first_run = all("running" in item.get("state", {}) and not item.get("restartCount") for item in containers)
    return is_first_run and any(item.get("started") is False for item in containers)


def paged_rounds(read: Callable[[str], bytes], since: int = 0, limit: int | None = None) -> list[RoundRecord]:
    """Return an aggregator's round log; ``read`` returns its answer at a path."""
    records: list[RoundRecord] = []
    for _ in range(MAX_PAGES):
        raw = read(f"{routes.ROUNDS_PATH}?since={since}&limit={limit or PAGE_ROUNDS}")
        try:
            page = RoundLog.model_validate_json(raw)
        except ValidationError as error:
            raise ClusterError(f"the round log cannot be read: {error.error_count()} problems") from error
        records += page.rounds
        if limit or not page.more or not page.rounds:
            break
        since = records[-1].round + 1
    return records


class ClusterJob:
    """A job on a cluster, read like a `RunFolder`. Its rounds and models can be read while it has an aggregator.

    Args:
        cluster: The cluster.
        name: The job.
        starts_aggregator: Start the aggregator of a finished job to read its data.
    """

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        *,
        starts_aggregator: bool = False,
    ) -> None:
        # The arguments that name this job in a suggested command.
        self.target = name if cluster.namespace is None else f"{name} -n {cluster.namespace}"
        if cluster.named_context:
            self.target += f" --context {shlex.quote(cluster.named_context)}"
        self.cluster = cluster
        self.name = name
        self._starts_aggregator = starts_aggregator
        self._tokens: dict[str, str] = {}  # by the name of their Secret
        self._requested_at = utc_now()

    @override
    def __getstate__(self) -> dict[str, object]:
        return {**vars(self), "_tokens": {}}

    def load(self) -> FederatedJob:
        """Return the job."""
        return self.cluster.job(self.name)

    def versions(self, deadline: float = math.inf) -> Iterator[FederatedJob]:
        """Yield the job now and after each change, while the monotonic clock is before ``deadline``.

        Raises:
            ClusterError: If it is deleted, or the API server stays away.
        """
        known = self.load()
        last_contact = time.monotonic()
        yield known
        while (left := deadline - time.monotonic()) > 0:
            try:
                for job in self._watch(known.metadata.uid, math.ceil(min(left, WATCH_SECONDS))):
                    last_contact = time.monotonic()
                    if job.metadata.resource_version != known.metadata.resource_version:
                        known = job
                        yield job
            except ClusterError as error:
                if error.reason != UNREACHABLE or time.monotonic() - last_contact > OUTAGE_SECONDS:
                    raise
            time.sleep(max(min(LOOK_SECONDS, deadline - time.monotonic()), 0))

    def _watch(self, uid: str, seconds: int) -> Iterator[FederatedJob]:
        """Yield the versions of the job for some time."""
        deleted = ClusterError(f"job {self.name} was deleted before it had finished", reason="NotFound")
        if self.load().metadata.uid != uid:  # a watch is silent about a job that is gone already
            raise deleted
        query = urlencode({"watch": "true", "fieldSelector": f"metadata.name={self.name}", "timeoutSeconds": seconds})
        with self.cluster.stream("GET", f"{self.cluster.path(JOBS)}?{query}") as response:
            for event in map(parsed, response):
                if event.get("type") == "DELETED":
                    raise deleted
                if event.get("type") in {"ADDED", "MODIFIED"}:
                    yield parse_job(event["object"])

    def suspend(self) -> Document:
        """Suspend the job. A finished one stops its aggregator at once."""
        return self._patch({"metadata": {"annotations": {SERVE_UNTIL: None}}, "spec": {"suspend": True}})

    def delete(self) -> list[str]:
        """Delete the job, and return the volumes that are kept."""
        cluster = self.cluster
        uid = self.load().metadata.uid
        options = {"preconditions": {"uid": uid}, "propagationPolicy": "Background"}
        cluster.request("DELETE", cluster.path(JOBS, self.name), options)
        try:
            claims = cluster.items(cluster.path(CLAIMS), labelSelector=f"{JOB_UID_LABEL}={uid}")
        except ClusterError as error:
            warn(f"warning: job {self.name} is deleted, but its volumes may be kept; to list them, {error}")
            return []
        # Kubernetes deletes the claims that the job owns.
        kept = [claim["metadata"] for claim in claims if not claim["metadata"].get("ownerReferences")]
        return [f"persistentvolumeclaim/{meta['name']}" for meta in kept if "deletionTimestamp" not in meta]

    def _patch(self, changes: Document) -> Document:
        return self.cluster.request("PATCH", self.cluster.path(JOBS, self.name), changes)

    def is_running(self) -> bool:
        """Return true. Unlike a local run, the job has no process of its own that could be gone."""
        return True

    def continuation(self) -> str:
        """Return no command for continuing the job, since on a cluster its status message has that."""
        return ""

    def events(self, job: FederatedJob) -> list[Document]:
        """Return the Events about the job; none, with a warning, if the user may not list them."""
        try:
            return self.cluster.items(self.cluster.path(EVENTS), fieldSelector=f"involvedObject.uid={job.metadata.uid}")
        except ClusterError as error:
            if error.reason != "Forbidden":
                raise
            warn(f"warning: the timeline has no Events: {error}")
            return []

    def rounds(self, job: FederatedJob, since: int = 0, limit: int | None = None) -> list[RoundRecord]:
        """Read the round log, from a round on: all of it, or at most ``limit`` rounds."""
        return paged_rounds(lambda path: self._read(job, path), since, limit)

    def failures(self, job: FederatedJob) -> list[LoggedFailure]:
        """Return the last failures of clients; none without an aggregator."""
        if not self._starts_aggregator and self._aggregator(job) is None:
            return []
        return LoggedFailures.model_validate_json(self._read(job, routes.FAILURES_PATH)).failures

    def model(self, job: FederatedJob, round_number: int) -> tuple[Block, str]:
        """Return the model of a round and its path."""
        path = routes.model_path(round_number)
        return downloaded(partial(self._read, job, path)), path

    def start_aggregator(self, job: FederatedJob) -> Document:
        """Return the pod of the aggregator. For a finished job, start it and wait until it is ready.

        Raises:
            FedjobError: If no aggregator is ready, and none can be started.
        """
        refusal = None
        if is_finished(job.status):
            if job.status.start_time is None:
                raise ClusterError(f"job {self.name} never started a round: {job.status.phase}: {job.status.message}")
            try:
                self._request_aggregator()
            except FedjobError as failure:  # harmless if the aggregator is still running
                refusal = failure
        if pod := self._aggregator(job):
            return pod
        if refusal is not None:
            message = f"job {self.name} is finished and its aggregator has stopped; to start it again, {refusal}"
            raise ClusterError(message)
        if not is_finished(job.status):
            raise ClusterError(f"job {self.name}: no aggregator is ready; the job is {job.status.phase}")
        return self._wait_for_aggregator()

    def _request_aggregator(self) -> None:
        self._requested_at = utc_now()
        self._patch({"metadata": {"annotations": {SERVE_UNTIL: f"{self._requested_at + SERVED:%Y-%m-%dT%H:%M:%SZ}"}}})

    def _keep_aggregator(self) -> None:
        """Renew the request for the aggregator in time, also for a job that may finish meanwhile."""
        if self._starts_aggregator and utc_now() - self._requested_at > SERVED / 2:
            with suppress(FedjobError):  # the aggregator may stay anyway
                self._request_aggregator()

    def is_loading(self, job: FederatedJob, role: str) -> bool:
        """Return whether a pod of a role runs, and has not finished its start."""
        return any(map(_is_loading, self._pods(job, role)))

    def _wait_for_aggregator(self) -> Document:
        deadline = time.monotonic() + START_SECONDS
        shown = ""
        while (pod := self._aggregator(job := self.load())) is None:
            condition = job.status.condition(ConditionType.AGGREGATOR_READY)
            message = condition.message if condition else "the operator does not respond"
            is_lost = condition is not None and condition.reason == Reason.VOLUME_UNAVAILABLE
            is_late = time.monotonic() > deadline and not self.is_loading(job, PodRole.AGGREGATOR)
            if is_lost or (is_late and self._aggregator(job) is None):
                raise ClusterError(f"job {self.name} does not serve its model: {message}")
            # AggregatorReleased is left from the end of the job: the operator has not yet seen the request.
            if message != shown and condition and condition.reason != Reason.AGGREGATOR_RELEASED:
                observer().notify(f"waiting for {message}")
                shown = message
            self._keep_aggregator()
            time.sleep(LOOK_SECONDS)
        return pod

    def model_server(self, job: FederatedJob) -> Document:
        """Return the pod of a model server. They only start once the job is complete, so wait for the first.

        Raises:
            ClusterError: If the job is not complete, or no server gets ready.
        """
        problem = f"job {self.name} has no server that is ready"
        remedy = f"select a model with {option('--checkpoint')} to predict on this machine"
        deadline = time.monotonic() + START_SECONDS
        with observer().waiting(f"waiting for a model server of job {self.name}"):
            while not (servers := self.ready_pods(job, "server")):
                if not job.status.holds(ConditionType.COMPLETE):
                    raise ClusterError(f"{problem}: its servers start when it is complete; {remedy}")
                is_late = time.monotonic() > deadline and not self.is_loading(job, "server")
                if is_late and not self.ready_pods(job, "server"):
                    where = f"see the Deployment {self.name}-serve"
                    raise ClusterError(f"{problem} after {START_SECONDS:.0f} s; {where}, or {remedy}")
                time.sleep(LOOK_SECONDS)
        return servers[0]

    def _read(self, job: FederatedJob, path: str, write: Callable[[bytes], None] | None = None) -> bytes:
        """Read a path of the aggregator, and show the progress if that takes long.

        Raises:
            FedjobError: If there is no aggregator, or you may not read its credential.
        """
        pod = self.start_aggregator(job) if self._starts_aggregator else self._aggregator(job)
        if pod is None and not is_finished(job.status):
            raise ClusterError(f"no aggregator is ready; the job is {job.status.phase}")
        if pod is None:
            raise ClusterError(f"the aggregator has stopped; to start it again, use: fedjob model pull {self.target}")
        headers = {**self.credential(pod), **routes.VERSIONS}
        with observer().waiting(f"reading {path} of job {self.name}") as show:

            def on_bytes(received: int, expected: int | None) -> None:
                show(received, expected)
                self._keep_aggregator()

            return self.call(pod, routes.AGGREGATOR_PORT, path, headers=headers, on_bytes=on_bytes, write=write)

    def credential(self, pod: Document) -> dict[str, str]:
        """Return the header with which users call an aggregator or a model server."""
        secret = pod["metadata"].get("annotations", {}).get(READER_SECRET_ANNOTATION)
        if secret is None:
            raise ClusterError(f"pod {pod['metadata']['name']} is of an earlier fedjob; upgrade the operator")
        if secret not in self._tokens:
            self._tokens[secret] = self.cluster.token(secret)
        return {routes.TOKEN_HEADER: self._tokens[secret]}

    def _aggregator(self, job: FederatedJob) -> Document | None:
        """Return the leader among the ready aggregators, or any if the leader is not known."""
        leader = job.status.aggregator.leader if job.status.aggregator else None
        aggregators = self.ready_pods(job, PodRole.AGGREGATOR)
        return next((pod for pod in aggregators if leader in (None, pod["metadata"]["name"])), None)

    def ready_pods(self, job: FederatedJob, role: str) -> list[Document]:
        """Return the ready pods of a role, sorted by name."""
        return sorted(filter(_is_ready, self._pods(job, role)), key=lambda pod: str(pod["metadata"]["name"]))

    def _pods(self, job: FederatedJob, role: str) -> list[Document]:
        return self.cluster.pods(f"{JOB_UID_LABEL}={job.metadata.uid},{ROLE_LABEL}={role}")

    def call(
        self,
        pod: Document,
        port: int,
        path: str,
        *,
        headers: Mapping[str, str] | None = None,
        body: Any = None,
        files: Mapping[str, bytes] | None = None,
        on_bytes: OnBytes = lambda _received, _expected: None,
        write: Callable[[bytes], None] | None = None,
    ) -> bytes:
        """Send a request to a pod: POST with a ``body`` as JSON or ``files`` as a form, otherwise GET.

        If there is a ``write``, it gets the blocks of the answer, which is then not returned.
        """
        url = self.cluster.path(PODS, f"https:{pod['metadata']['name']}:{port}") + f"/proxy{path}"
        all_headers = {"Accept-Encoding": "identity", **(headers or {})}
        data = None
        if files:
            import urllib3  # noqa: PLC0415 - slow, and local runs do not need it

            data, all_headers["Content-Type"] = urllib3.encode_multipart_formdata(
                [("file", item) for item in files.items()]
            )
        elif body is not None:
            data = json.dumps(body).encode()
            all_headers["Content-Type"] = "application/json"
        method = "GET" if data is None else "POST"
        with self.cluster.stream(method, url, data, all_headers, seconds=ANSWER_SECONDS) as answer:
            received = bytearray()
            expected = answer.length_remaining
            take = write or received.extend
            size = 0
            for block in answer.stream(BLOCK_BYTES):
                take(block)
                size += len(block)
                on_bytes(size, expected)
        return bytes(received)
