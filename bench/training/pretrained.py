"""Fine-tune real bases with the drafted settings: federated, each site alone, and pooled.

The federated model comes from ``fedjob init``, ``run`` and ``model pull``; the others from a plain loop with the same
settings and its own best learning rate. All are tested on one set. The pooled loop takes as many steps as the job, so
it is the baseline of its time.
It needs the extra ``pretrained``, and downloads the bases.
"""

import argparse
import json
import pickle
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import yaml

from bench.harness.report import Check
from bench.training import pretrained_data
from bench.training.pretrained_data import SITES, Problem

BASES: Final = {"images": "timm/resnet18.a1_in1k", "texts": "sentence-transformers/all-MiniLM-L6-v2"}
PARTS: Final = ("federated", "pooled", "alone")
PACKAGES: Final = {"images": "dataset-fashion-mnist", "texts": "fortunes"}
LOOP_RATES: Final = {"images": 0.002}
"""Learning rates with which the plain loop does better than with the drafted one, on other examples than these."""
TABLE: Final = """\
| base and data | federated | pooled | the sites alone | time of the job | time of the pooled loop |
| --- | --- | --- | --- | --- | --- |"""
"""As in docs/reference/performance.md."""


def fedjob(folder: Path, *arguments: str) -> float:
    """Run a command in a folder, and return its seconds."""
    began = time.perf_counter()
    command = [sys.executable, "-m", "fedjob", *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"bench: fedjob {arguments[0]} failed:\n{done.stdout}{done.stderr}")
    return time.perf_counter() - began


def results(kind: str, problem: Problem, folder: Path, parts: Sequence[str]) -> Iterator[tuple[str, float, float]]:
    """Yield name, accuracy and seconds of each model."""
    fedjob(folder, "init", *problem.options, "--base", BASES[kind])
    job_seconds = 0.0
    if "federated" in parts:
        job_seconds = fedjob(folder, "run", "job.yaml")
        fedjob(folder, "model", "pull", "runs/job", "--format", "pretrained", "--file", "tuned")
    spec = yaml.safe_load((folder / "job.yaml").read_text(encoding="utf-8"))["spec"]
    spec["training"]["learningRate"] = LOOP_RATES.get(kind, spec["training"]["learningRate"])
    groups = ({"pooled": SITES} if "pooled" in parts else {}) | {site: (site,) for site in SITES if "alone" in parts}
    tuned = folder / "tuned" if "federated" in parts else None
    request = pickle.dumps((problem, spec, groups, tuned, time.time()))
    # A new process, which has to import its libraries as the job does.
    command = [sys.executable, "-m", "bench.training.pretrained_loop"]
    done = subprocess.run(command, input=request, stdout=subprocess.PIPE, check=False)
    if done.returncode:
        sys.exit("bench: the plain loop failed")
    for name, accuracy, seconds in json.loads(done.stdout):
        yield name, accuracy, job_seconds if name == "federated" else seconds


def measure(kind: str, problem: Problem, folder: Path, parts: Sequence[str]) -> str | None:
    """Print the accuracies. If all parts run, also print the targets, and return a row of `TABLE`."""
    sizes = [len(own) for own in problem.train.values()]
    print(f"{BASES[kind]}: {', '.join(map(str, sizes))} training examples, {len(problem.test)} to test", flush=True)
    found = {}
    times = {}
    for name, accuracy, seconds in results(kind, problem, folder, parts):
        found[name] = 100 * accuracy
        times[name] = seconds
        print(f"  {name:<12} {accuracy:.1%} in {seconds:.0f} s", flush=True)
    if set(parts) != set(PARTS):
        return None
    gain = found["federated"] - max(found[site] for site in SITES)
    ratio = times["federated"] / times["pooled"]
    for check in (
        Check(name="federated above the best site alone", value=gain, unit="pts", goal=0, at_most=False),
        Check(name="federated below pooled", value=found["pooled"] - found["federated"], unit="pts", goal=3),
        Check(name="time of the job against the pooled loop", value=ratio, unit="x", goal=1.1),
    ):
        print(check.line(), flush=True)
    cells = (
        f"{BASES[kind]}; {sum(sizes):,} {problem.title}, {len(problem.test):,} to test",
        *(f"{found[name]:.1f} %" for name in ("federated", "pooled")),
        ", ".join(f"{found[site]:.1f}" for site in SITES) + " %",
        *(f"{times[name]:.0f} s" for name in ("federated", "pooled")),
    )
    return f"| {' | '.join(cells)} |"


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--images", type=Path, metavar="DIR", help="the gzipped IDX files of Fashion-MNIST")
    parser.add_argument("--texts", type=Path, metavar="DIR", help="the files of Debian's package fortunes")
    parser.add_argument("--pictures", type=int, default=3000, help="at all sites together [default: %(default)s]")
    parser.add_argument("--image-size", type=int, default=32, help="in pixels [default: %(default)s]")
    parser.add_argument("--fortunes", type=int, default=480, help="at all sites together [default: %(default)s]")
    parser.add_argument("--only", choices=PARTS, action="append", help="train only these models")
    given = parser.parse_args()
    if not (given.images or given.texts):
        parser.error("give --images, --texts, or both")
    rows = []
    for kind, source in (("images", given.images), ("texts", given.texts)):
        if source is None:
            continue
        with tempfile.TemporaryDirectory() as name:
            try:
                problem = (
                    pretrained_data.pictures(source, Path(name), given.pictures, given.image_size)
                    if kind == "images"
                    else pretrained_data.texts(source, Path(name), given.fortunes)
                )
            except FileNotFoundError as error:
                sys.exit(f"bench: there is no {error.filename}; Debian has it in the package {PACKAGES[kind]}")
            rows.append(measure(kind, problem, Path(name), given.only or PARTS))
    if all(rows):
        print("", TABLE, *rows, sep="\n")
