"""Compare the bytes and the accuracy of updates in 32, 16 and 8 bits, with several seeds.

``--mnist`` trains the built-in ``mlp`` at five skewed clients. ``--images`` fine-tunes the job of the benchmark
``pretrained``; it needs the extra ``pretrained``, and downloads the base.
"""

import argparse
import json
import tempfile
from pathlib import Path
from statistics import mean
from typing import Any, Final

import yaml

from bench.harness.report import Check, Row
from bench.training import pretrained_data
from bench.training.pretrained import BASES, fedjob
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME, RoundRecord

WIDE: Final = "float32"
GOALS: Final = {"Float16": 0.51, "Int8": 0.26}


def mnist_job(path: Path) -> dict[str, Any]:
    """Return the manifest for MNIST."""
    spec = {
        "rounds": 10,
        "model": {"name": "mlp"},
        "data": {"name": "mnist", "path": str(path.resolve()), "partition": {"scheme": "Dirichlet", "alpha": 0.5}},
        "training": {"batchSize": 64},
        "clientGroups": [{"name": "clients", "replicas": 5, "clientsPerPod": 3}],
        "evaluation": {"modes": ["Evaluator"], "periodRounds": 10},
    }
    return {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": "job"}, "spec": spec}


def last_round(folder: Path, job: dict[str, Any], kind: str, seed: int) -> RoundRecord:
    """Run a job with a type and a seed, in ``runs/<kind>-<seed>``."""
    training = job["spec"]["training"] | ({} if kind == WIDE else {"updateType": kind})
    text = json.dumps(job | {"spec": job["spec"] | {"seed": seed, "training": training}})
    (folder / "typed.yaml").write_text(text, encoding="utf-8")
    fedjob(folder, "run", "typed.yaml", "--dir", run := f"runs/{kind}-{seed}")
    lines = (folder / run / "aggregator" / ROUND_LOG_NAME).read_text(encoding="utf-8").splitlines()
    return RoundRecord.model_validate_json(lines[-1])


def tested(folder: Path, run: str, problem: pretrained_data.Problem) -> float:
    """Return the accuracy of a run's model on the common test set."""
    from bench.training.pretrained_loop import PlainModel  # noqa: PLC0415 - not needed for MNIST

    fedjob(folder, "model", "pull", f"runs/{run}", "--format", "pretrained", "--file", run)
    return PlainModel(folder / run, has_pictures=True).accuracy(problem.test, problem.classes)


def compare(folder: Path, job: dict[str, Any], seeds: int, problem: pretrained_data.Problem | None = None) -> None:
    """Print the figures of each type, and the targets."""
    sizes, points = {}, {}
    for kind in (WIDE, *GOALS):
        accuracies = []
        for seed in range(seeds):
            record = last_round(folder, job, kind, seed)
            share = tested(folder, f"{kind}-{seed}", problem) if problem else (record.metrics or {})["accuracy"]
            accuracies.append(100 * share)
        sizes[kind], points[kind] = record.contributors[0].bytes, mean(accuracies)
        note = f"mean {points[kind]:.2f}, {sizes[kind]:,} bytes in an upload"
        print(Row(name=f"{kind}: accuracy", unit="%", values=tuple(accuracies), note=note).line(), flush=True)
    for kind, goal in GOALS.items():
        print(Check(name=f"{kind}: bytes against float32", value=sizes[kind] / sizes[WIDE], unit="x", goal=goal).line())
        print(Check(name=f"{kind}: mean below float32", value=points[WIDE] - points[kind], unit="pts", goal=0.5).line())


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("--mnist", type=Path, metavar="DIR", help="the IDX files of MNIST")
    source.add_argument("--images", type=Path, metavar="DIR", help="the gzipped IDX files of Fashion-MNIST")
    parser.add_argument("--seeds", type=int, default=3, help="runs of each type [default: %(default)s]")
    parser.add_argument("--pictures", type=int, default=2000, help="at all sites together [default: %(default)s]")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as name:
        folder = Path(name)
        if given.mnist:
            compare(folder, mnist_job(given.mnist), given.seeds)
            return
        problem = pretrained_data.pictures(given.images, folder, given.pictures, 32)
        fedjob(folder, "init", *problem.options, "--base", BASES["images"])
        compare(folder, yaml.safe_load((folder / "job.yaml").read_text(encoding="utf-8")), given.seeds, problem)
