"""Time `fedjob validate`, the commands of a small study, and `fedjob.fit`, each beside its baseline.

The study is a logistic regression on the UCI heart disease data of four hospitals. Its baseline is a new Python process
that fits the pooled rows with statsmodels. All take turns, after one pass that fills the caches. Exits with 1 if the
digests or the estimates differ.
"""

import argparse
import json
import math
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from bench.harness.machine import Others, describe, require_linux, wait_until_idle
from bench.harness.report import Check, Row, Section

FEDJOB: Final = str(Path(sys.executable).with_name("fedjob"))
HOSPITALS: Final = ("cleveland", "hungarian", "switzerland", "va")
FILES: Final = [f"{hospital}.csv" for hospital in HOSPITALS]
HEADER: Final = "age,sex,cp,trestbps,chol,fbs,restecg,thalach,exang,oldpeak,slope,ca,thal,ill"
FORMULA: Final = "ill ~ age + sex + factor(cp) + thalach"
POOLED: Final = f"""
import pandas as pd, statsmodels.formula.api as smf
rows = pd.concat([pd.read_csv(file, na_values="?") for file in {FILES}], ignore_index=True)
print(smf.logit({FORMULA.replace("factor", "C")!r}, rows).fit(disp=0).params["age"])
"""
FITS: Final = f"""
import json, time, fedjob
fedjob.fit({FORMULA!r}, {FILES}, by="sex")
began = time.perf_counter()
report = fedjob.fit({FORMULA!r}, {FILES}, by="sex")
print(json.dumps([time.perf_counter() - began, report.digest, report.coefficients[1]["estimate"]]))
"""
LIBRARIES: Final = "import numpy, fastapi, uvicorn, aiohttp"
GOALS: Final = (
    ("validate", "libraries", 1.0),
    ("init, run and report", "statsmodels", 2.5),
    ("first fit", "statsmodels", 1.5),
    ("further fit", "statsmodels", 0.5),
)
"""Each work with its baseline, and the largest ratio that is wanted."""


def main() -> None:
    """Print the seconds, and the ratios within the turns."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=Path, metavar="DIR", help="the folder of processed.cleveland.data and the others")
    parser.add_argument("--turns", type=int, default=5, help="measured turns [default: 5]")
    options = parser.parse_args()
    require_linux()
    print(", ".join(f"{name} {value}" for name, value in describe().items()), flush=True)
    wait_until_idle()
    began = time.perf_counter()
    others = Others()
    turns = []
    for _ in range(options.turns + 1):
        with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder:
            _write_tables(options.data, Path(folder))
            turns.append(_turn(Path(folder)))
    del turns[0]

    rows = [Row(name=name, unit="s", values=tuple(turn[name] for turn in turns)) for name in turns[0]]
    checks = []
    for work, baseline, goal in GOALS:
        ratio = Row(name=f"{work} / {baseline}", unit="x", values=tuple(turn[work] / turn[baseline] for turn in turns))
        rows.append(ratio)
        checks.append(Check(name=ratio.name, value=ratio.median, unit="x", goal=goal))
    section = Section(
        name="waiting",
        title="A study of 920 patients",
        rows=tuple(rows),
        checks=tuple(checks),
        seconds=time.perf_counter() - began,
        others=others.cores(),
    )
    print(section.text())


def _write_tables(data: Path, folder: Path) -> None:
    """Copy the hospitals' files with a header, and with the grades of illness as 0 and 1."""
    for hospital, file in zip(HOSPITALS, FILES, strict=True):
        lines = [HEADER]
        for line in (data / f"processed.{hospital}.data").read_text(encoding="ascii").split():
            inputs, _, grade = line.rpartition(",")
            lines.append(f"{inputs},{min(int(grade), 1)}")
        (folder / file).write_text("\n".join(lines), encoding="ascii")


def _turn(folder: Path) -> dict[str, float]:
    """Return the seconds of each work, from the start of its process to its exit."""
    seconds: dict[str, float] = {}

    def timed(name: str, *command: str) -> str:
        began = time.perf_counter()
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=300, check=False)
        seconds[name] = time.perf_counter() - began
        if done.returncode != 0:
            sys.exit(f"bench: {name} ended with exit code {done.returncode}:\n{done.stderr[-2000:]}")
        return done.stdout

    timed("init", FEDJOB, "init", "--formula", FORMULA, "--by", "sex", *(f"--table={file}" for file in FILES))
    output_of_run = timed("run", FEDJOB, "run", "job.yaml")
    timed("report", FEDJOB, "report", "runs/study")
    seconds["init, run and report"] = sum(seconds.values())
    pooled_estimate = float(timed("statsmodels", sys.executable, "-c", POOLED))
    further_seconds, digest, estimate = json.loads(timed("first fit", sys.executable, "-c", FITS))
    seconds["first fit"] -= further_seconds
    seconds["further fit"] = further_seconds
    timed("validate", FEDJOB, "validate", "job.yaml")
    timed("libraries", sys.executable, "-c", LIBRARIES)
    if digest not in output_of_run or not math.isclose(estimate, pooled_estimate, rel_tol=1e-6):
        sys.exit(f"bench: the results differ: {digest} and {estimate}, against {pooled_estimate} and:\n{output_of_run}")
    return seconds
