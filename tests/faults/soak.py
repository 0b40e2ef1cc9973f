"""Soak test that kills or pauses a process of a local job every few seconds: ``make soak``.

Several jobs run concurrently until the time is up and enough have finished; one extra job runs undisturbed. Every few
seconds, a random process of the others is killed or paused, and a killed `fedjob run` is resumed. At the end, every job
must be Complete with the models of an undisturbed run, long-lived processes must have stable memory use, and no process
or temporary file may remain.

Memory is the resident set size, sampled once a second. For each process that ran for a minute, the median from seconds
15 to 30 is compared with the median of its last 15 seconds.

    python -m tests.faults.soak [--minutes 30] [--seed 1]

With ``--simulated-hours 10`` it disturbs the operator instead, on a cluster in memory and for that many hours of
virtual time, one seed after the other (`tests.unit.operator.adapters.kube.test_simulation`).
"""

import argparse
import logging
import random
import signal
import statistics
import sys
import tempfile
import time
import traceback
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import psutil

from tests.support.faults.local import ALL_OF_THREE, THREE_OF_SIX, Job, prepare, stray_files
from tests.support.faults.points import FOLDER_VARIABLE
from tests.support.runs import LiveRun, is_gone
from tests.support.waiting import wait_until
from tests.unit.operator.adapters.kube.test_simulation import play

JOBS: Final = 10
"""Minimum number of jobs."""
BESIDE: Final = 2
"""Number of concurrent jobs."""
FAULT_SECONDS: Final = 5.0
STOP_SECONDS: Final = 3.0
"""How long a process is stopped."""
TRAINING_SECONDS: Final = 0.4
"""Training time, long enough for faults to hit rounds in progress."""
ROUND_SECONDS: Final = 0.9
"""Approximate duration of a disturbed round, used to choose the number of rounds."""
BASELINE_SECONDS: Final = 300.0
LAST_SECONDS: Final = 300.0
"""Timeout for the jobs that are still running when the time is up."""
SETTLED: Final = (15.0, 30.0)
LAST: Final = 15.0
LONG_LIFE: Final = 60.0
FLAT_BYTES: Final = 8 << 20
"""Maximum allowed memory growth of a process."""
LOOK_SECONDS: Final = 0.05
KINDS: Final = (ALL_OF_THREE, THREE_OF_SIX)
FAULTS: Final = (
    "fedjob killed",
    "aggregator killed",
    "client killed",
    "several killed",
    "client stopped",
    "aggregator stopped",
)
DEATH_SECONDS: Final = 10.0


@dataclass(slots=True)
class Memory:
    """Memory samples of one process."""

    name: str
    began: float
    looks: list[tuple[float, int]] = field(default_factory=list)
    """Age in seconds, and resident bytes."""

    @property
    def life(self) -> float:
        """Seconds from the start to the last sample."""
        return self.looks[-1][0] if self.looks else 0.0

    def settled(self) -> float:
        """Resident bytes after startup."""
        return statistics.median(size for age, size in self.looks if SETTLED[0] <= age <= SETTLED[1])

    def last(self) -> float:
        """Resident bytes at the end."""
        return statistics.median(size for age, size in self.looks if age >= self.life - LAST)


class Soaked:
    """One job that is resumed as often as it is killed.

    Args:
        root: Its folder.
        job: The job's manifest.
    """

    def __init__(self, root: Path, job: Job) -> None:
        self.root = root
        self.job = job
        self.resumes = 0
        self.seen: set[psutil.Process] = set()
        self._file = prepare(root, job)
        self.run = self._start()

    def code(self) -> int | None:
        """Return the exit code once the job has finished. Resume the job if it was killed."""
        code = self.run.process.poll()
        if code is not None and code < 0:
            self.resumes += 1
            self.run = self._start("--resume" if (self.root / "run" / "job.json").exists() else "")
            return None
        return code

    def programs(self) -> dict[str, psutil.Process]:
        """Return the running processes by name, including `fedjob run`."""
        programs = self.run.programs()
        with suppress(psutil.NoSuchProcess):
            programs["fedjob"] = psutil.Process(self.run.process.pid)
        self.seen.update(programs.values())
        return programs

    def _start(self, *arguments: str) -> LiveRun:
        settings = {FOLDER_VARIABLE: str(self.root)}
        return LiveRun(self._file, self.root / "run", *filter(None, arguments), settings=settings)


