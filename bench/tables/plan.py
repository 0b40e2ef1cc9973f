"""Time a plan of ten logistic models at four sites, beside its main model alone, and with ten times the rows.

    python -m bench plan [--rows 100000] [--repeats 3] [--json FILE]

The main model has ten terms. The others are four subgroups, three other sets of terms, an interaction and robust
errors. Each figure is of a whole `fedjob.fit` in a new process; memory is the sampled peak of its largest process.
"""

import argparse
import json
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import psutil

from bench.harness.machine import describe
from bench.harness.report import Check, Row, Section, write_json
from bench.tables.formula import FACTORS, NUMBERS, SITES, write_tables

FORMULA: Final = f"ill ~ {' + '.join(FACTORS[:3] + NUMBERS[:7])}"
MODELS: Final[dict[str, Any]] = {
    **{f"{name} {level}": {"subset": f'{name} == "{level}"'} for name in FACTORS[3:] for level in ("high", "low")},
    "crude": "ill ~ f0",
    "short": "ill ~ f0 + x0 + x1",
    "long": f"{FORMULA} + x7 + x8",
    "interaction": f"{FORMULA} + f0:f1",
    "robust": {"robust": True},
}
FIT: Final = """
import json, sys
import fedjob
arguments = json.loads(sys.argv[1])
report = fedjob.fit(**arguments)
assert all(report.models[name].coefficients for name in arguments.get("models", ()))
"""


def fitted(folder: Path, settings: dict[str, Any]) -> tuple[float, float]:
    """Return the seconds and the MiB of one study."""
    arguments = {"formula": FORMULA, "tables": [f"{site}.csv" for site in SITES], "by": "f0", **settings}
    peak = 0
    began = time.perf_counter()
    with psutil.Popen([sys.executable, "-c", FIT, json.dumps(arguments)], cwd=folder) as process:
        while process.poll() is None:
            with suppress(psutil.Error):  # a process may end at any moment
                peak = max(peak, *(each.memory_info().rss for each in [process, *process.children(recursive=True)]))
            time.sleep(0.1)
    if process.returncode:
        sys.exit(f"bench: the study ended with exit code {process.returncode}")
    return time.perf_counter() - began, peak / 2**20


def measure(rows: int, repeats: int) -> dict[tuple[str, str], Row]:
    cases: dict[str, dict[str, Any]] = {"one model": {}, "ten models": {"models": MODELS}}
    with tempfile.TemporaryDirectory() as folder:
        write_tables(Path(folder), rows)
        runs = [{case: fitted(Path(folder), settings) for case, settings in cases.items()} for _ in range(repeats)]
    return {
        (case, unit): Row(name=f"{rows:,} rows: {case}", unit=unit, values=tuple(run[case][at] for run in runs))
        for case in cases
        for at, unit in enumerate(("s", "MiB"))
    }


def ratio(name: str, row: Row, reference: Row, goal: float) -> Check:
    return Check(name=name, value=row.median / reference.median, unit="x", goal=goal)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--json", type=Path, metavar="FILE")
    options = parser.parse_args()
    small, large = (measure(rows, options.repeats) for rows in (options.rows // 10, options.rows))
    checks = (
        ratio("ten models / one, fewer rows", small["ten models", "s"], small["one model", "s"], 3),
        ratio("ten models / one, more rows", large["ten models", "s"], large["one model", "s"], 3),
        ratio("ten times the rows: time", large["ten models", "s"], small["ten models", "s"], 10),
        ratio("ten times the rows: memory", large["ten models", "MiB"], small["ten models", "MiB"], 10),
    )
    section = Section(name="plan", title="A plan of ten models", rows=(*small.values(), *large.values()), checks=checks)
    print(*(row.line() for row in section.rows), *(check.line() for check in checks), sep="\n")
    if options.json:
        write_json(options.json, describe(), [section])
    sys.exit(not all(check.is_met for check in checks))
