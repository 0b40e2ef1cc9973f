"""Time boosted trees on four sites, plain and masked, beside XGBoost's federated mode and XGBoost on the pooled rows.

All grow trees of depth 6 with the rate 0.1, from the same CSV files of 28 numbers. The time of the trees runs from the
rows in memory to the last tree, and includes the search for the bins. Kernels are compiled before. XGBoost's full wheel
gets an environment of its own, and its server a network namespace, which needs `unshare` and `ip`.
"""

import argparse
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

import numpy as np
from sklearn.metrics import roc_auc_score

from bench import ROOT
from bench.harness.machine import Others, describe, require_linux, wait_until_idle
from bench.harness.report import Check, Row, Section, write_json
from bench.trees.programs import XGBOOST_VERSION, Outcome, install_xgboost, run_fedjob, run_xgboost
from bench.trees.table import COLUMNS, generate, write_sites

SITES: Final = 4
TEST_ROWS: Final = 100_000
COMMAND_GOALS: Final = {100_000: 1.0, 1_000_000: 0.8}
"""By the number of rows, the goal for the whole command, as a multiple of XGBoost's federated mode."""
PLAIN, MASKED, FEDERATED, POOLED = "fedjob", "fedjob, masked", "XGBoost, federated", "XGBoost, pooled"
Systems = dict[str, Callable[..., Outcome]]


def measure(systems: Systems, rows: int, trees: int, parent: Path | None, repeats: int = 1) -> dict[str, list[Outcome]]:
    """Run the systems in turn on the same files, each repetition in the opposite order of the one before."""
    outcomes: dict[str, list[Outcome]] = {system: [] for system in systems}
    test = generate(TEST_ROWS, 0)[0]
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-", dir=parent) as name:
        files = write_sites(Path(name).resolve(), rows, SITES)
        turns = [system for repeat in range(repeats) for system in list(systems)[:: -1 if repeat % 2 else 1]]
        for number, system in enumerate(turns):
            (folder := Path(name, str(number))).mkdir()
            outcomes[system].append(systems[system](files, trees, test, folder))
    return outcomes


def compare(systems: Systems, rows: int, options: argparse.Namespace, smaller: Section | None) -> Section:
    """Measure one size, and compare it with a smaller one if there is one."""
    wait_until_idle()
    began, others = time.perf_counter(), Others()
    outcomes = measure(systems, rows, options.trees, options.folder, options.repeats)

    def seconds(name: str, part: str) -> tuple[float, ...]:
        return tuple(getattr(outcome, part) for outcome in outcomes[name])

    def ratio(name: str, part: str, peer: str = FEDERATED) -> float:
        return median(seconds(name, part)) / median(seconds(peer, part))

    lines = []
    for part in ("trees", "command"):
        for name in systems:
            note = f"{ratio(name, part):.2f} x the federated XGBoost"
            lines.append(Row(name=f"{part}: {name}", unit="s", values=seconds(name, part), note=note))
    labels = generate(TEST_ROWS, 0)[1]
    areas = {name: float(roc_auc_score(labels, runs[0].scores)) for name, runs in outcomes.items()}
    lines += [Row(name=f"AUC: {name}", unit="", values=(area,), note=f"{area:.5f}") for name, area in areas.items()]
    checks = []
    if goal := COMMAND_GOALS.get(rows):
        checks.append(
            Check(name="command, of the federated XGBoost", value=ratio(PLAIN, "command"), unit="x", goal=goal)
        )
    if not options.pairs:
        changed = int(np.sum(outcomes[PLAIN][0].scores != outcomes[MASKED][0].scores))
        checks += [
            Check(name="AUC below the pooled XGBoost", value=areas[POOLED] - areas[PLAIN], unit="", goal=0.01),
            Check(name="predictions that masks change", value=changed, unit="", goal=0),
        ]
    if smaller:
        growth = lines[0].median / smaller.rows[0].median
        checks += [
            Check(name="trees, of the federated XGBoost", value=ratio(PLAIN, "trees"), unit="x", goal=1),
            Check(name="trees: masked, of plain", value=ratio(MASKED, "trees", PLAIN), unit="x", goal=2),
            Check(name="trees, of a tenth of the rows", value=growth, unit="x", goal=10),
        ]
    section = Section(
        name=str(rows),
        title=f"{rows:,} rows x {COLUMNS}, {options.trees} trees, {SITES} sites",
        rows=tuple(lines),
        checks=tuple(checks),
        seconds=time.perf_counter() - began,
        others=others.cores(),
    )
    print(f"\n{section.text()}", flush=True)
    return section


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--rows", type=int, default=1_000_000, help="of all sites; a tenth runs too [default: %(default)s]"
    )
    parser.add_argument("--trees", type=int, default=100, help="[default: %(default)s]")
    parser.add_argument("--repeats", type=int, default=3, help="runs of each system [default: %(default)s]")
    parser.add_argument("--pairs", action="store_true", help="run only fedjob and the federated XGBoost, with all rows")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write every value to this file")
    parser.add_argument("--folder", type=Path, metavar="DIR", help="folder for files and runs [default: temporary]")
    parser.add_argument(
        "--environment", type=Path, default=ROOT / ".cache" / "xgboost", metavar="DIR",
        help="environment to install XGBoost into [default: .cache/xgboost in the repository]",
    )  # fmt: skip
    options = parser.parse_args()
    if options.rows < 10_000 or min(options.trees, options.repeats) < 1:
        parser.error("use at least 10000 rows, one tree and one repetition")
    require_linux()
    xgboost = partial(run_xgboost, python=install_xgboost(options.environment))
    kinds: Systems = {name: partial(xgboost, federated=True, matrix=name) for name in ("DMatrix", "QuantileDMatrix")}
    trial = measure(kinds, options.rows // 5, 1, options.folder)
    matrix = min(trial, key=lambda name: trial[name][0].trees)
    xgboost = partial(xgboost, matrix=matrix)
    systems: Systems = {PLAIN: partial(run_fedjob, masked=False), MASKED: partial(run_fedjob, masked=True)}
    systems |= {FEDERATED: partial(xgboost, federated=True), POOLED: partial(xgboost, federated=False)}
    machine = describe() | {"xgboost": f"{XGBOOST_VERSION} with {matrix}, the faster in a trial"}
    print(", ".join(f"{name} {value}" for name, value in machine.items()), flush=True)
    measure({PLAIN: systems[PLAIN]}, 1000, 2, options.folder)  # compiles the kernels
    if options.pairs:
        sections = [compare({name: systems[name] for name in (PLAIN, FEDERATED)}, options.rows, options, None)]
    else:
        smaller = compare(systems, options.rows // 10, options, None)
        sections = [smaller, compare(systems, options.rows, options, smaller)]
    if options.json:
        write_json(options.json, machine, sections)
