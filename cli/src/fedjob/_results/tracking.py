"""Pass the metrics of a job's rounds on to TensorBoard and MLflow, for ``--tensorboard`` and ``--mlflow``.

A *tracker* writes to one of them. During `fedjob run`, `Tracking` polls the run's round log in a thread and feeds the
trackers; `fedjob rounds` feeds them afterwards. Both libraries are optional, and imported only when used.
"""

import json
import os
import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from threading import Event as Flag
from typing import Any, Final, TypeAlias

from fedjob._errors import EXIT_USAGE, FedjobError, UsageError, file_errors
from fedjob._local.folder import RunFolder
from fedjob._manifest.fields import fields_of
from fedjob._observer import observed_thread, observer, warn
from fedjob._results.models import read_model
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_name
from fedjob_operator._core.state.result import resulting_model
from fedjob_operator._report.redaction import shown_spec
from fedjob_protocol.aggregator_api import RoundRecord

MAX_CLIENTS: Final = 50
"""Only clients below this index get curves. A limit per round would not bound them, as the participants change."""
LOOK_SECONDS: Final = 1.0
"""Polling interval for new rounds."""
MAX_PARAMETER: Final = 500
"""Longest value of a parameter, in characters."""
MAX_PARAMETERS: Final = 100
MAX_METRICS: Final = 1000
"""Maximum number of metrics in a request; these are MLflow's own limits."""
LAST_SECONDS: Final = 30.0
"""Timeout for the last rounds and the model, after the job was interrupted."""
QUIET_SECONDS: Final = 5.0
"""Delay before reporting an upload that outlasts the job."""


class EventFile:
    """A new event file for TensorBoard, in a folder. Its methods raise `FedjobError` if it cannot be written."""

    def __init__(self, folder: Path) -> None:
        from tensorboardX import SummaryWriter, record_writer  # noqa: PLC0415 - optional

        self.destination = str(folder)
        self._storage = _Storage()
        # tensorboardX hands every path that begins with "fedjob:" to our storage.
        record_writer.register_writer_factory("fedjob", self._storage)
        with file_errors(Path("/dev/shm"), exit_code=EXIT_USAGE):  # noqa: S108 - the semaphores of the writer's queue
            self._writer = SummaryWriter(f"fedjob:{folder}", max_queue=1000, filename_suffix=f".{os.getpid()}")

    def add(self, job: FederatedJob, records: Sequence[RoundRecord]) -> None:
        """Write the curves at some rounds."""
        for record in records:
            for tag, value in scalars(job, record):
                self._writer.add_scalar(tag, value, record.round, record.committed_at.timestamp())
        if self._storage.problem:
            self.finish()  # closes the file, and raises

    def finish(self, _job: FederatedJob | None = None, _model: Path | None = None) -> None:
        """Write the remaining events, and close the file."""
        self._writer.close()
        if self._storage.problem:
            raise FedjobError(f"{self._storage.problem}; free space or use another folder")


class _Storage:
    """The file of a `SummaryWriter`. tensorboardX calls these methods.

    A write error is stored in `problem`. Raising it would end the writer's thread, and its queue would then block.
    """

    problem: str | None = None

    def directory_check(self, url: str) -> None:
        _path_of(url).mkdir(parents=True, exist_ok=True)

    def open(self, url: str) -> "_Storage":
        self._file = _path_of(url).absolute().open("wb", buffering=0)
        return self

    def write(self, data: bytes) -> None:
        try:
            while data and not self.problem:
                written = self._file.write(data)  # an unbuffered file may take only a part
                data = data[written:]
        except OSError as error:
            self.problem = f"{self._file.name} cannot be written: {error.strerror or error}"

    def flush(self) -> None:
        """Do nothing: the file has no buffer."""

    def close(self) -> None:
        with file_errors(Path(self._file.name)):
            self._file.close()


def _path_of(url: str) -> Path:
    _scheme, _, path = url.partition(":")
    return Path(path)


