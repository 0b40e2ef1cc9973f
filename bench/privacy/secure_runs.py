"""Compare runs with and without secure sums: the twenty-client CNN example, and Newton on the heart study.

DIR has ``mnist/`` with the gzipped IDX files, and ``heart/processed.{cleveland,hungarian,switzerland,va}.data`` of the
UCI heart study.
"""

import argparse
import json
import tempfile
import time
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from bench import ROOT
from bench.harness.children import run_python
from bench.harness.machine import Others
from bench.harness.report import Check, Row, Section
from bench.tables.study import HEART, HOSPITALS
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME

NUMBERS: Final = ("age", "sex", "trestbps", "chol", "fbs", "thalach", "exang", "oldpeak")
HEART_COLUMNS: Final = (
    *({"name": name} for name in NUMBERS),
    {"name": "cp", "categories": ["1", "2", "3", "4"]},
    {"name": "restecg", "categories": ["0", "1", "2"]},
)


def run(manifest: Path, settings: Sequence[str]) -> list[dict[str, Any]]:
    """Run a job, and return its round log."""
    with tempfile.TemporaryDirectory() as folder:
        overrides = [f"--set={setting}" for setting in settings]
        run_python(["-m", "fedjob", "run", str(manifest), "--dir", f"{folder}/run", *overrides], timeout=7200)
        return [*map(json.loads, Path(folder, "run", "aggregator", ROUND_LOG_NAME).read_bytes().splitlines())]


def secure(**privacy: object) -> str:
    """Return the setting for secure sums."""
    return f"spec.privacy={json.dumps({'secureAggregation': {}, **privacy})}"


def cnn(options: argparse.Namespace) -> Section:
    """Time the rounds of the example, in turns."""
    settings = [f"spec.data.path={options.data / 'mnist'}", f"spec.rounds={options.rounds}"]
    settings.append(f"spec.training.epochs={options.epochs}")
    example, began, others = ROOT / "examples" / "23-twenty-clients.yaml", time.monotonic(), Others()
    logs: dict[str, list[list[dict[str, Any]]]] = {"plain": [], "masked": []}
    for pair in range(options.pairs):
        for name in sorted(logs, reverse=pair % 2 == 0):
            logs[name].append(
                run(example, [*settings, *([secure(), "spec.strategy.weighting=Examples"] if name == "masked" else [])])
            )
    plain, masked = (Row(name=name, unit="s", values=tuple(map(_seconds, runs))) for name, runs in logs.items())
    digests = {log[-1]["digest"] for runs in logs.values() for log in runs}
    return Section(
        name="cnn",
        title=f"Twenty clients, {options.rounds} rounds of {options.epochs} epochs, from round 0 to the last commit",
        rows=(plain, masked),
        checks=(
            Check(name="masked, of plain", value=masked.median / plain.median, unit="x", goal=1.2),
            Check(name="different digests", value=len(digests), unit="", goal=1),
        ),
        seconds=time.monotonic() - began,
        others=others.cores(),
    )


def heart(options: argparse.Namespace) -> Section:
    """Compare the estimates of the four hospitals' study."""
    tables = [f"--table={options.data / 'heart' / f'processed.{name}.data'}" for name in HOSPITALS]
    with tempfile.TemporaryDirectory() as folder:
        manifest = Path(folder, "job.yaml")
        run_python(["-m", "fedjob", "init", str(manifest), *HEART.split(), *tables], timeout=600)
        plain, masked = run(manifest, [])[-1], run(manifest, [secure(columns=HEART_COLUMNS)])[-1]
    pairs = list(zip(plain["fit"]["estimates"], masked["fit"]["estimates"], strict=True))
    gap = max(abs(first[name] - second[name]) for first, second in pairs for name in ("estimate", "standardError"))
    return Section(
        name="heart",
        title=f"Heart study with Newton, {len(pairs)} coefficients",
        rows=(),
        checks=(
            Check(name="largest difference of an estimate or its error", value=gap, unit="", goal=0),
            Check(name="different digests", value=len({plain["digest"], masked["digest"]}), unit="", goal=1),
        ),
    )


def main() -> None:
    """Measure and print."""
    parts = {"cnn": cnn, "heart": heart}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=lambda text: Path(text).resolve(), metavar="DIR")
    parser.add_argument("--only", choices=list(parts))
    parser.add_argument("--rounds", type=int, default=10, help="of the CNN [default: %(default)s, as in the example]")
    parser.add_argument("--epochs", type=int, default=10, help="of the CNN [default: %(default)s, as in the example]")
    parser.add_argument("--pairs", type=int, default=3, help="[default: %(default)s]")
    options = parser.parse_args()
    for name in [options.only] if options.only else parts:
        print(parts[name](options).text(), flush=True)


def _seconds(log: Sequence[dict[str, Any]]) -> float:
    first, last = (datetime.fromisoformat(log[at]["committedAt"]) for at in (0, -1))
    return (last - first).total_seconds()
