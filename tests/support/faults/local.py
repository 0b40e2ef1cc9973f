"""Runs small local jobs with injected faults and collects the results."""

import json
import shutil
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path
from typing import Any, Final

import psutil

from fedjob_protocol._privacy.credentials import pod_environment
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME, checkpoint_name, state_name
from fedjob_protocol.config import ONE_THREAD
from tests.faults.evidence import NEVER, Evidence, StatusSeen, interrupted, lines_of, logged_rounds, printed_weights
from tests.support.faults.points import Fault, environment_of
from tests.support.runs import FEDJOB, Folder, environment, is_gone, manifest, write_manifest
from tests.support.waiting import wait_until

TRAINER: Final = "steady:Steady"
RUN_SECONDS: Final = 180.0
"""Deadline of a run, generous because the machine may be busy."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """A small job."""

    name: str
    spec: Mapping[str, Any]

    @property
    def document(self) -> dict[str, Any]:
        """Its manifest."""
        return manifest(self.name, **self.spec)

    def having(self, **fields: Any) -> "Job":
        """Return a copy with other spec fields."""
        return Job(name=self.name, spec={**self.spec, **fields})

    def slow(self, seconds: float) -> "Job":
        """Return a copy with a minimum training time. The model is unchanged."""
        return self.having(training={**self.spec["training"], "parameters": {"seconds": seconds}})

    def group(self, **fields: Any) -> "Job":
        """Return a copy with other fields in its only client group."""
        (group,) = self.spec["clientGroups"]
        return self.having(clientGroups=[{**group, **fields}])

    def policy(self, **fields: Any) -> "Job":
        """Return a copy with other round policy fields."""
        return self.having(roundPolicy={**self.spec["roundPolicy"], **fields})


def job(name: str, *, clients: int, rounds: int, bulk: int = 0, **fields: Any) -> Job:
    """Build a job with the steady trainer. Evaluation is off unless ``fields`` enable it."""
    spec = {
        "rounds": rounds,
        "seed": 7,
        "model": {"name": "steady", "parameters": {"bulk": bulk}},
        "training": {"learningRate": 0.05},
        "roundPolicy": {"deadlineSeconds": 60},
        "clientGroups": [{"name": "clients", "replicas": clients, "trainer": TRAINER, "backoffLimit": 20}],
        "evaluation": {"modes": []},
    }
    return Job(name=name, spec={**spec, **fields})


ALL_OF_THREE: Final = job(
    "all-of-three",
    clients=3,
    rounds=3,
    evaluation={"modes": ["Evaluator"]},
    objective={"metric": "loss", "mode": "Min"},
)
"""All clients take part; every model is evaluated, and the best is kept."""
THREE_OF_SIX: Final = job(
    "three-of-six", clients=6, rounds=3, roundPolicy={"clientsPerRound": 3, "deadlineSeconds": 60}
)
"""Half of the clients take part in each round."""
ALL_OF_TEN: Final = job("all-of-ten", clients=10, rounds=3)
"""Enough clients that some can be lost."""
LARGE_UPDATES: Final = job("large-updates", clients=2, rounds=2, bulk=150_000)
"""Updates of 600 kB, which arrive in pieces."""
SERVER_ADAM: Final = job("server-adam", clients=3, rounds=3, strategy={"name": "FedAdam"})
"""The aggregator keeps an optimizer's state beside each checkpoint."""
SPOOLED: Final = job("spooled", clients=5, rounds=2, strategy={"name": "MultiKrum", "parameters": {"byzantine": 1}})
"""All updates wait on disk until their round closes."""
JOBS: Final[dict[str, Job]] = {
    each.name: each for each in (ALL_OF_THREE, THREE_OF_SIX, ALL_OF_TEN, LARGE_UPDATES, SERVER_ADAM, SPOOLED)
}


def prepare(root: Path, what: Job) -> Path:
    """Make a folder with the manifest of a job and its trainer; return the manifest."""
    root.mkdir(parents=True, exist_ok=True)
    shutil.copy(Path(__file__).with_name("steady.py"), root)
    return write_manifest(root, what.document)


