"""Compare round overhead with another checkout: ``python bench/compare_rounds.py OTHER``, after ``make init`` in both.

The speed of a shared machine changes within seconds, by more than most changes of the code do. So both checkouts start
the same job, and the two jobs take turns: one runs for a second while the other's processes are stopped. Pass this
checkout as ``OTHER`` to see the noise that remains.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from datetime import datetime
from itertools import pairwise, product
from pathlib import Path
from statistics import median
from typing import Any, Final

import psutil
from children import HERE
from machine import require_linux
from report import print_pairs
from rounds import GOALS, RUN_SECONDS, WARM_UP, trivial_manifest

from fedjob_operator.api.types import MAX_ROUNDS
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME

TURNS: Final = 12
"""Turns of each job in a pair."""
TURN_SECONDS: Final = 1.0


class PausedJob:
    """A `fedjob run` whose processes run only during `take_turn`."""

    def __init__(self, process: psutil.Process, log: Path) -> None:
        self._process, self._log = process, log
        self._turns: list[tuple[float, float]] = []

    def commits(self) -> list[float]:
        """Return the time of each commit."""
        lines = self._log.read_bytes().split(b"\n")[:-1] if self._log.exists() else []  # the last may be incomplete
        return [datetime.fromisoformat(json.loads(line)["committedAt"]).timestamp() for line in lines]

    def set_paused(self, *, paused: bool) -> None:
        """Stop or continue all its processes."""
        for process in (self._process, *self._process.children(recursive=True)):
            with suppress(psutil.NoSuchProcess):
                (process.suspend if paused else process.resume)()

    def take_turn(self) -> None:
        """Run for `TURN_SECONDS`."""
        self.set_paused(paused=False)
        began = time.time()
        time.sleep(TURN_SECONDS)
        self._turns.append((began, time.time()))
        self.set_paused(paused=True)

    def round_milliseconds(self) -> float:
        """Return the median duration of the rounds that began and ended within one turn."""
        commits = self.commits()
        turns = ([at for at in commits if began < at < ended] for began, ended in self._turns)
        return 1e3 * median(later - earlier for turn in turns for earlier, later in pairwise(turn))


def main() -> None:
    """Print, for each size of job, both medians and the ratio within the pairs."""
    require_linux()
    parser = argparse.ArgumentParser(description="Compare the round overhead of this checkout with another one's.")
    parser.add_argument("other", type=Path, help="folder of the other checkout")
    parser.add_argument("--clients", action="append", type=int, help="may be repeated [default: 3, 10 and 20]")
    parser.add_argument("--runs", type=int, default=5, help="pairs of jobs of each size [default: 5]")
    options = parser.parse_args()
    checkouts = {"other": options.other.resolve(), "this": HERE.parent}
    for clients, evaluate in product(options.clients or GOALS, (False, True)):
        manifest = trivial_manifest(clients, evaluate=evaluate)
        manifest["spec"]["rounds"] = MAX_ROUNDS
        pairs = [_pair(checkouts, manifest, reverse=run % 2 == 1) for run in range(options.runs)]
        print_pairs(f"{clients} clients, evaluation {'on' if evaluate else 'off'}", pairs)


def _pair(checkouts: dict[str, Path], manifest: dict[str, Any], *, reverse: bool) -> dict[str, float]:
    """Run one job of each checkout in turns, and return their milliseconds per round."""
    with ExitStack() as stack:
        labels = sorted(checkouts, reverse=reverse)
        jobs = {label: stack.enter_context(_started(checkouts[label], manifest)) for label in labels}
        for _, job in product(range(TURNS), jobs.values()):
            job.take_turn()
        return {label: job.round_milliseconds() for label, job in jobs.items()}


@contextmanager
def _started(checkout: Path, manifest: dict[str, Any]) -> Iterator[PausedJob]:
    """Start a job with the programs of a checkout, and pause it after the warm-up."""
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as name:
        folder = Path(name)
        (folder / "job.yaml").write_text(json.dumps(manifest), encoding="utf-8")  # JSON is YAML
        command = [str(checkout / ".venv/bin/python"), "-P", "-m", "fedjob", "run", "job.yaml", "--dir", "run"]
        log = folder / "output.log"
        with log.open("wb") as output, subprocess.Popen(command, cwd=folder, stdout=output, stderr=output) as process:
            job = PausedJob(psutil.Process(process.pid), folder / "run" / "aggregator" / ROUND_LOG_NAME)
            try:
                deadline = time.monotonic() + RUN_SECONDS
                while len(job.commits()) <= WARM_UP:
                    if process.poll() is not None or time.monotonic() > deadline:
                        sys.exit(f"bench: the job of {checkout} did not start:\n{log.read_text(encoding='utf-8')}")
                    time.sleep(0.1)
                job.set_paused(paused=True)
                yield job
            finally:
                if process.poll() is None:
                    job.set_paused(paused=False)
                    process.terminate()


if __name__ == "__main__":
    main()
