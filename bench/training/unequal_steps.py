"""Compare FedAvg and FedNova when clients take steps in proportion to their speeds, with several seeds.

Four clients with the speeds 1 : 2 : 4 : 8 train the built-in ``mlp`` on MNIST. The accuracies come from real runs. The
time is counted, not measured: a round lasts as long as the largest quotient of a client's steps and its speed.
"""

import argparse
import json
import math
import tempfile
from pathlib import Path
from statistics import mean, median
from typing import Any, Final, NamedTuple

from bench.harness.report import Check, Row
from bench.training.pretrained import fedjob
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME, RoundRecord

SPEEDS: Final = (1, 2, 4, 8)
STEPS: Final = 20
"""Steps of the slowest client in a round."""
ROUNDS: Final = 30
PARTITIONS: Final[dict[str, dict[str, Any]]] = {
    "iid": {"scheme": "IID"},
    "skewed": {"scheme": "Dirichlet", "alpha": 0.5},
    "very-skewed": {"scheme": "Dirichlet", "alpha": 0.1},
}


class Schedule(NamedTuple):
    """A strategy, and the steps of each client in a round."""

    name: str
    strategy: str
    steps: tuple[int, ...]

    @property
    def round_time(self) -> float:
        """The length of a round, in steps of the slowest client."""
        return max(steps / speed for steps, speed in zip(self.steps, SPEEDS, strict=True))


DEFAULT: Final = Schedule("default", "FedAvg", (STEPS,) * len(SPEEDS))
BY_SPEED: Final = [Schedule(name, name, tuple(STEPS * speed for speed in SPEEDS)) for name in ("FedAvg", "FedNova")]


def manifest(mnist: Path, partition: str, schedule: Schedule, seed: int) -> dict[str, Any]:
    """Return a job with one group for each client."""
    groups = [
        {"name": f"speed-{speed}", "replicas": 1, "training": {"localSteps": steps}}
        for speed, steps in zip(SPEEDS, schedule.steps, strict=True)
    ]
    spec = {
        "rounds": ROUNDS,
        "seed": seed,
        "model": {"name": "mlp"},
        "data": {"name": "mnist", "path": str(mnist.resolve()), "partition": PARTITIONS[partition]},
        "strategy": {"name": schedule.strategy},
        "clientGroups": groups,
    }
    return {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": "job"}, "spec": spec}


def accuracies(job: dict[str, Any]) -> list[float]:
    """Run a job, and return its accuracy in percent after each round."""
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as name:
        folder = Path(name)
        (folder / "job.yaml").write_text(json.dumps(job), encoding="utf-8")
        fedjob(folder, "run", "job.yaml", "--dir", "run")
        lines = (folder / "run" / "aggregator" / ROUND_LOG_NAME).read_text(encoding="utf-8").splitlines()
    return [100 * (RoundRecord.model_validate_json(line).metrics or {})["accuracy"] for line in lines[1:]]


def time_to(target: float, curve: list[float], schedule: Schedule) -> float:
    """Return the time until a curve first reaches an accuracy, over the default's whole time; infinite if never."""
    rounds = next((number for number, accuracy in enumerate(curve, start=1) if accuracy >= target), math.inf)
    return rounds * schedule.round_time / (ROUNDS * DEFAULT.round_time)


def compare(mnist: Path, partition: str, seeds: int) -> None:
    """Print each schedule's last accuracy, and its time to the default's last accuracy with the same seed."""
    targets = [accuracies(manifest(mnist, partition, DEFAULT, seed))[-1] for seed in range(seeds)]
    _print(f"{partition}, default: accuracy", "%", targets)
    for schedule in BY_SPEED:
        title = f"{partition}, {schedule.name}"
        curves = [accuracies(manifest(mnist, partition, schedule, seed)) for seed in range(seeds)]
        times = [time_to(target, curve, schedule) for target, curve in zip(targets, curves, strict=True)]
        _print(f"{title}: accuracy", "%", [curve[-1] for curve in curves])
        _print(f"{title}: time", "x", times)
        print(Check(name=f"{title}: median time", value=median(times), unit="x", goal=0.5).line(), flush=True)


def _print(name: str, unit: str, values: list[float]) -> None:
    note = f"mean {mean(values):.2f}; by seed {', '.join(f'{value:.2f}' for value in values)}"
    print(Row(name=name, unit=unit, values=tuple(values), note=note).line(), flush=True)


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mnist", type=Path, metavar="DIR", required=True, help="the IDX files of MNIST")
    parser.add_argument("--seeds", type=int, default=3, help="runs of each schedule [default: %(default)s]")
    parser.add_argument("--partition", choices=PARTITIONS, action="append", help="may be repeated [default: all]")
    given = parser.parse_args()
    for partition in given.partition or PARTITIONS:
        compare(given.mnist, partition, given.seeds)
