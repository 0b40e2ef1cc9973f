"""Measure a further analysis in a project, beside a new Python process that fits the pooled file with statsmodels.

    python -m bench project DIR [--repeats N] [--json FILE]

DIR has ``processed.{cleveland,hungarian,switzerland,va}.data`` of the UCI heart study. The hub, four agents and the
researcher all run on this machine, with TLS and secure aggregation. The two systems alternate. The project's report
also has Table 1 and unadjusted estimates, which the baseline does not compute.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
import warnings
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, chdir, contextmanager, suppress
from pathlib import Path
from typing import Final

import numpy as np
import pandas as pd
import psutil

import fedjob
from bench.harness.children import free_port, run_python
from bench.harness.machine import Others, describe, require_linux
from bench.harness.report import Check, Row, Section, write_json

HOSPITALS: Final = ("cleveland", "hungarian", "switzerland", "va")
NAMES: Final = "age,sex,cp,trestbps,chol,fbs,restecg,thalach,exang,oldpeak,slope,ca,thal,num"
COVARIATES: Final = ("thalach", "trestbps", "chol", "exang", "oldpeak", "fbs")
COLUMNS: Final = ["num", "age", "sex", *COVARIATES]
BASELINE: Final = """
import sys, pandas, statsmodels.formula.api as smf
fit = smf.logit("I(1 * (num > 0)) ~ age + sex + " + sys.argv[1], pandas.read_csv("pooled.csv")).fit(disp=False)
fit.summary()
print(fit.params.tolist())
"""
OURS: Final = "project.fit"
THEIRS: Final = "new process with statsmodels"
WAIT_SECONDS: Final = 120.0
SETTLE_SECONDS: Final = 1.0
"""Time for the sites to fetch the results and stop their members, which counts as processor time of the analysis."""


@contextmanager
def _daemon(name: str, *arguments: str) -> Iterator[psutil.Process]:
    command = [sys.executable, "-m", *arguments]
    with Path(f"{name}.log").open("wb") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield psutil.Process(process.pid)
        finally:
            process.terminate()


def _until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit("bench: the federation did not start:\n" + "".join(map(Path.read_text, Path().glob("*.log"))))
        time.sleep(0.2)


def _at_site(site: str, *arguments: str) -> str:
    return run_python(["-m", "fedjob_client", *arguments, f"--state-dir={site}"], timeout=WAIT_SECONDS)


def _start_federation(stack: ExitStack, files: dict[str, Path]) -> dict[str, list[psutil.Process]]:
    """Start hub and agents in the current folder, and return their processes."""
    url = f"https://localhost:{free_port()}"
    serve = stack.enter_context(_daemon("serve", "fedjob", "federation", "serve", "heart", f"--url={url}"))
    _until(Path("federations/heart/access.json").exists)
    fedjob.Federation("heart").invite(*files)
    agents = []
    for site, file in files.items():
        data = [f"--data=patients={file}", f"--set=data.patients.columns=[{NAMES}]"]
        data.append("--set=data.patients.offer.chol.checked=true")  # one hospital has only zeros
        join = ("fedjob_client", "join", f"{site}.invitation", *data, "--yes", f"--state-dir={site}")
        agents.append(stack.enter_context(_daemon(site, *join)))
    _until(lambda: all(", ".join(files) in Path(f"{site}.log").read_text() for site in files))  # all keys are known
    code = json.loads(_at_site(HOSPITALS[0], "keys", "--output=json"))["code"]
    for site in files:
        _at_site(site, "confirm", code)
    return {"the coordinator": [serve], "four sites": agents}


def _approved_project() -> fedjob.Project:
    heart = fedjob.Federation("heart")
    heart.invite(researcher="analyst")
    run_python(["-m", "fedjob", "federation", "login", "analyst.invitation"], timeout=WAIT_SECONDS)
    about = {"name": "risk", "purpose": "A benchmark", "researchers": ["analyst"], "until": "2099-12-31"}
    analyses = {"first": "I(num > 0) ~ age + sex"} | {name: f"I(num > 0) ~ age + sex + {name}" for name in COVARIATES}
    sample = {"data": "patients", "columns": COLUMNS, "complete": COLUMNS}
    Path("project.yaml").write_text(json.dumps({**about, **sample, "analyses": analyses}))
    heart.propose("project.yaml")
    project = fedjob.Federation("heart").project("risk")
    _until(lambda: all(site.verdict == "AwaitingApproval" for site in project.sites().details.sites))
    for site in HOSPITALS:
        _at_site(site, "approve", "risk")
    return project


def _processor_seconds(roots: list[psutil.Process]) -> float:
    """Return the processor time of some processes with all their descendants, also the ended ones."""
    seconds = 0.0
    for root in roots:
        for process in (root, *root.children(recursive=True)):
            with suppress(psutil.NoSuchProcess):
                times = process.cpu_times()
                seconds += times.user + times.system + times.children_user + times.children_system
    return seconds


def _compare(project: fedjob.Project, programs: dict[str, list[psutil.Process]], covariate: str) -> dict[str, float]:
    """Fit one model in both ways, and return the seconds by the name of their row."""
    used = {name: _processor_seconds(roots) for name, roots in programs.items()}
    began = time.perf_counter()
    report = project.fit(f"I(num > 0) ~ age + sex + {covariate}")
    seconds = {OURS: time.perf_counter() - began}
    time.sleep(SETTLE_SECONDS)
    for name, roots in programs.items():
        seconds[f"  processor time of {name}"] = _processor_seconds(roots) - used[name]
    before = os.times()
    estimates = json.loads(run_python(["-c", BASELINE, covariate], timeout=WAIT_SECONDS))
    after = os.times()
    seconds[THEIRS] = after.elapsed - before.elapsed
    seconds["  its processor time"] = (
        after.children_user + after.children_system - before.children_user - before.children_system
    )
    np.testing.assert_allclose([row["estimate"] for row in report.coefficients], estimates, rtol=1e-6)
    return seconds


def _measure(files: dict[str, Path], repeats: int) -> Section:
    pooled = pd.concat(pd.read_csv(file, names=NAMES.split(","), na_values="?") for file in files.values())
    pooled[COLUMNS].dropna().to_csv("pooled.csv", index=False)
    values: dict[str, list[float]] = defaultdict(list)
    others = Others()
    with ExitStack() as stack:
        programs = _start_federation(stack, files)
        project = _approved_project()
        project.check()  # otherwise the first analysis would include this trial of the whole list
        began = time.perf_counter()
        project.fit("I(num > 0) ~ age + sex")
        values["the first analysis"].append(time.perf_counter() - began)
        for covariate in COVARIATES * repeats:
            for name, seconds in _compare(project, programs, covariate).items():
                values[name].append(seconds)
    rows = {name: Row(name=name, unit="s", values=tuple(measured)) for name, measured in values.items()}
    check = Check(name=f"{OURS} / statsmodels", value=rows[OURS].median / rows[THEIRS].median, unit="x", goal=1.0)
    return Section(
        name="project",
        title="A further analysis of four hospitals",
        rows=tuple(rows.values()),
        checks=(check,),
        seconds=time.perf_counter() - began,
        others=others.cores(),
    )


def main() -> None:
    require_linux()
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", type=Path, metavar="DIR")
    parser.add_argument("--repeats", type=int, default=1, metavar="N", help="fit each of the six models N times")
    parser.add_argument("--json", type=Path, metavar="FILE")
    options = parser.parse_args()
    files = {name: (options.data / f"processed.{name}.data").absolute() for name in HOSPITALS}
    if absent := [str(file) for file in files.values() if not file.is_file()]:
        parser.error(f"there is no {', '.join(absent)}")
    warnings.simplefilter("ignore", fedjob.FedjobWarning)
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder, chdir(folder):
        # The user's own logins and federations stay untouched.
        os.environ.update(XDG_STATE_HOME=folder, FEDJOB_FEDERATIONS=f"{folder}/federations", no_proxy="*")
        section = _measure(files, options.repeats)
    print(section.text())
    if options.json:
        write_json(options.json, describe(), [section])
