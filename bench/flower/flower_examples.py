"""Compare `fedjob run` of Flower's examples with their real ServerApp on a grid in one process.

    python -m bench flower-examples FOLDER [NAME ...] [--keep DIR]

FOLDER is `examples` in a clone of Flower's repository, which stays unchanged. Each example runs from a copy, for two
rounds with two clients, on the random data and small models of flower_stand_ins.py. Its libraries must be installed.
The outcome is "same" if the weights are within 1e-6, the metrics within 1e-5, and the same files were written; saved
weights are compared too. Exits with 1 if an example differs, or fails only in fedjob. It measures no time.
"""

import argparse
import json
import math
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator, Mapping
from importlib import import_module
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

import numpy as np
from safetensors.numpy import load_file

from bench import ROOT

WEIGHTS: Final = 1e-6
METRICS: Final = 1e-5
RUN_SECONDS: Final = 900
REFUSED: Final = 2
"""Exit code of fedjob."""
CLIENTS: Final = {"vertical-fl": 3, "flower-secure-aggregation": 5, "fl-dp-sa": 20}
"""Examples that need more than two."""
SETTINGS: Final = {
    "num-server-rounds": 2,
    "batch-size": 8,
    "model-name": "tiny",
    "model.name": "tiny",
    "server-llm-hfpath": "tiny",
    "train.training-arguments.max-steps": 2,
    "train.training-arguments.per-device-train-batch-size": 2,
}
"""For the examples that have them."""
WITH_FILES: Final = (
    "embedded-devices",
    "quickstart-monai",
    "quickstart-huggingface",
    "supernode",
    "fedrag",
    "flowertune-llm",
)
ENVIRONMENT: Final = {
    "FLWR_TELEMETRY_ENABLED": "0",
    "FLWR_DISABLE_UPDATE_CHECK": "1",
    "WANDB_MODE": "disabled",
    "WANDB_ERROR_REPORTING": "false",
    "MLFLOW_DISABLE_TELEMETRY": "true",
    "DISABLE_MLFLOW_INTEGRATION": "true",
    "HF_DATASETS_OFFLINE": "1",
    "HF_HUB_DISABLE_TELEMETRY": "1",
    "USE_TORCH": "1",
    "OMP_NUM_THREADS": "1",
    "OPENBLAS_NUM_THREADS": "1",
}


def examples(folder: Path) -> Iterator[tuple[str, Path]]:
    for file in sorted(folder.rglob("pyproject.toml")):
        if "[tool.flwr.app.components]" in file.read_text():
            yield file.relative_to(folder).parts[0], file.parent


def flat(value: Any, name: str = "") -> dict[str, Any]:
    """Return the leaves of a document by dotted names."""
    if not isinstance(value, dict | list):
        return {name[1:]: value}
    items = value.items() if isinstance(value, dict) else enumerate(value)
    return {path: leaf for key, part in items for path, leaf in flat(part, f"{name}.{key}").items()}


def run(folder: Path, *arguments: str) -> tuple[int, str]:
    """Run Python in a copy; return the exit code and the last line."""
    paths = [str(ROOT)] if arguments[0] == "-c" else []
    more = {"EXAMPLE_METRICS": f"{folder}.json", "PYTHONPATH": os.pathsep.join([*paths, os.getenv("PYTHONPATH", "")])}
    log, command = folder.with_suffix(".log"), [sys.executable, *arguments]
    with (
        log.open("a") as output,
        subprocess.Popen(
            command, cwd=folder, env=os.environ | ENVIRONMENT | more, stdout=output, stderr=output
        ) as child,
    ):
        try:
            child.wait(RUN_SECONDS)
        except subprocess.TimeoutExpired:
            child.terminate()
            return 1, f"no end within {RUN_SECONDS} s"
    return child.returncode, log.read_text().strip().rpartition("\n")[2]


def in_flower(clients: int, settings: Mapping[str, Any]) -> None:
    """Run the app of the current folder on the reference grid, and save its model beside the folder."""
    grid = import_module("tests.adapters.flower_grid")
    context = grid.Context

    def with_path(run_id: int, node: int, config: dict[str, Any], *rest: Any) -> Any:
        return context(run_id, node, config | {"dataset-path": f"part-{node - 1}"}, *rest)

    with patch.object(grid, "Context", with_path):
        reference = grid.run_folder(Path.cwd(), clients, settings)
    if not reference.arrays and reference.grid.errors:
        raise reference.grid.errors[0]
    np.savez(f"{Path.cwd()}.npz", **reference.arrays)
    Path("../errors").write_text("".join(f"{error!r:.150}" for error in reference.grid.errors[:1]))


def in_float64(clients: int, settings: Mapping[str, Any]) -> None:
    """Run Flower with a mean that is rounded once, to see how far the app's training magnifies rounding."""
    flower = import_module("flwr.app")

    def mean(replies: list[Any], key: str) -> Any:
        counts = [next(iter(reply.metric_records.values()))[key] for reply in replies]
        records = [next(iter(reply.array_records.values())) for reply in replies]
        result = flower.ArrayRecord()
        for name, first in records[0].items():
            values = np.array([record[name].numpy() for record in records], np.float64)
            result[name] = flower.Array(np.asarray(np.average(values, 0, counts), np.result_type(first.dtype, 1.0)))
        return result

    with patch("flwr.serverapp.strategy.fedavg.aggregate_arrayrecords", mean):
        in_flower(clients, settings)


