"""Run a job of sleeping trainers with `fedjob run`, and read its status and the trainers' own logs."""

import json
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, TypeVar

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import Utilization

TIMEOUT_SECONDS: Final = 600.0
STOP_SECONDS: Final = 30.0
POLL_SECONDS: Final = 0.1

Found = TypeVar("Found")


@dataclass(frozen=True, slots=True, kw_only=True)
class Training:
    """One line of a trainer's log. It writes one at the start of a training, and one at the end."""

    client: int
    pid: int
    round: int
    began: float
    ended: float | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Busy:
    """The share of the pods' time that went into training."""

    logged: float
    """By the trainers' logs, from the start of the first training to the end of the last."""
    reported: Utilization
    """By the job's status."""

    def text(self) -> str:
        """Format both figures, with the status's largest cause of waiting."""
        status = "unknown" if self.reported.busy is None else f"{self.reported.busy:.0%}, {self.reported.cause}"
        return f"{self.logged:.0%} busy (status: {status})"


@dataclass(frozen=True, slots=True)
class Run:
    """A running job."""

    folder: Path
    process: subprocess.Popen[bytes]

    def status(self) -> FederatedJobStatus:
        """Return the status as it was written last."""
        return FederatedJobStatus.model_validate(json.loads((self.folder / "run/job.json").read_bytes())["status"])

    def trainings(self) -> list[Training]:
        """Return the complete lines of the trainers' logs."""
        logs = [path.read_bytes() for path in (self.folder / "trainings").iterdir()]
        return [Training(**json.loads(line)) for log in logs for line in log.split(b"\n")[:-1]]

    def wait_for(self, find: Callable[[], Found | None], what: str) -> Found:
        """Return the first result of a function that is not empty; exit if the job ends before that."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            has_ended = self.process.poll() is not None
            if found := find():
                return found
            if has_ended or time.monotonic() > deadline:
                output = (self.folder / "output").read_text(encoding="utf-8", errors="replace")
                sys.exit(f"bench: waited in vain for {what}:\n{output[-2000:]}")
            time.sleep(POLL_SECONDS)


def group(name: str, replicas: int, **fields: Any) -> dict[str, Any]:
    """Return a group of sleeping trainers, by default with a process for each."""
    return {"name": name, "replicas": replicas, "trainer": "sleeper:Sleeper", "clientsPerPod": 1, **fields}


@contextmanager
def running(
    spec: Mapping[str, Any], step_seconds: Mapping[str, float], *, evaluator_seconds: float = 0.0
) -> Iterator[Run]:
    """Start a job in a temporary folder, and interrupt it at the end of the block. ``step_seconds`` are by group."""
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as name:
        folder = Path(name)
        for part in ("code", "trainings"):
            (folder / part).mkdir()
        shutil.copy(Path(__file__).with_name("sleeper.py"), folder / "code")
        log = str(folder / "trainings")
        parameters = {"log": log, "stepSeconds": step_seconds, "evaluatorSeconds": evaluator_seconds}
        defaults = {"model": {"name": "sleeper", "parameters": parameters}, "evaluation": {"modes": []}}
        job = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": "busy"}}
        (folder / "code/job.json").write_text(json.dumps({**job, "spec": {**defaults, **spec}}), encoding="utf-8")
        command = [sys.executable, "-m", "fedjob", "run", "job.json", "--dir", str(folder / "run")]
        with (folder / "output").open("wb") as output:
            process = subprocess.Popen(
                command, cwd=folder / "code", stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )
        try:
            yield Run(folder, process)
        finally:
            _interrupt(process)


def _interrupt(process: subprocess.Popen[bytes]) -> None:
    process.send_signal(signal.SIGINT)
    try:
        process.wait(STOP_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def measure(spec: Mapping[str, Any], step_seconds: Mapping[str, float], *, evaluator_seconds: float = 0.0) -> Busy:
    """Run a job to its end, and return how busy its pods were."""
    with running(spec, step_seconds, evaluator_seconds=evaluator_seconds) as run:
        run.wait_for(lambda: run.process.poll() == 0, "the job to complete")
        spans = [(each.began, each.ended) for each in run.trainings() if each.ended is not None]
        reported = run.status().utilization or Utilization()
    pods = sum(len(range(0, each["replicas"], each["clientsPerPod"])) for each in spec["clientGroups"])
    seconds = max(ended for _, ended in spans) - min(began for began, _ in spans)
    return Busy(logged=sum(ended - began for began, ended in spans) / (pods * seconds), reported=reported)
