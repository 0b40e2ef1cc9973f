"""Runs a system once, and measures its rounds from outside."""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from statistics import fmean
from typing import Final, NamedTuple

from bench import ROOT
from bench.harness.network import OWN_NETWORK, has_own_network, loopback_bytes
from bench.large.progress import Progress
from bench.large.systems import LINK, LINK_BYTES, OUTPUT, System
from bench.large.usage import EVERYTHING, Memory, ProcessTree
from bench.large.workload import Workload

SAMPLE_SECONDS: Final = 0.025
DISCOVER_SECONDS: Final = 0.5
MAX_ROUND_SECONDS: Final = 1800


class Cost(NamedTuple):
    """The counters at the end of a round, or their growth during one."""

    wall: float
    processor: Counter[tuple[str, str]]
    loopback: int


@dataclass(slots=True, kw_only=True)
class Run:
    """The measurements of a run. Round 1 loads code and allocates buffers, so the *steady* rounds begin after it."""

    ends: list[Cost] = field(default_factory=list)
    """The counters before round 1, and after each round."""
    steady_peaks: dict[str, Memory] = field(default_factory=dict)
    """By party."""
    peak: int = 0
    """The bytes of all processes together, from start to end."""
    link_bytes: dict[str, float] = field(default_factory=dict)
    """The bytes of a steady round on the shaped link, if there is one, by direction."""
    error: float = 0.0
    bias: float = 0.0
    """The `bench.large.model.Deviation` of the final model."""
    digest: str = ""

    def steady_rounds(self) -> list[Cost]:
        """Return the cost of each round after the first."""
        return [
            Cost(end.wall - start.wall, end.processor - start.processor, end.loopback - start.loopback)
            for start, end in pairwise(self.ends[1:])
        ]

    def round_bytes(self) -> float:
        """Return the mean bytes of a steady round. A single round may include the first ones of the next."""
        if self.link_bytes:  # loopback carries them twice
            return sum(self.link_bytes.values())
        return fmean(cost.loopback for cost in self.steady_rounds())

    def note(self, memory: dict[str, Memory], *, is_steady: bool) -> None:
        """Raise the peaks to a sample."""
        self.peak = max(self.peak, memory[EVERYTHING].own)
        if is_steady:
            for party, now in memory.items():
                self.steady_peaks[party] = Memory(*map(max, now, self.steady_peaks.get(party, now)))


def measure(system: System, work: Workload, parent: Path | None, *, with_memory: bool) -> Run:
    """Run the job in a temporary folder, and check its final model.

    Args:
        system: The program.
        work: The job.
        parent: The location of the folder.
        with_memory: Also sample the memory, which takes some processor time.
    """
    from bench.large.model import deviation  # noqa: PLC0415 - the help needs no PyTorch

    with tempfile.TemporaryDirectory(prefix="fedjob-bench-", dir=parent) as name:
        folder = Path(name).resolve()
        command = [*(OWN_NETWORK if has_own_network() else ()), *system.prepare(work, folder)]
        import_path = os.pathsep.join((str(ROOT), str(folder)))  # members look for their script there
        environment = {**os.environ, **system.environment, "PYTHONPATH": import_path, "CUDA_VISIBLE_DEVICES": ""}
        with (
            (folder / OUTPUT).open("wb") as output,
            subprocess.Popen(
                command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output
            ) as process,
        ):
            tree = ProcessTree(process.pid, system.role)
            progress = Progress(folder / system.log, system.mark)
            try:
                run = _watch(process, tree, progress, work.rounds, with_memory=with_memory)
            finally:
                tree.kill()
        if process.returncode or len(run.ends) <= work.rounds:
            tail = (folder / OUTPUT).read_text(encoding="utf-8", errors="replace")[-4000:]
            rounds = max(len(run.ends) - 1, 0)
            sys.exit(f"bench: {' '.join(command)}: exit code {process.returncode} after {rounds} rounds:\n{tail}")
        if (folder / LINK_BYTES).exists():
            totals = json.loads((folder / LINK_BYTES).read_bytes())
            run.link_bytes = {way: count / (work.rounds - 1) for way, count in totals.items()}
        run.error, run.bias = deviation(system.final_model(work, folder), work)
        run.digest = system.digest(folder)
    return run


def _watch(
    process: "subprocess.Popen[bytes]", tree: ProcessTree, progress: Progress, rounds: int, *, with_memory: bool
) -> Run:
    """Take samples until the process ends, or a round takes too long."""
    run = Run()
    began = time.monotonic()
    discovered = 0.0
    while process.poll() is None:
        now = time.monotonic()
        if now > (run.ends[-1].wall if run.ends else began) + MAX_ROUND_SECONDS:
            break
        ended = progress.count() - len(run.ends)
        loopback = loopback_bytes(process.pid) if ended else 0  # first, since the next round has begun
        if ended or now > discovered + DISCOVER_SECONDS:
            tree.discover()
            discovered = now
        if with_memory:
            run.note(tree.memory(), is_steady=len(run.ends) + ended > 1 and len(run.ends) <= rounds)
        if ended:
            seconds = Counter({key: value for key, value in tree.seconds().items() if key[0] != LINK.name})
            run.ends += ended * [Cost(now, seconds, loopback)]
            if with_memory and len(run.ends) == ended:  # before the steady rounds, which it would disturb
                tree.calibrate()
        time.sleep(SAMPLE_SECONDS)
    return run
