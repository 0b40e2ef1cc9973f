"""Measure a client's peak memory beside that of a plain loop with the same model, data and optimizer.

The job has two rounds and one client, which also creates the initial model and evaluates. ``torch`` needs PyTorch.
"""

import argparse
import os
import tempfile
from pathlib import Path
from typing import Any, Final

from bench.harness.children import run_python
from bench.harness.machine import require_linux
from bench.harness.report import Check
from bench.rounds.memory_loops import LAYER_BYTES
from bench.rounds.overhead import RUN_SECONDS, SAMPLE_SECONDS, fedjob_run

TRAINERS: Final = {"numpy": "bench.rounds.memory_numpy:Layers", "torch": "bench.rounds.memory_torch:Layers"}


def job_of(library: str, layers: int, optimizer: str, update_type: str | None) -> dict[str, Any]:
    """Return the manifest."""
    training = {"learningRate": 0.001, "optimizer": {"name": optimizer}}
    spec = {
        "rounds": 2,
        "model": {"name": "layers", "parameters": {"layers": layers}},
        "training": training | ({"updateType": update_type} if update_type else {}),
        "clientGroups": [{"name": "clients", "replicas": 1, "trainer": TRAINERS[library]}],
        "evaluation": {"modes": ["Clients"]},
    }
    return {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": "bench"}, "spec": spec}


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1000, help="of the model [default: %(default)s]")
    parser.add_argument("--only", choices=list(TRAINERS), action="append", help="measure only this trainer")
    parser.add_argument("--optimizer", choices=["SGD", "Adam"], default="SGD", help="of torch [default: %(default)s]")
    parser.add_argument("--update-type", choices=["Float16", "Int8"], help="[default: float32]")
    given = parser.parse_args()
    require_linux()
    os.environ["PYTHONPATH"] = str(Path(__file__).parents[2])
    layers = max(round(given.megabytes * 1e6 / LAYER_BYTES), 1)
    size = layers * LAYER_BYTES
    for library in given.only or TRAINERS:
        optimizer = given.optimizer if library == "torch" else "SGD"
        plain = int(
            run_python(["-m", "bench.rounds.memory_loops", library, str(layers), optimizer], timeout=RUN_SECONDS)
        )
        with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder:
            job = job_of(library, layers, optimizer, given.update_type)
            run = fedjob_run(Path(folder) / "job", job, watch_every=SAMPLE_SECONDS)
        peaks = f"client {run.client_peak / 1e6:,.0f} MB, plain loop {plain / 1e6:,.0f} MB"
        print(f"{library}, {optimizer}, a model of {size / 1e6:,.0f} MB: {peaks}")
        beyond = (run.client_peak - plain) / size
        print(Check(name="beyond the training, in models", value=beyond, unit="x", goal=1.2).line(), flush=True)