class MlflowRun:
    """A run on an MLflow tracking server, with the spec and the digest of the job; created with the first round.

    Args:
        uri: The tracking server; empty means the variable ``MLFLOW_TRACKING_URI``.
        job: The job, whose name is that of the experiment.
        name: Name of the run.
    """

    def __init__(self, uri: str, job: FederatedJob, name: str) -> None:
        self.destination = uri or "MLflow"
        self._uri = uri
        self._job = job
        self._name = name
        self._client: Any = None
        self._run = ""

    def _check_server(self) -> None:
        """Raise soon if the server is gone. MLflow's client retries for minutes, which only suits a slow server."""
        from mlflow import get_tracking_uri  # noqa: PLC0415 - optional
        from mlflow.utils.credentials import get_default_host_creds  # noqa: PLC0415 - optional
        from mlflow.utils.rest_utils import http_request  # noqa: PLC0415 - optional

        uri = self._uri or get_tracking_uri()
        if uri.startswith(("http://", "https://")):
            limits = {"max_retries": 2, "timeout": 10}
            # The user's environment variables take precedence.
            unset = {
                key: value for key, value in limits.items() if f"MLFLOW_HTTP_REQUEST_{key.upper()}" not in os.environ
            }
            http_request(get_default_host_creds(uri), "/health", "GET", **unset)

    def _start(self) -> None:
        from mlflow import MlflowClient  # noqa: PLC0415 - optional
        from mlflow.entities import Param  # noqa: PLC0415 - optional

        client = MlflowClient(self._uri or None)
        job = self._job
        existing = client.get_experiment_by_name(job.metadata.name)
        experiment = existing.experiment_id if existing else client.create_experiment(job.metadata.name)
        self._run = client.create_run(experiment, run_name=self._name).info.run_id
        spec = shown_spec(job.spec)
        settings = [Param(_mlflow_name(path), json.dumps(value)[:MAX_PARAMETER]) for path, value in fields_of(spec)]
        for first in range(0, len(settings), MAX_PARAMETERS):
            client.log_batch(self._run, params=settings[first : first + MAX_PARAMETERS])
        client.log_dict(
            self._run, {"metadata": {"name": job.metadata.name, "uid": job.metadata.uid}, "spec": spec}, "job.json"
        )
        self._client = client

    def add(self, job: FederatedJob, records: Sequence[RoundRecord]) -> None:
        """Record the curves at some rounds."""
        from mlflow.entities import Metric  # noqa: PLC0415 - optional

        values = [
            Metric(_mlflow_name(name), value, int(record.committed_at.timestamp() * 1000), record.round)
            for record in records
            for name, value in scalars(job, record)
        ]
        with self._in_run():
            for first in range(0, len(values), MAX_METRICS):
                self._client.log_batch(self._run, metrics=values[first : first + MAX_METRICS])

    def finish(self, job: FederatedJob, model: Path | None) -> None:
        """Record the result and the digest, store the best model, and end the run."""
        status = job.status
        with self._in_run():
            if result := resulting_model(job):
                self._client.set_tag(self._run, "digest", result.digest)
            ended = {Phase.COMPLETE: "FINISHED", Phase.FAILED: "FAILED"}.get(status.phase, "KILLED")
            try:
                if model:
                    self._client.log_artifact(self._run, str(model), "model")
            except Exception as error:  # noqa: BLE001 - the library has no common class
                command = f"mlflow artifacts log-artifact -r {self._run} -a model -l {shlex.quote(str(model))}"
                warn(
                    f"fedjob: {self.destination} did not store the model: {_reason(error)}; upload it with `{command}`"
                )
                self._check_server()
            self._client.set_terminated(self._run, ended)

    @contextmanager
    def _in_run(self) -> Iterator[None]:
        """Create the run if there is none, and convert any error of the library, which has no common class for them."""
        try:
            self._check_server()
            if self._client is None:
                self._start()
            yield
        except Exception as error:
            raise FedjobError(f"{self.destination} cannot record the job: {_reason(error)}") from error


def _reason(error: Exception) -> str:
    return "it does not answer" if "Max retries exceeded" in str(error) else str(error).partition("\n")[0]


Tracker: TypeAlias = EventFile | MlflowRun
"""Receives the rounds of one job, each once."""


def check_trackers(events: Path | None, mlflow: str | None) -> None:
    """Check that the trackers of the options can be used.

    Raises:
        FedjobError: If a library is not installed, or the folder cannot be created.
    """
    for value, module, problem in (
        (events, "tensorboardX", "--tensorboard needs tensorboardX, from the extra [tensorboard]"),
        (mlflow, "mlflow", "--mlflow needs mlflow"),
    ):
        if value is not None and find_spec(module) is None:
            raise UsageError(f"{problem}: pip install {module}")
    if events is not None:
        with file_errors(events, exit_code=EXIT_USAGE):
            events.mkdir(parents=True, exist_ok=True)


def trackers_of(job: FederatedJob, name: str, events: Path | None, mlflow: str | None) -> list[Tracker]:
    """Return the trackers that the options ask for.

    Args:
        job: The job.
        name: Name of the run.
        events: ``--tensorboard``: parent folder of event files.
        mlflow: ``--mlflow``: the tracking server.

    Raises:
        FedjobError: If one cannot be used.
    """
    check_trackers(events, mlflow)
    trackers: list[Tracker] = []
    if events is not None:
        trackers.append(EventFile(events / name))
    if mlflow is not None:
        trackers.append(MlflowRun(mlflow, job, name))
    return trackers