def rounding(work: Path, clients: int, settings: Mapping[str, Any]) -> str:
    """Return the control for weights that differ. It needs the Message API, and shows nothing for equal weights."""
    is_legacy = "losses_distributed" in (work / "flower.json").read_text()
    if is_legacy or gap(work / "fedjob.npz", work / "flower.npz") <= WEIGHTS:
        return ""
    copy = shutil.copytree(work / "app", work / "control")
    code, line = run(copy, "-c", f"import {__name__} as m; m.in_float64({clients}, {settings})")
    if code:
        return f"; no control: {line}"
    return f"; a mean in float64 moves Flower's own weights by {gap(work / 'control.npz', work / 'flower.npz'):.1e}"


def weights(file: Path) -> dict[str, Any]:
    """Return the arrays of a saved model; none for other files."""
    if file.suffix == ".npz":
        return {str(int(name)) if name.isdigit() else name: array for name, array in np.load(file).items()}
    if file.name.endswith("model.pt"):
        return {name: tensor.numpy() for name, tensor in import_module("torch").load(file).items()}
    return dict(load_file(file)) if file.suffix == ".safetensors" else {}


def gap(first: Path, second: Path) -> float:
    ours, theirs = weights(first), weights(second)
    if {name: array.shape for name, array in ours.items()} != {name: array.shape for name, array in theirs.items()}:
        return math.inf
    return float(np.max([np.abs(ours[name] - theirs[name]).max(initial=0) for name in ours], initial=0))


def written(folder: Path) -> dict[str, Path]:
    """Return the new files of a copy, by their names without dates, and numbers that parallel clients race for."""
    names = (path.relative_to(folder) for path in sorted(folder.rglob("*")) if path.is_file())
    new = (name for name in names if "__pycache__" not in name.parts and not (folder.with_name("app") / name).exists())
    return {
        re.sub(r"\d\d+-\d\d-\d\d|(?<=tfevents).*|(?<=version_)\d+|-v\d+(?=\.ckpt)", "", str(name)): folder / name
        for name in new
    }


def compared(work: Path) -> str:
    largest = gap(work / "fedjob.npz", work / "flower.npz")
    ours, theirs = (flat(json.loads((work / f"{side}.json").read_text())) for side in ("fedjob", "flower"))
    wrong = [] if largest <= WEIGHTS else ["weights"]
    wrong += [
        f"{name} {ours.get(name)}, in Flower {theirs.get(name)}"
        for name in sorted(ours | theirs)
        if not math.isclose(ours.get(name, math.nan), theirs.get(name, math.nan), rel_tol=METRICS, abs_tol=METRICS)
    ]
    here, there = written(work / "fedjob"), written(work / "flower")
    wrong += sorted(here.keys() ^ there.keys())
    wrong += [
        f"the weights in {name}" for name in here.keys() & there.keys() if not gap(here[name], there[name]) <= WEIGHTS
    ]
    facts = f"weights within {largest:.1e}, {len(theirs)} metrics, {len(there)} files"
    if error := (work / "errors").read_text():
        facts += f"; in Flower a client raises {error}"
    return f"DIFFERS: {facts}; {'; '.join(wrong)}" if wrong else f"same: {facts}"


def outcome(name: str, source: Path, work: Path) -> str:
    app = tomllib.loads((source / "pyproject.toml").read_text())["tool"]["flwr"]["app"]
    copy = shutil.copytree(source, work / "app")
    shutil.copy(Path(__file__).with_name("flower_stand_ins.py"), copy)
    with (copy / app["components"]["serverapp"].partition(".")[0] / "__init__.py").open("a") as package:
        package.write("\nimport flower_stand_ins\nflower_stand_ins.install(__file__)\n")
    if name.startswith(WITH_FILES):
        code, line = run(copy, "-c", f"import flower_stand_ins; flower_stand_ins.write_inputs({name!r})")
        if code:
            return f"has no inputs: {line}"
    ours, theirs = (shutil.copytree(copy, work / side) for side in ("fedjob", "flower"))
    clients = CLIENTS.get(name, 2)
    settings = {key: value for key, value in SETTINGS.items() if key in flat(app.get("config", {}))}
    options = [f"--run-config={key}={json.dumps(value)}" for key, value in settings.items()]
    options += [f"--set=spec.clientGroups[0].replicas={clients}"]
    options += ["--set=spec.data.parameters.dataset-path=part-{partition-id}", '--set=spec.inputs=["*"]']
    code, line = run(ours, "-m", "fedjob", "run", ".", "--dir=../run", *options)
    if code == REFUSED and not re.search(r"\w+Error|No module", line):
        return f"refused: {line}"
    failed, reason = run(theirs, "-c", f"import {__name__} as m; m.in_flower({clients}, {settings})")
    if failed:
        return f"does not run in Flower here: {reason}"
    if not code:
        code, line = run(ours, "-m", "fedjob", "model", "pull", "../run", "--format=npz", "--file=../fedjob.npz")
    return f"FAILS: {line}" if code else compared(work) + rounding(work, clients, settings)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("names", nargs="*", help="Examples to run. Default: all.")
    parser.add_argument("--keep", type=Path, help="New folder for the copies and their logs.")
    arguments = parser.parse_args()
    found = dict(examples(arguments.folder))
    if unknown := [name for name in arguments.names if name not in found] or ([] if found else ["at all"]):
        parser.error(f"{arguments.folder} has no Flower app {unknown[0]}")
    outcomes = []
    with tempfile.TemporaryDirectory() as scratch:
        for name in arguments.names or found:
            outcomes.append(outcome(name, found[name], Path(arguments.keep or scratch).resolve() / name))
            print(f"{name}: {outcomes[-1]}", flush=True)
    return int(any(each.startswith(("DIFFERS", "FAILS")) for each in outcomes))
