"""Compare the peak memory of `fedjob run`, with all its processes, between two installations.

The figure is the sum of the processes' anonymous memory, in which pages that forks share count once.
"""

import argparse
import re
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

import psutil

from bench.harness.machine import require_linux

SAMPLE_SECONDS: Final = 0.05


def main() -> None:
    """Print the medians and their ratio for each manifest."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commands", nargs=2, metavar="FEDJOB", help="the older and the newer `fedjob` command")
    parser.add_argument("manifests", nargs="+", metavar="MANIFEST")
    parser.add_argument("--turns", type=int, default=3, help="measured turns [default: 3]")
    options = parser.parse_args()
    require_linux()
    for manifest in options.manifests:
        turns = [[_peak_mib(command, manifest) for command in options.commands] for _ in range(options.turns)]
        older, newer = map(statistics.median, zip(*turns, strict=True))
        print(f"{manifest}: {older:.0f} MiB and {newer:.0f} MiB, {newer / older:.2f} x", flush=True)


def _peak_mib(command: str, manifest: str) -> float:
    peak = 0
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder:
        log = Path(folder, "log")
        arguments = [command, "run", manifest, "--dir", f"{folder}/run"]
        with log.open("wb") as output, subprocess.Popen(arguments, stdout=output, stderr=output) as run:
            root = psutil.Process(run.pid)
            while run.poll() is None:
                peak = max(peak, sum(map(_anonymous_kib, [root, *root.children(recursive=True)])))
                time.sleep(SAMPLE_SECONDS)
        if run.returncode:
            sys.exit(f"bench: {command} failed:\n{log.read_text(encoding='utf-8')}")
    return peak / 1024


def _anonymous_kib(process: psutil.Process) -> int:
    with suppress(OSError):  # the process has ended
        text = Path(f"/proc/{process.pid}/smaps_rollup").read_text(encoding="ascii")
        return sum(map(int, re.findall(r"Pss_Anon:\s+(\d+)", text)))
    return 0