class Tracking:
    """Passes the rounds of a run to trackers until `close`, in a thread, so that they never delay the job.

    If a tracker fails, it gets no more rounds, and the job continues.

    Args:
        folder: The run.
        trackers: The trackers.
    """

    def __init__(self, folder: RunFolder, trackers: Iterable[Tracker]) -> None:
        self._folder = folder
        self._trackers = list(trackers)
        self._next_round = 0
        self._has_ended = Flag()
        self._is_abandoned = Flag()
        self._thread = observed_thread(self._run)
        if self._trackers:
            self._thread.start()

    def wait(self) -> None:
        """Pass on the last rounds and the result, however long that takes, or until `abandon` is called."""
        if self._is_busy_after(QUIET_SECONDS):
            observer().notify(f"waiting for {self._destinations()} to store the results; Ctrl-C gives up")
        while self._is_busy_after(LOOK_SECONDS) and not self._is_abandoned.is_set():
            pass

    def abandon(self) -> None:
        """End the waiting, from any thread."""
        self._is_abandoned.set()

    def close(self) -> None:
        """Pass on the last rounds and the result for a limited time, and warn if that is not enough."""
        if self._is_busy_after(LAST_SECONDS):
            problem = f"stopped waiting for {self._destinations()}: the last rounds or the model may be missing there"
            warn(f"fedjob: {problem}; get them from {self._folder.path} with `fedjob rounds` and `fedjob model pull`")

    def _is_busy_after(self, seconds: float) -> bool:
        """Tell the thread that the job has ended, wait for it up to ``seconds``, and return whether it still works."""
        self._has_ended.set()
        if self._thread.is_alive() and not self._is_abandoned.is_set():
            self._thread.join(seconds)
        return self._thread.is_alive()

    def _destinations(self) -> str:
        return " and ".join(tracker.destination for tracker in self._trackers)

    def _run(self) -> None:
        while not self._has_ended.wait(LOOK_SECONDS):
            self._send_new_rounds()
        self._send_new_rounds()
        job = self._folder.load()
        model = None
        if kept := resulting_model(job):
            try:
                model = Path(read_model(self._folder, job, kept.round, kept.digest)[1])
            except FedjobError as error:
                warn(f"fedjob: the trackers get no model: {error}")
        self._for_each_tracker(lambda tracker: tracker.finish(job, model))

    def _send_new_rounds(self) -> None:
        with suppress(FedjobError):  # the next poll tries again
            job = self._folder.load()
            if not job.status.layout:  # its clients have no names yet
                return
            if records := self._folder.rounds(job, self._next_round):
                self._next_round += len(records)
                self._for_each_tracker(lambda tracker: tracker.add(job, records))

    def _for_each_tracker(self, call: Callable[[Tracker], None]) -> None:
        for tracker in list(self._trackers):
            try:
                call(tracker)
            except FedjobError as failure:
                self._trackers.remove(tracker)
                hint = "the job continues without it; `fedjob rounds` can record the rounds afterwards"
                warn(f"fedjob: {failure}; {hint}")


def _mlflow_name(name: str) -> str:
    """Return a name with the characters that MLflow allows: ``a[0].b`` becomes ``a.0.b``."""
    without_brackets = re.sub(r"\[(\d+)\]", r".\1", name)
    return re.sub(r"[^\w\-. :/]", "_", without_brackets, flags=re.ASCII)


def scalars(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, float]]:
    """Yield name and value of each curve at a round."""
    yield from _of_evaluation(job, record)
    if record.round > 0:
        yield from _of_training(record)


def _of_evaluation(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, float]]:
    """Yield the metrics of a round's model, their spread, and those of each client that has evaluated it."""
    for name, value in sorted((record.metrics or {}).items()):
        yield f"metrics/{name}", value
    for name, spread in sorted(record.spread.items()):
        yield f"spread/{name}/lowest", spread.lowest
        yield f"spread/{name}/highest", spread.highest
        yield f"spread/{name}/deviation", spread.deviation
    evaluations = [evaluation for evaluation in record.client_evaluations if evaluation.client < MAX_CLIENTS]
    for evaluation in sorted(evaluations, key=lambda evaluation: evaluation.client):
        client = client_name(job, evaluation.client)
        for name, value in sorted(evaluation.metrics.items()):
            yield f"evaluation/{client}/{name}", value


def _of_training(record: RoundRecord) -> Iterator[tuple[str, float]]:
    """Yield the figures of the round itself, and the training metrics of its clients."""
    yield "round/seconds", record.duration_seconds
    yield "round/examples", float(record.examples)
    yield "round/updates", float(len(record.contributors))
    yield "round/refused", float(len(record.refused))
    yield "round/failed", float(len(record.failed))
    if record.spending:
        yield "privacy/epsilon", record.spending.epsilon
    updates = [update for update in record.contributors if update.client < MAX_CLIENTS]
    for update in sorted(updates, key=lambda update: update.client):
        for name, value in sorted(update.metrics.items()):
            yield f"clients/{update.name}/{name}", value
