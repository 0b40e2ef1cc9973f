"""Measures a local job's recovery time after a kill, with normally started programs.

The job has three clients that train for 0.2 s. Each kill happens at a seeded time within a round:

- `fedjob run` is killed and started again: seconds from its start to its first write, and to the next committed round.
- The aggregator is killed: seconds from the kill to the next committed round.
- A required client is killed: the same.

    python -m tests.faults.recovery [--times 20] [--json FILE]
"""

import argparse
import json
import random
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from fedjob_protocol.aggregator_api import ROUND_LOG_NAME
from tests.support.faults.local import ALL_OF_THREE, prepare
from tests.support.faults.points import FOLDER_VARIABLE
from tests.support.runs import LiveRun
from tests.support.waiting import wait_until

Goals = Mapping[str, float | None]
"""Target seconds by measurement, or `None` for no target."""
Measure = Callable[[int, int], dict[str, list[float]]]
"""Takes the number of kills of each kind and a seed, and returns the seconds by measurement."""
TRAINING_SECONDS: Final = 0.2
ROUND_SECONDS: Final = 0.25
JOB: Final = ALL_OF_THREE.slow(TRAINING_SECONDS).group(backoffLimit=1000).having(rounds=1_000_000)
GOALS: Final[Goals] = {
    "operator killed, from its start to its first write": 5.0,
    "operator killed, from its start to the next committed round": None,
    "aggregator killed, from the kill to the next committed round": 15.0,
    "client killed, from the kill to the next committed round": float(JOB.spec["roundPolicy"]["deadlineSeconds"]),
}


def percentile(values: list[float], share: float) -> float:
    """Return the nearest-rank percentile."""
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, max(0, -int(-share * len(ordered) // 1) - 1))]


def rows(found: dict[str, list[float]], goals: Goals) -> dict[str, dict[str, float | None]]:
    """Return p50 and p95 by measurement."""
    return {
        name: {
            "times": len(values),
            "p50Seconds": round(percentile(values, 0.5), 3),
            "p95Seconds": round(percentile(values, 0.95), 3),
            "goalSeconds": goals[name],
        }
        for name, values in found.items()
    }


def measure_and_report(description: str, measure: Measure, goals: Goals) -> int:
    """Parse the arguments, measure, print the results and optionally add them to a JSON file.

    Returns:
        1 if a goal is missed, otherwise 0.
    """
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--times", type=int, default=20, help="kills of each kind [default: 20]")
    parser.add_argument("--seed", type=int, default=1, help="seed for kill times [default: 1]")
    parser.add_argument("--json", type=Path, metavar="FILE", help="add the figures to those in FILE")
    options = parser.parse_args()
    found = rows(measure(options.times, options.seed), goals)
    for name, row in found.items():
        spread = f"p50 {row['p50Seconds']:.2f} s  p95 {row['p95Seconds']:.2f} s"
        print(f"{name:<84} n={row['times']} {spread}  goal {row['goalSeconds']}")
    if options.json:
        others = json.loads(options.json.read_bytes()) if options.json.exists() else {}
        options.json.write_text(json.dumps(others | found, indent=1) + "\n", encoding="utf-8")
    return int(any(row["goalSeconds"] is not None and row["p95Seconds"] > row["goalSeconds"] for row in found.values()))


class Endless:
    """A job that runs indefinitely.

    Args:
        log: Its round log.
        moments: Random generator for kill times.
    """

    def __init__(self, log: Path, moments: random.Random) -> None:
        self._log = log
        self._moments = moments

    def rounds(self) -> int:
        """Return the number of committed rounds."""
        return self._log.read_bytes().count(b"\n") if self._log.exists() else 0

    def moment(self) -> int:
        """Wait for two more rounds plus part of a round, and return the round count."""
        before = self.rounds()
        wait_until(lambda: self.rounds() > before + 2, "two more rounds")
        time.sleep(self._moments.uniform(0.0, ROUND_SECONDS))
        return self.rounds()

    def until(self, began: float, condition: Callable[[], object]) -> float:
        """Wait for a condition and return the seconds elapsed since the start time."""
        wait_until(condition, "the next write or round", pause=0.002)
        return time.monotonic() - began


class Measured(Endless):
    """An endless job on this machine.

    Args:
        folder: The job's folder.
        seed: Seed for kill times.
    """

    def __init__(self, folder: Path, seed: int) -> None:
        super().__init__(folder / "run" / "aggregator" / ROUND_LOG_NAME, random.Random(seed))
        self._folder = folder
        self._file = prepare(folder, JOB)
        self.run = self._start()

    def operator(self) -> tuple[float, float]:
        """Kill and restart `fedjob run`. Return the seconds to its first write and to the next round."""
        self.moment()
        self.run.signal(signal.SIGKILL)
        self.run.process.wait()
        writes, rounds = self.run.folder.writes(), self.rounds()
        began = time.monotonic()
        self.run = self._start("--resume")
        wrote = self.until(began, lambda: self.run.folder.writes() > writes)
        return wrote, self.until(began, lambda: self.rounds() > rounds)

    def program(self, name: str) -> float:
        """Kill a program and return the seconds to the next round."""
        rounds = self.moment()
        began = time.monotonic()
        self.run.programs()[name].kill()
        return self.until(began, lambda: self.rounds() > rounds)

    def close(self) -> None:
        """End the job."""
        self.run.signal(signal.SIGTERM)
        self.run.finish()

    def _start(self, *arguments: str) -> LiveRun:
        settings = {FOLDER_VARIABLE: str(self._folder)}
        return LiveRun(self._file, self._folder / "run", *arguments, settings=settings)


def measure(times: int, seed: int) -> dict[str, list[float]]:
    """Return the times in seconds, by measurement."""
    first, again, aggregator, client = GOALS
    found: dict[str, list[float]] = {name: [] for name in GOALS}
    with tempfile.TemporaryDirectory(prefix="fedjob-recovery-") as folder:
        measured = Measured(Path(folder) / "job", seed)
        for number in range(times):
            wrote, committed = measured.operator()
            found[first].append(wrote)
            found[again].append(committed)
            found[aggregator].append(measured.program("aggregator"))
            found[client].append(measured.program(f"client-{number % 3}"))
        measured.close()
    return found


if __name__ == "__main__":
    sys.exit(measure_and_report("Measure how soon a job goes on after something was killed.", measure, GOALS))
