"""Call kubectl, and read jobs on a cluster through it.

Commands for a cluster use its login, and need no other program.
"""

import asyncio
import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any, Final, TypeAlias
from urllib.parse import urlencode

from pydantic import ValidationError

from fedjob import EXIT_USAGE, CommandError, answer, say, wants_json
from fedjob.child import request, waiting
from fedjob.folder import RunFolder
from fedjob_operator.api.problems import path_of
from fedjob_operator.api.types import ConditionType, Document
from fedjob_operator.api.v1alpha1 import (
    API_VERSION,
    JOB_UID_LABEL,
    PLURAL,
    READER_SECRET_ANNOTATION,
    ROLE_LABEL,
    FederatedJob,
)
from fedjob_operator.core.conditions import is_finished
from fedjob_operator.core.finished import SERVE_UNTIL
from fedjob_operator.core.observed import PodRole
from fedjob_protocol import routes
from fedjob_protocol.aggregator_api import LoggedFailure, LoggedFailures, RoundLog, RoundRecord
from fedjob_protocol.process import utc_now
from fedjob_protocol.reasons import Reason

RESOURCE: Final = "federatedjobs.fedjob.dev"
"""Full name of the resource; other projects use the same kind."""
ANSWER_SECONDS: Final = 30
"""Timeout of the API server."""
CALL_SECONDS: Final = 60
"""Timeout of kubectl, which may have to log in."""
PROXY_SECONDS: Final = 15.0
"""Timeout for the start of kubectl proxy."""
SERVED: Final = timedelta(minutes=10)
"""Time for which a finished job runs its aggregator again."""
START_SECONDS: Final = 300.0
"""Timeout for the start of that aggregator."""
LOOK_SECONDS: Final = 0.5
PAGE_ROUNDS: Final = 1000
"""Rounds that are read at a time."""
MAX_PAGES: Final = 10_000

_LOG_LINES: Final = re.compile(r"^[EIW][0-9]{4} .*\n?", re.MULTILINE)
"""Log lines of kubectl, which precede its error message."""
_FORBIDDEN: Final = re.compile(r'cannot (\w+) resource "([^"]+)" in API group "[^"]*" in the namespace "([^"]+)"')