class LiveJob:
    """A job that is being run, resumed as often as `fedjob run` is killed.

    Args:
        root: Folder of the test.
        what: The job.
        faults: Faults to inject.
        between: Hook applied to the run's folder before it is resumed.
    """

    def __init__(
        self,
        root: Path,
        what: Job,
        faults: tuple[Fault, ...] = (),
        between: Callable[["LiveJob"], None] = lambda _: None,
    ) -> None:
        self.root = root
        self.folder = Folder(root / "run")
        self._file = prepare(root, what)
        self._environment = environment(PYTHONUNBUFFERED="1", **ONE_THREAD, **environment_of(faults, root))
        self._faults = faults
        self._between = between
        self._process = self._start()

    @property
    def output(self) -> str:
        """The combined output of all `fedjob run` processes."""
        return (self.root / "output").read_text(encoding="utf-8")

    def living(self, *names: str) -> list[psutil.Process]:
        """Return the running processes, optionally filtered by name."""
        found = []
        for call in self.calls():
            if call["point"] == "start" and (not names or call["program"] in names):
                with suppress(psutil.NoSuchProcess):
                    found.append(psutil.Process(call["pid"]))
        return [process for process in found if not is_gone(process)]

    def happened(self) -> int:
        """Return the number of faults triggered so far."""
        files = [self.root / f"fuse-{number}" for number in range(len(self._faults))]
        return sum(file.stat().st_size for file in files if file.exists())

    def calls(self) -> list[dict[str, Any]]:
        """Return the calls that the programs recorded."""
        return lines_of(self.root / "calls")

    def until(self, condition: Callable[[], object], what: str) -> None:
        """Wait for something that happens while it runs."""
        wait_until(lambda: condition() or self._process.poll() is not None, what)
        assert condition(), f"the run ended before: {what}; it printed:\n{self.output}"

    def kill(self) -> None:
        """Kill `fedjob run` itself."""
        self._process.kill()

    def until_gone(self) -> None:
        """Wait until all its programs have ended."""
        wait_until(lambda: not self.living(), "the end of all programs")

    def finish(self) -> int:
        """Resume the run after every kill, and return the final exit code."""
        deadline = time.monotonic() + RUN_SECONDS
        while True:
            try:
                code = self._process.wait(deadline - time.monotonic())
            except subprocess.TimeoutExpired:
                raise AssertionError(f"still running after {RUN_SECONDS:g} s; it printed:\n{self.output}") from None
            if code >= 0:
                return code
            self._between(self)
            self._process = self._start()

    def stop(self) -> None:
        """Stop all processes, regardless of the test's outcome."""
        for process in self.living():
            with suppress(psutil.NoSuchProcess):
                process.kill()
        self._process.kill()
        self._process.wait()

    def _start(self) -> subprocess.Popen[bytes]:
        resume = ["--resume"] if (self.root / "run" / "job.json").exists() else []
        with (self.root / "output").open("ab") as output:
            return subprocess.Popen(
                [FEDJOB, "run", self._file, "--dir", self.root / "run", *resume],
                env=self._environment,
                cwd=self.root,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The result of a run."""

    root: Path
    """Folder of the test."""
    evidence: Evidence
    happened: int
    """Number of faults triggered."""
    exit: int
    output: str
    calls: list[dict[str, Any]] = field(repr=False)

    def count(self, point: str, program: str = "fedjob") -> int:
        """Return the number of calls to a program's fault point."""
        return sum((call["point"], call["program"]) == (point, program) for call in self.calls)

    def answers(self, point: str) -> list[str | None]:
        """Return the error codes of the faulty uploads, with ``None`` for a success."""
        return [call["code"] for call in self.calls if call["point"] == point]


def run(
    root: Path,
    what: Job,
    *faults: Fault,
    meanwhile: Callable[[LiveJob], None] = lambda _: None,
    between: Callable[[LiveJob], None] = lambda _: None,
) -> Outcome:
    """Run a job to completion.

    Args:
        root: Folder of the test.
        what: The job.
        faults: Faults to inject into the programs.
        meanwhile: Hook that disturbs the programs from outside while the job runs.
        between: Hook applied to the folder before the job is resumed.
    """
    live = LiveJob(root, what, faults, between)
    try:
        meanwhile(live)
        code = live.finish()
        live.until_gone()
        return Outcome(
            root=root,
            evidence=gather(live),
            happened=live.happened(),
            exit=code,
            output=live.output,
            calls=live.calls(),
        )
    finally:
        live.stop()


def gather(live: LiveJob) -> Evidence:
    """Collect the results of a finished run."""
    folder, calls = live.folder, live.calls()
    rounds = tuple(logged_rounds(folder.path / "aggregator" / ROUND_LOG_NAME))
    trainings = lines_of(live.root / "trainings")
    return Evidence(
        status=folder.status(),
        history=tuple(
            StatusSeen(call["term"], call["committed"], call["size"]) for call in calls if call["point"] == "status"
        ),
        rounds=rounds,
        trainings=Counter((note["client"], note["round"]) for note in trainings),
        died=interrupted(trainings, dict(_deaths(calls)), rounds),
        writes=folder.writes(),
        leftovers=(*map(str, live.living()), *stray_files(folder.path)),
        texts={path.name: path.read_text(encoding="utf-8", errors="replace") for path in _texts(live)},
        secrets=dict(chain(_tokens(calls), printed_weights(folder.path / "aggregator"))),
    )


def _deaths(calls: list[dict[str, Any]]) -> Iterator[tuple[int, float]]:
    """Return the wall-clock times at which processes were killed, directly or with their `fedjob run`."""
    offset = time.time() - time.monotonic()
    ends = {call["ended"]: call for call in calls if call["point"] == "end"}
    starts = [call for call in calls if call["point"] == "start"]
    for start in starts:
        resumed = (call["at"] for call in starts if call["program"] == "fedjob" and call["at"] > start["at"])
        end = ends.get(start["pid"], {"code": None, "at": next(resumed, NEVER)})
        if end["code"] != 0:
            yield start["pid"], end["at"] + offset


def _texts(live: LiveJob) -> list[Path]:
    return [live.root / "output", *sorted((live.folder.path / "logs").glob("*.log"))]


def stray_files(folder: Path) -> list[str]:
    """List temporary files and unreferenced checkpoints."""
    aggregator = folder / "aggregator"
    found = [*folder.rglob("*.tmp"), *folder.rglob("*.new"), *_forgotten(aggregator)]
    return [str(path.relative_to(folder)) for path in found]


def _forgotten(aggregator: Path) -> list[Path]:
    try:
        content = json.loads((aggregator / "manifest.json").read_bytes())
    except (FileNotFoundError, ValueError):  # a fault may have damaged it, so the references are unknown
        return []
    kept = {content[name]["round"] for name in ("committed", "previous", "best") if content.get(name)}
    names = {Path(name(number)).name for number in kept for name in (checkpoint_name, state_name)}
    return [path for path in (aggregator / "checkpoints").iterdir() if path.name not in names]


def _tokens(calls: list[dict[str, Any]]) -> Iterator[tuple[str, str]]:
    tokens = [call["token"] for call in calls if call["point"] == "token"]
    for number, job_key in enumerate(tokens):
        yield f"job key {number}", job_key
        for role in ("aggregator", "client"):
            yield from ((f"{role}'s {name}", value) for name, value in pod_environment(job_key, role, 0).items())
