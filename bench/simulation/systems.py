"""Runs an experiment in fedjob or in pfl-research, in new processes, and measures both in the same way."""

import argparse
import json
import math
import os
import socket
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass
from datetime import datetime
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any, Final, Protocol

import psutil

from bench import ROOT
from bench.harness.peers import environment_with
from bench.simulation.experiment import Experiment, Outcome
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME
from fedjob_protocol.config import ONE_THREAD

PFL_VERSION: Final = "0.6.0"
TRAINERS: Final = {"small": "bench.simulation.trainers:Small", "mcmahan": "bench.simulation.trainers:McMahan"}
SAMPLE_SECONDS: Final = 0.1
BYTECODE: Final = ROOT / ".cache" / "simulation-bytecode"
"""Bytecode cache of both systems. Without one, an uncompiled installation compiles PyTorch at every start."""


class System(Protocol):
    """A program that runs experiments."""

    @property
    def name(self) -> str:
        """Its name in the output."""

    def run(self, experiment: Experiment, *, sample: bool = False) -> Outcome:
        """Run an experiment. With ``sample``, also measure sizes, which slows the run."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fedjob:
    """`fedjob run` of this interpreter."""

    hosts: int
    folder: Path | None = None
    """Parent of the temporary folder of a run."""
    name: str = "fedjob"

    def run(self, experiment: Experiment, *, sample: bool = False) -> Outcome:
        """Run an experiment. A round ends with its durable commit."""
        with tempfile.TemporaryDirectory(prefix="fedjob-bench-", dir=self.folder) as name:
            folder = Path(name).resolve()
            file, run = folder / "job.yaml", folder / "run"
            file.write_text(json.dumps(manifest(experiment, self.hosts)), encoding="utf-8")
            command = [sys.executable, "-P", "-m", "fedjob", "run", str(file), "--dir", str(run)]
            sizes = [0]
            began, seconds, memory = _execute(
                command, folder, {}, on_sample=(lambda: sizes.append(_status_bytes(run))) if sample else None
            )
            sizes.append(_status_bytes(run))
            lines = (run / "aggregator" / ROUND_LOG_NAME).read_bytes().splitlines()
        records = {record["round"]: record for record in map(json.loads, lines) if record["round"] > 0}
        return Outcome(
            ends=tuple(datetime.fromisoformat(each["committedAt"]).timestamp() - began for each in records.values()),
            seconds=seconds,
            accuracy={number: each["metrics"]["accuracy"] for number, each in records.items() if each.get("metrics")},
            memory=memory,
            status=max(sizes),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Pfl:
    """pfl-research on the CPU, in an environment of its own."""

    python: Path
    threads: int = 1
    processes: int = 1
    """More than one are started with torchrun, and share each round's clients."""

    @property
    def name(self) -> str:
        """Its name in the output."""
        if self.processes > 1:
            return f"pfl, {self.processes} processes"
        return f"pfl, {self.threads} thread{'s' if self.threads > 1 else ''}"

    def run(self, experiment: Experiment, *, sample: bool = False) -> Outcome:
        """Run an experiment. A round ends when the central model is updated."""
        settings = {**dict.fromkeys(ONE_THREAD, str(self.threads)), "PFL_PYTORCH_DEVICE": "cpu"}
        command = [str(self.python)]
        if self.processes > 1:
            settings["GLOO_SOCKET_IFNAME"] = "lo"
            command += ["-m", "torch.distributed.run", f"--nproc-per-node={self.processes}"]
            command += ["--master-addr=127.0.0.1", f"--master-port={_free_port()}"]
        with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as name:
            file = Path(name) / "result.json"
            command += ["-m", "bench.simulation.pfl_program", json.dumps(asdict(experiment)), str(file)]
            began, seconds, memory = _execute(
                command, Path(name), settings, on_sample=(lambda: None) if sample else None
            )
            result = json.loads(file.read_bytes())
        return Outcome(
            ends=tuple(end - began for end in result["ends"]),
            seconds=seconds,
            accuracy={int(number): value for number, value in result["accuracy"].items()},
            memory=memory,
        )


def pfl_configurations(python: Path) -> list[Pfl]:
    """Return the ways in which pfl-research can use this machine: threads, or a process per core."""
    cores = len(os.sched_getaffinity(0))
    threaded = [Pfl(python=python, threads=threads) for threads in sorted({1, 2, cores})]
    return [*threaded, Pfl(python=python, processes=cores)] if cores > 1 else threaded


