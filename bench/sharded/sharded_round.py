"""Measure the memory and the rounds of a sharded client, beside the same script under torchrun. It needs PyTorch.

Four ranks train a transformer with FSDP2 and AdamW on gloo, for one step in each round. Memory is a process's peak
resident size, with the pages of mapped files. The time besides training runs from the end of one round's step to the
start of the next. So it includes the aggregator, and storing the optimizer durably. It is compared with the quicker of
two ways to gather and scatter the model with PyTorch alone.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, NamedTuple

from bench import ROOT
from bench.harness.children import free_port
from bench.harness.machine import Others, describe, require_linux
from bench.harness.report import Check, Row, Section, write_json
from fedjob_protocol.config import ONE_THREAD

RANKS: Final = 4
MAX_SECONDS: Final = 3600
MEGABYTE: Final = 1e6


class Size(NamedTuple):
    """The form of the transformer."""

    width: int
    layers: int
    tokens: int


FULL: Final = Size(width=1024, layers=12, tokens=32_000)
"""217 million parameters."""
QUICK: Final = Size(width=256, layers=4, tokens=8000)


def main() -> None:
    """Measure and print."""
    options = _options()
    require_linux()
    machine = describe()
    print(", ".join(f"{name} {value}" for name, value in machine.items()), flush=True)
    size = QUICK if options.quick else FULL._replace(layers=options.layers)
    began = time.perf_counter()
    others = Others()
    alone = _run(size, options, is_job=False)
    in_job = _run(size, options, is_job=True)
    rows, checks = results(alone, in_job)
    title = f"One client of {RANKS} ranks, {alone[0]['modelBytes'] // 4:,} parameters"
    seconds = time.perf_counter() - began
    section = Section(name="sharded", title=title, rows=rows, checks=checks, seconds=seconds, others=others.cores())
    print(f"\n{section.text()}")
    if options.json:
        write_json(options.json, machine, [section])


def results(alone: list[dict[str, Any]], in_job: list[dict[str, Any]]) -> tuple[tuple[Row, ...], tuple[Check, ...]]:
    """Return the figures and the targets, from those of each rank in both runs."""
    first = in_job[0]
    pauses = tuple(began - ended for (_, ended), (began, _) in pairwise(first["trainings"]))
    besides = Row(name="a round besides training", unit="s", values=pauses)
    moves = (
        Row(name="PyTorch: gather and scatter a state dict", unit="s", values=tuple(alone[0]["stateDict"])),
        Row(name="PyTorch: the same, tensor by tensor", unit="s", values=tuple(alone[0]["tensors"])),
    )
    peaks = [tuple(rank["peak"] / MEGABYTE for rank in run) for run in (alone, in_job)]
    rows = (
        Row(name="a rank's peak memory, alone", unit="MB", values=peaks[0]),
        Row(name="a rank's peak memory, in the job", unit="MB", values=peaks[1]),
        Row(
            name="a training step, in the job", unit="s", values=tuple(end - start for start, end in first["trainings"])
        ),
        besides,
        *moves,
    )
    checks = (
        Check(
            name="a rank's peak memory above the script alone",
            value=max(federated - plain for plain, federated in zip(*peaks, strict=True)),
            unit="MB",
            goal=2 * first["largestBytes"] / MEGABYTE + 100,
        ),
        Check(
            name="the client's process above its imports",
            value=first["parentGrowth"] / MEGABYTE,
            unit="MB",
            goal=first["modelBytes"] / 4 / MEGABYTE,
        ),
        Check(
            name="a round besides training, to PyTorch's move",
            value=besides.median / min(move.median for move in moves),
            unit="x",
            goal=2,
        ),
    )
    return rows, checks


def _run(size: Size, options: argparse.Namespace, *, is_job: bool) -> list[dict[str, Any]]:
    """Run the script in a temporary folder, and return the figures of each rank."""
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-", dir=options.folder) as name:
        folder = Path(name).resolve()
        shutil.copy(Path(__file__).with_name("transformer_script.py"), folder / "train.py")
        arguments = [str(value) for value in (folder, *size, options.rounds)]
        command = _job(folder, arguments, options) if is_job else _torchrun(arguments)
        variables = {**ONE_THREAD, "GLOO_SOCKET_IFNAME": "lo", "PYTHONPATH": str(ROOT), "CUDA_VISIBLE_DEVICES": ""}
        done = subprocess.run(
            [sys.executable, "-P", "-m", *command],
            cwd=folder,
            env=os.environ | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=MAX_SECONDS,
            check=False,
        )
        if done.returncode:
            sys.exit(f"bench: {' '.join(command)} ended with exit code {done.returncode}:\n{done.stdout[-4000:]}")
        return [json.loads((folder / f"rank-{rank}.json").read_bytes()) for rank in range(RANKS)]


def _torchrun(arguments: list[str]) -> list[str]:
    meeting = ["--master-addr=127.0.0.1", f"--master-port={free_port()}"]
    return ["torch.distributed.run", f"--nproc-per-node={RANKS}", *meeting, "train.py", *arguments]


def _job(folder: Path, arguments: list[str], options: argparse.Namespace) -> list[str]:
    """Write the manifest, and return the command."""
    group = {"name": "clients", "replicas": 1, "trainer": "train.py", "args": arguments, "torchrunProcesses": RANKS}
    spec = {
        "rounds": options.rounds,
        "model": {"name": "transformer", "maxBytes": 1 << 36},
        "clientGroups": [group],
        "evaluation": {"modes": []},
    }
    job = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": "bench"}, "spec": spec}
    (folder / "job.yaml").write_text(json.dumps(job), encoding="utf-8")
    return ["fedjob", "run", "job.yaml", "--dir", "run", *(f"--set={setting}" for setting in options.set)]


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--quick", action="store_true", help="7 million parameters: for a smoke test only")
    add(
        "--layers", type=int, default=FULL.layers, metavar="N", help="of 12.6 million parameters [default: %(default)s]"
    )
    add("--rounds", type=int, default=4, metavar="N", help="[default: %(default)s]")
    add("--set", action="append", default=[], metavar="PATH=VALUE", help="change the manifest; may be repeated")
    add("--json", type=Path, metavar="FILE", help="write all values to FILE")
    add("--folder", type=Path, metavar="DIR", help="disk to measure on [default: the folder for temporary files]")
    options = parser.parse_args()
    if options.rounds < 2:
        parser.error(f"--rounds is {options.rounds}, but the time between two rounds is measured; give at least 2")
    return options