class Soak:
    """A complete soak test.

    Args:
        folder: Parent folder of the jobs.
        minutes: Duration of fault injection.
        seed: Seed for the faults.
    """

    def __init__(self, folder: Path, *, minutes: float, seed: int) -> None:
        self._folder = folder
        self._seconds = 60.0 * minutes
        self._random = random.Random(seed)
        self._rounds = max(int(self._seconds * BESIDE / JOBS / ROUND_SECONDS), 3)
        self._stopped: list[tuple[float, psutil.Process]] = []
        self._memory: dict[psutil.Process, Memory] = {}
        self._started = 0
        self.running: list[Soaked] = []
        self.problems: list[str] = []
        self.faults: Counter[str] = Counter()
        self.complete = 0
        self.resumes = 0
        self._seen: set[psutil.Process] = set()
        self._baseline = {kind.name: self._undisturbed(kind) for kind in KINDS}
        self.alone = Soaked(folder / "alone", self._slow(ALL_OF_THREE).having(rounds=1_000_000))

    def soak(self) -> None:
        """Run until the time is up and enough jobs have finished."""
        began = time.monotonic()
        next_fault, next_look = began + FAULT_SECONDS, began
        while True:
            now = time.monotonic()
            is_active = now < began + self._seconds and not self.problems
            if now > began + self._seconds + LAST_SECONDS:
                self.problems.append(f"{len(self.running)} jobs did not end within {LAST_SECONDS:g} s")
                break
            self._collect()
            while len(self.running) < BESIDE and (is_active or self._lacks_jobs()):
                self._begin()
            if not self.running:
                break
            self._wake(now)
            if is_active and now >= next_fault:
                next_fault += FAULT_SECONDS
                self._inject_fault(now)
            if now >= next_look:
                next_look += 1.0
                self._look(now)
            time.sleep(LOOK_SECONDS)
        self._end()

    def survivors(self) -> list[Memory]:
        """Return the processes that lived long enough to compare."""
        return [memory for memory in self._memory.values() if memory.life >= LONG_LIFE]

    def _lacks_jobs(self) -> bool:
        return self._started < JOBS and not self.problems

    def _slow(self, kind: Job) -> Job:
        return kind.slow(TRAINING_SECONDS).group(backoffLimit=1000).having(rounds=self._rounds)

    def _undisturbed(self, kind: Job) -> list[str]:
        root = self._folder / f"baseline-{kind.name}"
        baseline = Soaked(root, kind.having(rounds=self._rounds))
        assert baseline.run.finish(BASELINE_SECONDS) == 0, baseline.run.output
        return baseline.run.folder.digests()

    def _begin(self) -> None:
        kind = KINDS[self._started % len(KINDS)]
        self._started += 1
        self.running.append(Soaked(self._folder / f"job-{self._started}", self._slow(kind)))

    def _collect(self) -> None:
        for soaked in list(self.running):
            code = soaked.code()
            if code is None:
                continue
            self.running.remove(soaked)
            self._finished(soaked, code)

    def _finished(self, soaked: Soaked, code: int) -> None:
        self.resumes += soaked.resumes
        self._seen |= soaked.seen
        name = soaked.root.name
        if code != 0:
            self.problems.append(f"{name} ended with exit code {code}: {soaked.run.output[-1000:]}")
            return
        self.complete += 1
        if soaked.run.folder.digests() != self._baseline[soaked.job.name]:
            self.problems.append(f"{name} ended in other models than an undisturbed run")
        strays = stray_files(soaked.run.folder.path)
        self.problems += [f"{name} left {stray} behind" for stray in strays]

    def _inject_fault(self, now: float) -> None:
        fault = self._random.choice(FAULTS)
        soaked = self._random.choice(self.running)
        who, _, what = fault.partition(" ")
        programs = {name: process for name, process in soaked.programs().items() if who == "several" or who in name}
        names = self._random.sample(sorted(programs), k=min(len(programs), 3 if who == "several" else 1))
        self.faults[fault] += bool(names)
        for process in (programs[name] for name in names):
            with suppress(psutil.NoSuchProcess):
                if what == "killed":
                    process.kill()
                else:
                    process.suspend()
                    self._stopped.append((now + STOP_SECONDS, process))

    def _wake(self, now: float) -> None:
        for until, process in [item for item in self._stopped if item[0] <= now]:
            self._stopped.remove((until, process))
            with suppress(psutil.NoSuchProcess):
                process.resume()

    def _look(self, now: float) -> None:
        for soaked in (*self.running, self.alone):
            for name, process in soaked.programs().items():
                title = "client" if name.startswith("client") else name
                memory = self._memory.setdefault(process, Memory(title, now))
                with suppress(psutil.NoSuchProcess):
                    memory.looks.append((now - memory.began, process.memory_info().rss))

    def _end(self) -> None:
        self._wake(float("inf"))
        self.alone.run.signal(signal.SIGTERM)
        code = self.alone.run.finish()
        if code != 130 or self.alone.resumes:
            self.problems.append(f"the job that was left alone ended with exit code {code}: {self.alone.run.output}")
        seen = list(self._seen | self.alone.seen)
        for soaked in self.running:
            seen += soaked.seen
            soaked.run.process.kill()
        try:
            wait_until(lambda: all(map(is_gone, seen)), "the end of all processes", DEATH_SECONDS)
        except AssertionError as error:
            self.problems.append(str(error))
        for memory in self.survivors():
            if (growth := memory.last() - memory.settled()) > FLAT_BYTES:
                self.problems.append(f"{memory.name} grew by {growth / 2**20:.1f} MiB in {memory.life:.0f} s")