def manifest(experiment: Experiment, hosts: int) -> dict[str, Any]:
    """Return the job of an experiment, with its clients divided among the hosts."""
    group: dict[str, Any] = {
        "name": "clients",
        "replicas": experiment.clients,
        "clientsPerPod": math.ceil(experiment.clients / hosts),
        "device": "CPU",
    }
    training = {"epochs": 1, "batchSize": experiment.batch_size, "learningRate": experiment.learning_rate}
    spec = {
        "rounds": experiment.rounds,
        "seed": experiment.seed,
        "model": {"name": experiment.work},
        "training": training,
        "roundPolicy": {"clientsPerRound": experiment.per_round},
        "evaluation": {"periodRounds": experiment.evaluate_every or experiment.rounds},
        "clientGroups": [group],
    }
    if experiment.work == "logistic":
        spec["data"] = {"name": "synthetic-logistic", "parameters": {"features": 10, "numSamples": 60}}
    else:
        group |= {"trainer": TRAINERS[experiment.work], "stateless": True}
    if experiment.work == "mcmahan":
        spec["data"] = {"name": "mnist", "path": experiment.images, "partition": {"scheme": experiment.partition}}
    return {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": "bench"}, "spec": spec}


def positive(text: str) -> int:
    """Parse an argument that is a count."""
    if int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is less than 1")
    return int(text)


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that both benchmarks have."""
    parser.add_argument(
        "--hosts", type=positive, default=os.cpu_count() or 1, metavar="N",
        help="processes for fedjob's clients [default: one per core]",
    )  # fmt: skip
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write every value to this file")
    parser.add_argument("--folder", type=Path, metavar="DIR", help="folder for fedjob's runs [default: temporary]")
    parser.add_argument(
        "--environment", type=Path, default=ROOT / ".cache" / "pfl", metavar="DIR",
        help="environment to install pfl-research into [default: .cache/pfl in the repository]",
    )  # fmt: skip


def install_pfl(folder: Path) -> Path:
    """Return the interpreter of an environment with pfl-research, and the PyTorch and NumPy of this one."""
    try:
        same = [f"{name}=={version(name)}" for name in ("torch", "numpy")]
    except PackageNotFoundError as error:
        sys.exit(f"bench: the comparison with pfl-research needs {error.name}; run it with .venv-adapters/bin/python")
    if sys.version_info >= (3, 13):
        sys.exit(f"bench: pfl-research {PFL_VERSION} needs Python 3.12 or older")
    folder = folder.resolve()
    # Our packages come last on its path, so pip finds PyTorch there and installs only what is missing.
    packages = Path(sysconfig.get_path("purelib", "venv", {"base": str(folder)}))
    packages.mkdir(parents=True, exist_ok=True)
    (packages / "shared-libraries.pth").write_text(sysconfig.get_path("platlib") + "\n", encoding="utf-8")
    return environment_with(folder, [f"pfl[pytorch]=={PFL_VERSION}", *same])


def versions() -> dict[str, str]:
    """Return the versions that a comparison with pfl-research adds to the machine's description."""
    return {"pfl": PFL_VERSION, "torch": version("torch")}


def _execute(
    command: list[str], folder: Path, settings: dict[str, str], *, on_sample: Callable[[], None] | None
) -> tuple[float, float, int]:
    """Run a command; return the time of its start, its seconds, and its peak memory if it is sampled."""
    environment = {**os.environ, **settings, "PYTHONPATH": str(ROOT), "PYTHONPYCACHEPREFIX": str(BYTECODE)}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    log, memory = folder / "output.log", 0
    with log.open("wb") as output:
        began = time.time()
        process = subprocess.Popen(command, cwd=folder, env=environment, stdout=output, stderr=output)
        try:
            while on_sample is not None and process.poll() is None:
                memory = max(memory, total_pss(process.pid))
                on_sample()
                time.sleep(SAMPLE_SECONDS)
            process.wait()
        finally:
            process.terminate()
            process.wait()
    if process.returncode != 0:
        tail = log.read_text(encoding="utf-8", errors="replace")[-4000:]
        sys.exit(f"bench: {' '.join(command)} ended with exit code {process.returncode}:\n{tail}")
    return began, time.time() - began, memory


def total_pss(pid: int) -> int:
    """Return the memory of a process and its descendants in bytes. PSS counts a page that they share once."""
    total = 0
    with suppress(psutil.Error):
        parent = psutil.Process(pid)
        for process in (parent, *parent.children(recursive=True)):
            with suppress(psutil.Error):
                total += process.memory_full_info().pss
    return total


def _status_bytes(run: Path) -> int:
    try:
        job = json.loads((run / "job.json").read_bytes())
    except FileNotFoundError:
        return 0
    return len(json.dumps(job.get("status"), separators=(",", ":")))


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])
