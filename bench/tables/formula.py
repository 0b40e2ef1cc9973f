"""Time a logistic study of four sites beside R's ``read.csv`` and ``glm`` on the pooled file.

    python -m bench formula [--rows 1000000] [--repeats 3] [--json FILE]

The model has 20 terms: 15 measurements and 5 factors. fedjob's time is that of whole commands, which also compute
Table 1, 20 crude models and the estimates within sites. R gets the types of the columns and the number of rows, which
is its fastest way to read. It is taken from RSCRIPT, or from the PATH.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa
from pyarrow import csv

from bench.harness.machine import describe
from bench.harness.report import Check, Row, Section, write_json

SITES: Final = ("north", "south", "east", "west")
NUMBERS: Final = [f"x{at}" for at in range(15)]
FACTORS: Final = [f"f{at}" for at in range(5)]
FORMULA: Final = f"ill ~ {' + '.join(NUMBERS + FACTORS)}"
R: Final = """
types <- c("integer", rep("numeric", 15), rep("factor", 5))
rows <- read.csv("pooled.csv", colClasses = types, nrows = {rows}, quote = "")
cat(sprintf("%.15g", coef(summary(glm({formula}, binomial, rows)))["x0", 1]))
"""


def write_tables(folder: Path, rows: int) -> None:
    random = np.random.default_rng(0)
    x, flags = random.normal(size=(len(NUMBERS), rows)), random.integers(0, 2, (len(FACTORS), rows))
    risk = np.linspace(0.5, -0.5, len(NUMBERS)) @ x + 0.2 * flags.sum(axis=0) - 1.5
    columns = [(random.logistic(size=rows) < risk) * 1, *(50 + 10 * x).round(2), *np.array(["high", "low"])[flags]]
    table, share = pa.table(columns, names=["ill", *NUMBERS, *FACTORS]), -(-rows // len(SITES))
    parts = {"pooled": table} | {name: table.slice(at * share, share) for at, name in enumerate(SITES)}
    for name, part in parts.items():
        csv.write_csv(part, folder / f"{name}.csv", csv.WriteOptions(quoting_style="none", quoting_header="none"))


def timed(command: list[str], folder: Path) -> tuple[float, str]:
    began = time.perf_counter()
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"bench: {' '.join(command[:4])} ended with exit code {done.returncode}:\n{done.stderr[-2000:]}")
    return time.perf_counter() - began, done.stdout


def pair(folder: Path, rows: int, name: str, rscript: str) -> dict[str, float]:
    """Run both, and return their seconds if they agree."""
    seconds, tables = {}, [f"--table={site}.csv" for site in SITES]
    for command in (
        ["init", f"{name}.yaml", "--formula", FORMULA, *tables],
        ["run", f"{name}.yaml", "--dir", name],
        ["report", name, "-o", "json"],
    ):
        seconds[command[0]], output = timed([sys.executable, "-m", "fedjob", *command], folder)
    ours = next(each["estimate"] for each in json.loads(output)["coefficients"] if each["term"] == "x0")
    seconds["all three"] = sum(seconds.values())
    seconds["R"], theirs = timed([rscript, "--vanilla", "-e", R.format(rows=rows, formula=FORMULA).strip()], folder)
    if abs(ours / float(theirs) - 1) > 1e-6:
        sys.exit(f"bench: fedjob estimates {ours}, but R {theirs}")
    return seconds


def measure(rows: int, repeats: int, rscript: str) -> dict[str, Row]:
    with tempfile.TemporaryDirectory() as folder:
        write_tables(Path(folder), rows)
        pairs = [pair(Path(folder), rows, f"job-{repeat}", rscript) for repeat in range(repeats)]
    return {key: Row(name=f"{rows:,} rows: {key}", unit="s", values=tuple(at[key] for at in pairs)) for key in pairs[0]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--json", type=Path, metavar="FILE")
    options = parser.parse_args()
    if not (rscript := os.environ.get("RSCRIPT") or shutil.which("Rscript")):
        parser.error("there is no Rscript; install R, or name the program in RSCRIPT")
    small, large = (measure(rows, options.repeats, rscript) for rows in (options.rows // 10, options.rows))
    checks = (
        Check(name="fedjob run / R", value=large["run"].median / large["R"].median, unit="x", goal=1),
        Check(name="ten times the rows", value=large["run"].median / small["run"].median, unit="x", goal=10),
    )
    section = Section(name="formula", title="A logistic study", rows=(*small.values(), *large.values()), checks=checks)
    print(*(row.line() for row in section.rows), *(check.line() for check in checks), sep="\n")
    if options.json:
        write_json(options.json, describe(), [section])
    sys.exit(not all(check.is_met for check in checks))
