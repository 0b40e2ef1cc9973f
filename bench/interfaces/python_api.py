"""Compare `Job.run` with `fedjob run`, and measure how long both take to start.

Each time is that of a fresh interpreter, from its start to its exit. The commands take turns, in an order that reverses
each time, after one pass that fills the caches. Exits with 1 if the digests differ.
"""

import argparse
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

import fedjob
from bench import ROOT
from bench.harness.machine import Others, describe, require_linux, wait_until_idle
from bench.harness.report import Row, Section, write_json

EXAMPLE: Final = str(ROOT / "examples/01-minimal.yaml")
FEDJOB: Final = str(Path(sys.executable).with_name("fedjob"))
RUN_SECONDS: Final = 300.0
RUNS: Final = {
    "Job.run()": [sys.executable, "-c", f"import fedjob; fedjob.Job.from_yaml({EXAMPLE!r}).run()"],
    "fedjob run": [FEDJOB, "run", EXAMPLE],
}
STARTS: Final = {
    "baseline: an empty program": [sys.executable, "-c", "pass"],
    "import fedjob": [sys.executable, "-c", "import fedjob"],
    "import fedjob, and first use of fedjob.Job": [sys.executable, "-c", "import fedjob; fedjob.Job"],
    "fedjob --help": [FEDJOB, "--help"],
}


def main() -> None:
    """Print the medians, the ratio within the pairs, and the digest."""
    options = _options()
    require_linux()
    machine = describe()
    print(", ".join(f"{name} {value}" for name, value in machine.items()), flush=True)
    wait_until_idle()
    began, others = time.perf_counter(), Others()
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder:
        api, command = _alternate(RUNS, options.pairs, Path(folder))
        digests = {run.name: fedjob.open(run).digest for run in Path(folder).glob("runs/minimal*")}
        if len(set(digests.values())) != 1 or not all(digests.values()):
            sys.exit(f"bench: the runs do not have one digest, so their times cannot be compared: {digests}")
        starts = _alternate(STARTS, options.pairs, Path(folder))
    ratio = Row(
        name=f"{api.name} / {command.name}",
        unit="x",
        values=tuple(first / second for first, second in zip(api.values, command.values, strict=True)),
        note=f"all {len(digests)} runs have the digest {digests['minimal']}",
    )
    section = Section(
        name="python-api",
        title="The Python API and the command line",
        rows=(api, command, ratio, *starts),
        seconds=time.perf_counter() - began,
        others=others.cores(),
    )
    print(f"\n{section.text()}")
    if options.json:
        write_json(options.json, machine, [section])


def _alternate(commands: dict[str, list[str]], times: int, folder: Path) -> list[Row]:
    """Return the seconds of each command, without the first pass."""
    seconds: dict[str, list[float]] = {name: [] for name in commands}
    for turn in range(times + 1):
        for name in sorted(commands, reverse=turn % 2 == 1):
            began = time.perf_counter()
            done = subprocess.run(
                commands[name], cwd=folder, capture_output=True, text=True, timeout=RUN_SECONDS, check=False
            )
            seconds[name].append(time.perf_counter() - began)
            if done.returncode != 0:
                sys.exit(f"bench: {name} ended with exit code {done.returncode}:\n{done.stderr[-2000:]}")
    return [Row(name=name, unit="s", values=tuple(values[1:])) for name, values in seconds.items()]


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=7, help="measured runs of each command [default: 7]")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write all values to FILE")
    options = parser.parse_args()
    if options.pairs < 1:
        parser.error(f"--pairs must be at least 1, not {options.pairs}")
    return options
