"""Compare the final validation loss of jobs with few bits to that of the lossless job with the same seed.

The task ``text`` is a language model at sites with different topics; it needs the extra ``pretrained``, and downloads a
tokenizer. The task ``images`` is a CNN at sites of unequal sizes and classes. Both need PyTorch. The *cut* is the
largest share of a tensor's updates that lay beyond its grid in any round. Bytes are those of the last round's uploads.
"""

import argparse
import json
import math
import shutil
import sys
import tempfile
from pathlib import Path
from statistics import fmean
from typing import Final, NamedTuple

from safetensors import safe_open

from bench.bits.tasks import Task, image_task, text_task
from bench.harness.report import Check
from bench.training.pretrained import fedjob
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME, RoundRecord, checkpoint_name

TASKS: Final = {"text": text_task, "images": image_task}
LOSSLESS: Final = "lossless"
TYPES: Final = (LOSSLESS, "Float16", "Int8", "Int4", "Int2")
GOALS: Final = {"Int4": 1.0, "Int2": 2.0}
"""Percent above the lossless job's loss, in the mean of the seeds."""
HEAD: Final = f"  {'type':<9}{'seed':>4}{'loss':>9}{'to lossless':>13}{'bytes/parameter':>17}{'seconds':>9}  cut"


class Result(NamedTuple):
    """The figures of a job."""

    loss: float
    bytes_per_parameter: float
    seconds: float
    cut: str


def run(task: Task, folder: Path, kind: str, seed: int, rounds: int) -> Result:
    """Run one job, and evaluate its last model."""
    arguments = [str(folder), str(seed), *task.arguments]
    spec = {
        "rounds": rounds,
        "seed": seed,
        "model": {"name": "own"},
        "strategy": task.strategy,
        "training": {} if kind == LOSSLESS else {"updateType": kind},
        "clientGroups": [{"name": "sites", "replicas": task.sites, "trainer": "train.py", "args": arguments}],
        "evaluation": {"modes": ["Clients"], "periodRounds": rounds},
    }
    job = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": "bench"}, "spec": spec}
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as name:
        shutil.copy(Path(__file__).with_name(task.script), Path(name, "train.py"))
        Path(name, "job.yaml").write_text(json.dumps(job), encoding="utf-8")
        seconds = fedjob(Path(name), "run", "job.yaml", "--dir", "run")
        return _result(Path(name, "run", "aggregator"), seconds)


def _result(aggregator: Path, seconds: float) -> Result:
    records = [
        RoundRecord.model_validate_json(line) for line in (aggregator / ROUND_LOG_NAME).read_bytes().splitlines()
    ]
    last = records[-1]
    if not last.metrics:
        sys.exit(f"bench: round {last.round} has no loss: {last.evaluation_problem}")
    with safe_open(aggregator / checkpoint_name(last.round), "np") as file:
        parameters = sum(math.prod(file.get_slice(name).get_shape()) for name in file.keys())  # noqa: SIM118 - no dict
    cuts = [(record.cut.share, record.cut.tensor, record.round) for record in records if record.cut]
    return Result(
        loss=last.metrics["loss"],
        bytes_per_parameter=fmean(each.bytes for each in last.contributors) / parameters,
        seconds=seconds,
        cut="{:.3f} of {} in round {}".format(*max(cuts)) if cuts else "none",
    )


def compare(task: Task, folder: Path, options: argparse.Namespace) -> None:
    """Print the figures of each job as it ends, and then the targets."""
    rounds = options.rounds or task.rounds
    print(f"\n{task.title}; {task.sites} sites, {rounds} rounds; guessing has the loss {task.guessing_loss:.3f}")
    print(HEAD, flush=True)
    losses: dict[str, list[float]] = {kind: [] for kind in TYPES if kind in options.types}
    for seed in options.seeds:
        for kind, found in losses.items():
            result = run(task, folder, kind, seed, rounds)
            found.append(result.loss)
            ratio = f"{result.loss / losses[LOSSLESS][-1]:.4f}" if LOSSLESS in losses else ""
            figures = f"{result.loss:>9.4f}{ratio:>13}{result.bytes_per_parameter:>17.3f}{result.seconds:>9.0f}"
            print(f"  {kind:<9}{seed:>4}{figures}  {result.cut}", flush=True)
    for kind, goal in GOALS.items():
        if losses.keys() >= {kind, LOSSLESS}:
            excess = 100 * (fmean(losses[kind]) / fmean(losses[LOSSLESS]) - 1)
            print(Check(name=f"{kind}: mean loss above lossless", value=excess, unit="%", goal=goal).line(), flush=True)


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--texts", type=Path, metavar="DIR", help="the files of Debian's package fortunes")
    add("--mnist", type=Path, metavar="DIR", help="the gzipped IDX files of MNIST")
    add("--only", choices=TASKS, help="[default: each task whose data are given]")
    add("--types", nargs="+", choices=TYPES, default=[LOSSLESS, *GOALS], help="[default: lossless Int4 Int2]")
    add("--seeds", nargs="+", type=int, default=[0, 1, 2], metavar="SEED", help="[default: 0 1 2]")
    add("--rounds", type=int, metavar="N", help="[default: those of the task]")
    options = parser.parse_args()
    given = {"text": options.texts, "images": options.mnist}
    sources = {name: source for name, source in given.items() if source and options.only in (None, name)}
    if not sources:
        parser.error("give --texts for the task text, or --mnist for the task images")
    for name, source in sources.items():
        with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder:
            try:
                task = TASKS[name](source, Path(folder))
            except FileNotFoundError as error:
                sys.exit(f"bench: there is no {error.filename}; --help names the data of each task")
            compare(task, Path(folder), options)