@dataclass(frozen=True, slots=True, kw_only=True)
class Kubectl:
    """Kubectl for one namespace of one cluster; ``None`` means the current one."""

    namespace: str | None = None
    context: str | None = None

    def command(self, *arguments: str) -> list[str]:
        """Return a command line.

        Raises:
            CommandError: If kubectl is not installed.
        """
        found = shutil.which("kubectl")
        if found is None:
            raise CommandError("kubectl is not on PATH; commands for a cluster need it", exit_code=EXIT_USAGE)
        where = ["--namespace", self.namespace] if self.namespace else []
        where += ["--context", self.context] if self.context else []
        return [found, *where, *arguments]

    @property
    def current_namespace(self) -> str:
        """The namespace that commands without one use."""
        named = self.namespace or self.run("config", "view", "--minify", "--output=jsonpath={..namespace}")
        return named or "default"

    def run(self, *arguments: str, text: str | None = None) -> str:
        """Run kubectl and return its output.

        Raises:
            CommandError: If it fails, with its error message.
        """
        command = self.command(*arguments, f"--request-timeout={ANSWER_SECONDS}s")
        try:
            with waiting(f"waiting for kubectl {arguments[0]}"):
                done = subprocess.run(  # noqa: S603 - the user's own kubectl
                    command,
                    input=text,
                    capture_output=True,
                    text=True,
                    errors="replace",
                    check=False,
                    timeout=CALL_SECONDS,
                )
        except subprocess.TimeoutExpired:
            raise CommandError(f"kubectl {arguments[0]} timed out after {CALL_SECONDS} s") from None
        except OSError as error:
            raise CommandError(f"{command[0]} cannot be run: {error.strerror or error}") from error
        if done.returncode != 0:
            message = _LOG_LINES.sub("", done.stderr or done.stdout).strip()
            if re.search("connection .*refused", message):
                message = "no cluster answers at the address of your kubeconfig; see kubectl cluster-info"
            raise CommandError(_with_permission(f"kubectl: {message}"))
        return done.stdout

    def read(self, *arguments: str) -> Document:
        """Run kubectl and return its output, a JSON object.

        Raises:
            CommandError: If it fails, or prints something else.
        """
        return parsed(self.run(*arguments, "--output=json"))

    def show(self, *arguments: str, text: str | None = None) -> None:
        """Run kubectl, and print its output as a result of this command.

        Raises:
            CommandError: If it fails.
        """
        output = ["--output=json"] if wants_json() else []  # it replaces another --output in the arguments
        printed = self.run(*arguments, *output, text=text)
        answer(parsed(printed) if output else None, printed.strip())

    def job(self, name: str) -> FederatedJob:
        """Read a job.

        Raises:
            CommandError: If it cannot be read, or this version does not understand it.
        """
        return parse_job(self.run("get", RESOURCE, name, "--output=json"))

    def pods(self, selector: str) -> list[Document]:
        """Return the pods that a label selector matches."""
        items: list[Document] = self.read("get", "pods", f"--selector={selector}")["items"]
        return items

    @contextmanager
    def proxy(self) -> Iterator[Path]:
        """Run ``kubectl proxy`` and yield its socket, which only this user can open.

        Raises:
            CommandError: If it does not start.
        """
        with tempfile.TemporaryDirectory(prefix="fedjob-") as folder:
            socket, log = Path(folder) / "proxy", Path(folder) / "log"
            with log.open("wb") as output:
                child = subprocess.Popen(  # noqa: S603 - the user's own kubectl
                    self.command("proxy", f"--unix-socket={socket}"),
                    stdout=output,
                    stderr=output,
                    stdin=subprocess.DEVNULL,
                    start_new_session=True,
                )
            try:
                deadline = time.monotonic() + PROXY_SECONDS
                while not socket.exists():
                    if child.poll() is not None or time.monotonic() > deadline:
                        raise CommandError(f"kubectl proxy did not start: {log.read_text('utf-8', 'replace').strip()}")
                    time.sleep(0.02)
                socket.chmod(0o600)
                yield socket
            finally:
                child.terminate()
                child.wait()


def parsed(text: str | bytes) -> Document:
    """Parse a JSON object of the API server.

    Raises:
        CommandError: If it is something else.
    """
    try:
        document = json.loads(text)
    except ValueError:
        document = None
    if not isinstance(document, dict):
        shown = text if isinstance(text, str) else text.decode(errors="replace")
        raise CommandError(f"expected JSON from kubectl, but it printed {shown[:100]!r}")
    return document


def parse_job(text: str | bytes) -> FederatedJob:
    """Parse a job in the JSON of the API server.

    Raises:
        CommandError: If this version does not understand it.
    """
    try:
        return FederatedJob.from_document(parsed(text))
    except ValidationError as error:
        first = error.errors()[0]
        raise CommandError(f"this version cannot read the job: {path_of(first['loc'])}: {first['msg']}") from error


def _with_permission(message: str) -> str:
    """Return an error message of the API server, or the missing permission if that is the reason."""
    if not (missing := _FORBIDDEN.search(message)):
        return message
    verb, resource, namespace = missing.groups()
    return f"you need permission to {verb} {resource} in namespace {namespace}"


def _is_ready(pod: Document) -> bool:
    conditions = pod.get("status", {}).get("conditions", [])
    is_ready = any(item["type"] == "Ready" and item["status"] == "True" for item in conditions)
    return is_ready and "deletionTimestamp" not in pod["metadata"]