def table(soak: Soak, seconds: float) -> str:
    """Format the results as a table."""
    done = f"{seconds / 60:.1f} min: {soak.complete} jobs Complete, {sum(soak.faults.values())} faults"
    lines = [
        f"{done}, {soak.resumes} resumes, {len(soak.problems)} problems",
        *(f"  {fault:<20} {soak.faults[fault]:>5}" for fault in FAULTS),
        f"  {'lived a minute':<20} {'how many':>8} {'longest':>9} {'settled':>9} {'growth, median and most':>24}",
    ]
    for name in ("fedjob", "aggregator", "client", "evaluator"):
        found = [memory for memory in soak.survivors() if memory.name == name]
        if found:
            growth = sorted((memory.last() - memory.settled()) / 2**20 for memory in found)
            settled = statistics.median(memory.settled() for memory in found) / 2**20
            longest = max(memory.life for memory in found)
            change = f"{statistics.median(growth):+.1f} {growth[-1]:+.1f} MiB"
            lines.append(f"  {name:<20} {len(found):>8} {longest:>7.0f} s {settled:>5.0f} MiB {change:>24}")
    return "\n".join([*lines, *(f"  problem: {problem}" for problem in soak.problems)])


def simulate(hours: float, seed: int) -> int:
    """Inject faults into a simulated operator and print the results. Return 1 if a seed failed."""
    logging.disable()  # the operator logs every fault
    seconds, losses, first = 0.0, 0, seed
    while seconds < 3600 * hours:
        try:
            more, lost = play(seed)
        except Exception:  # noqa: BLE001 - whatever it is, it is to be repeated with this seed
            print(f"seed {seed} failed:\n{traceback.format_exc()}", flush=True)
            return 1
        seconds, losses, seed = seconds + more, losses + lost, seed + 1
    cpu = time.process_time() / 60
    print(f"{seconds / 3600:.1f} simulated hours without a problem: seeds {first} to {seed - 1}, {cpu:.1f} min of CPU")
    print(f"the Lease was lost {losses} times")
    return 0


def main() -> int:
    """Run the soak test and print the table. Return 1 if there were problems."""
    parser = argparse.ArgumentParser(description="Kill and stop processes of jobs on this machine for a while.")
    parser.add_argument("--minutes", type=float, default=30.0, help="duration [default: 30]")
    parser.add_argument("--seed", type=int, default=1, help="seed for the faults [default: 1]")
    parser.add_argument("--simulated-hours", type=float, help="disturb the operator on a simulated cluster instead")
    options = parser.parse_args()
    if options.simulated_hours is not None:
        return simulate(options.simulated_hours, options.seed)
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="fedjob-soak-") as folder:
        soak = Soak(Path(folder), minutes=options.minutes, seed=options.seed)
        soak.soak()
    print(table(soak, time.monotonic() - began), flush=True)
    return int(bool(soak.problems))


if __name__ == "__main__":
    sys.exit(main())
