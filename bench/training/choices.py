"""Compare strategies and epochs for the guides in docs/training: print tables, and write docs/pictures.

    python -m bench choices [--seeds 3]

Real `fedjob run`s of examples/01-minimal.yaml with 10 clients, whose class distributions differ widely. It measures no
time, so the machine need not be idle. The pictures are of the first seed, and need Chromium.
"""

import argparse
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from statistics import mean, median
from types import MappingProxyType
from typing import Final

from bench import ROOT
from bench.interfaces.pictures import FEDJOB, photograph
from fedjob._local.folder import RunFolder

ROUNDS: Final = 30
LAST_ROUNDS: Final = 3
COMMON: Final = ("spec.clientGroups[0].replicas=10", f"spec.rounds={ROUNDS}", "spec.data.partition.alpha=0.1")
CHOICES: Final[Mapping[str, Mapping[str, tuple[str, ...]]]] = MappingProxyType(
    {
        "strategies": {
            "FedAvg": ("spec.strategy={name: FedAvg}",),
            "FedProx": ("spec.strategy={name: FedProx, parameters: {mu: 0.1}}",),
            "FedAvgM": ("spec.strategy={name: FedAvgM, parameters: {momentum: 0.5}}",),
            "FedAdam": ("spec.strategy={name: FedAdam}",),
        },
        "epochs": {f"epochs-{epochs}": (f"spec.training.epochs={epochs}",) for epochs in (1, 3, 10, 30)},
        "robust": {
            "mean": ("spec.strategy={name: FedAvg}",),
            "median": ("spec.strategy={name: Median}",),
            "krum": ("spec.strategy={name: Krum, parameters: {byzantine: 2}}",),
        },
    }
)
"""Settings of each run, by comparison and name of the run."""


def main() -> None:
    """Run every comparison, print a table for each, and take its picture."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=3)
    seeds = parser.parse_args().seeds
    with tempfile.TemporaryDirectory() as name:
        for comparison, runs in CHOICES.items():
            folder = Path(name) / comparison
            folder.mkdir()
            print(f"\n{comparison}: held-out accuracy, mean of the last {LAST_ROUNDS} of {ROUNDS} rounds")
            for run, settings in runs.items():
                found = sorted(
                    accuracy(folder / (run if seed == 1 else f"{run}-{seed}"), settings, seed)
                    for seed in range(1, seeds + 1)
                )
                print(
                    f"| `{run}` | {100 * median(found):.1f} % [{100 * found[0]:.1f} - {100 * found[-1]:.1f}] |",
                    flush=True,
                )
            photograph([*runs], folder, ROOT / f"docs/pictures/{comparison}.png", "1000,560")


def accuracy(folder: Path, settings: tuple[str, ...], seed: int) -> float:
    """Return the accuracy of a run's last rounds."""
    overrides = [part for item in (*COMMON, *settings, f"spec.seed={seed}") for part in ("--set", item)]
    command = [FEDJOB, "run", str(ROOT / "examples/01-minimal.yaml"), "--dir", str(folder), *overrides]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(done.stdout + done.stderr)
    run = RunFolder(folder)
    return mean((record.metrics or {})["accuracy"] for record in run.rounds(run.load())[-LAST_ROUNDS:])