class ClusterJob:
    """A job on a cluster, read like a `RunFolder`. Its rounds and models can be read while it has an aggregator.

    Args:
        kubectl: The cluster.
        name: The job.
        proxy: Socket of a `Kubectl.proxy`.
        starts_aggregator: Start the aggregator of a finished job to read its data.
    """

    def __init__(self, kubectl: Kubectl, name: str, proxy: Path, *, starts_aggregator: bool = False) -> None:
        self.target = name if kubectl.namespace is None else f"{name} -n {kubectl.namespace}"
        self._kubectl, self._name, self._proxy = kubectl, name, proxy
        self._namespace = kubectl.current_namespace
        self._starts_aggregator = starts_aggregator
        self._headers: dict[str, dict[str, str]] = {}

    def load(self) -> FederatedJob:
        """Return the job."""
        path = f"/apis/{API_VERSION}/namespaces/{self._namespace}/{PLURAL}/{self._name}"
        return parse_job(self._request(path))

    def is_running(self) -> bool:
        """Return true: the description shows whether an operator runs the job."""
        return True

    def continuation(self) -> str:
        """Return nothing: the message of the job has the command."""
        return ""

    def events(self, job: FederatedJob) -> list[Document]:
        """Return the Events about the job."""
        return self._list("events", fieldSelector=f"involvedObject.uid={job.metadata.uid}")

    def rounds(self, job: FederatedJob, since: int = 0, limit: int | None = None) -> list[RoundRecord]:
        """Read the round log, from a round on: all of it, or at most ``limit`` rounds."""
        records: list[RoundRecord] = []
        for _ in range(MAX_PAGES):
            raw = self._read(job, f"{routes.ROUNDS_PATH}?since={since}&limit={limit or PAGE_ROUNDS}")
            try:
                page = RoundLog.model_validate_json(raw)
            except ValidationError as error:
                raise CommandError(f"the round log cannot be read: {error.error_count()} problems") from error
            records += page.rounds
            if limit or not page.more or not page.rounds:
                break
            since = records[-1].round + 1
        return records

    def failures(self, job: FederatedJob) -> list[LoggedFailure]:
        """Return the last failures of clients; none without an aggregator."""
        if not self._starts_aggregator and self._aggregator(job) is None:
            return []
        return LoggedFailures.model_validate_json(self._read(job, routes.FAILURES_PATH)).failures

    def model(self, job: FederatedJob, round_number: int) -> tuple[bytes, str]:
        """Return the model of a round and its path."""
        path = routes.model_path(round_number)
        return self._read(job, path), path

    def start_aggregator(self, job: FederatedJob) -> Document:
        """Return the pod of the aggregator. For a finished job, start it and wait until it is ready.

        Raises:
            CommandError: If no aggregator is ready, and none can be started.
        """
        refusal = None
        if is_finished(job.status):
            if job.status.start_time is None:
                raise CommandError(f"job {self._name} never started a round: {job.status.phase}: {job.status.message}")
            until = f"{SERVE_UNTIL}={utc_now() + SERVED:%Y-%m-%dT%H:%M:%SZ}"
            try:
                self._kubectl.run("annotate", RESOURCE, self._name, "--overwrite", until)
            except CommandError as failure:
                refusal = failure
        if found := self._aggregator(job):
            return found
        if refusal is not None:
            message = f"job {self._name} is finished and its aggregator has stopped; to start it again, {refusal}"
            raise CommandError(message)
        if not is_finished(job.status):
            raise CommandError(f"job {self._name}: no aggregator is ready; the job is {job.status.phase}")
        return self._wait_for_aggregator()

    def _wait_for_aggregator(self) -> Document:
        deadline, shown = time.monotonic() + START_SECONDS, ""
        while (found := self._aggregator(job := self.load())) is None:
            condition = job.status.condition(ConditionType.AGGREGATOR_READY)
            message = condition.message if condition else "the operator does not respond"
            is_lost = condition is not None and condition.reason == Reason.VOLUME_UNAVAILABLE
            if is_lost or time.monotonic() > deadline:
                raise CommandError(f"job {self._name} does not serve its model: {message}")
            if message != shown and condition and condition.reason != Reason.AGGREGATOR_RELEASED:
                say(f"waiting for {message}", stream=sys.stderr)
                shown = message
            time.sleep(LOOK_SECONDS)
        return found

    def _read(self, job: FederatedJob, path: str) -> bytes:
        """Read a path of the aggregator, and show the progress if that takes long.

        Raises:
            CommandError: If there is no aggregator, or you may not read its credential.
        """
        pod = self.start_aggregator(job) if self._starts_aggregator else self._aggregator(job)
        if pod is None and not is_finished(job.status):
            raise CommandError(f"no aggregator is ready; the job is {job.status.phase}")
        if pod is None:
            raise CommandError(f"the aggregator has stopped; to start it again, use: fedjob model pull {self.target}")
        uid = pod["metadata"]["uid"]
        if uid not in self._headers:
            secret = pod["metadata"]["annotations"][READER_SECRET_ANNOTATION]
            token = b64decode(self._kubectl.run("get", "secret", secret, "--output=jsonpath={.data.token}")).decode()
            version = str(routes.PROTOCOL_VERSION)
            self._headers = {uid: {routes.TOKEN_HEADER: token, routes.PROTOCOL_HEADER: version}}
        with waiting(f"reading {path} of job {self._name}") as on_bytes:
            return self.call(pod, routes.AGGREGATOR_PORT, path, headers=self._headers[uid], on_bytes=on_bytes)

    def _aggregator(self, job: FederatedJob) -> Document | None:
        """Return the leader among the ready aggregators, or any if the leader is not known."""
        leader = job.status.aggregator.leader if job.status.aggregator else None
        aggregators = self.ready_pods(job, PodRole.AGGREGATOR)
        return next((pod for pod in aggregators if leader in (None, pod["metadata"]["name"])), None)

    def ready_pods(self, job: FederatedJob, role: str) -> list[Document]:
        """Return the ready pods of a role, sorted by name."""
        pods = self._list("pods", labelSelector=f"{JOB_UID_LABEL}={job.metadata.uid},{ROLE_LABEL}={role}")
        return sorted(filter(_is_ready, pods), key=lambda pod: str(pod["metadata"]["name"]))

    def _list(self, kind: str, **selector: str) -> list[Document]:
        raw = self._request(f"/api/v1/namespaces/{self._namespace}/{kind}?{urlencode(selector)}")
        items: list[Document] = json.loads(raw)["items"]
        return items

    def call(self, pod: Document, port: int, path: str, **options: Any) -> bytes:
        """Send a request to a pod; see `request` for the options."""
        name = pod["metadata"]["name"]
        url = f"/api/v1/namespaces/{self._namespace}/pods/{name}:{port}/proxy{path}"
        return self._request(url, f"pod {name}", **options)

    def _request(self, path: str, program: str = "the API server", **options: Any) -> bytes:
        try:
            return asyncio.run(request(f"http://localhost{path}", program, socket=self._proxy, **options))
        except CommandError as error:
            raise CommandError(_with_permission(error.message)) from error


Source: TypeAlias = RunFolder | ClusterJob
"""A run on this machine or a job on a cluster, to read from."""


@contextmanager
def opened(target: str, kubectl: Kubectl | None) -> Iterator[Source]:
    """Yield a run on this machine, or a job on a cluster.

    Args:
        target: Folder of the run, or name of the job.
        kubectl: The cluster; ``None`` for a run.

    Raises:
        CommandError: If there is no such job on the cluster.
    """
    if kubectl is None:
        yield RunFolder(Path(target))
        return
    kubectl.job(target)  # logs in if necessary, and explains why there is no such job
    with kubectl.proxy() as proxy:
        yield ClusterJob(kubectl, target, proxy, starts_aggregator=True)
