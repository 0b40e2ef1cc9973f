"""Measure studies on public tables beside scikit-learn on the same pooled rows, with the same rows held out.

    python -m bench study DIR [--json FILE]

DIR has ``heart/processed.{cleveland,hungarian,switzerland,va}.data`` of the UCI heart study, and in ``tables/`` the
files of `TABLES`. Each study is `fedjob init`, `run` and `report`. The reference fills gaps with the mean or the most
frequent value, standardises, codes categories and fits `LogisticRegression` or `LinearRegression`. It measures no time,
so the machine need not be idle.
"""

import argparse
import json
import sys
import tempfile
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
from sklearn.compose import make_column_selector, make_column_transformer
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.metrics import roc_auc_score
from sklearn.model_selection import train_test_split
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler

from bench.harness.children import run_python
from bench.harness.machine import describe
from bench.harness.report import Check, Row, Section, write_json
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.site.site_table import SiteTable

HOSPITALS: Final = ("cleveland", "hungarian", "switzerland", "va")
COLUMNS: Final = "age,sex,cp,trestbps,chol,fbs,restecg,thalach,exang,oldpeak,slope,ca,thal,num"
IGNORED: Final = "slope,ca,thal"
HEART: Final = (
    f"--label num --positive 1,2,3,4 --columns {COLUMNS} --ignore {IGNORED} --categorical cp,restecg "
    '--recode=chol={"checked":true}'  # FLamby keeps the zeros that stand for unmeasured values, so we do too
)
TABLES: Final[dict[str, tuple[str | int, list[str], dict[str, Any]]]] = {
    "adult.data": (14, [], {"header": None, "skipinitialspace": True}),
    "bank.csv": ("y", [], {"sep": ";"}),
    "pima-indians-diabetes.csv": (8, [], {"header": None}),
    "titanic.csv": ("survived", ["alive"], {}),
    "winequality-red.csv": ("quality", [], {"sep": ";"}),
}
"""Label, columns that repeat it, and the settings that pandas needs."""
CORRECTIONS: Final = {"adult.data": ["--recode=10={valid: [99999]}"]}
"""Further options of `fedjob init`. The census caps capital gains at a value that looks like a code for a gap."""
GOAL_GAP: Final = 0.02
Scores = dict[str, float]


def federated(options: list[str]) -> Scores:
    """Run the three commands, and return the overall metrics."""
    with tempfile.TemporaryDirectory() as folder:
        job, run = f"{folder}/job.yaml", f"{folder}/run"
        for command in (["init", job, *options], ["run", job, "--dir", run], ["report", run]):
            output = run_python(["-m", "fedjob", *command, "-o", "json"], timeout=600)
    return dict(json.loads(output)["metrics"]["overall"])


def pooled(frame: Any, label: str | int, is_held_out: Any) -> Scores:
    """Return the metrics of scikit-learn's pipeline."""
    x, y = frame.drop(columns=label).rename(columns=str), frame[label]
    x = x.astype(dict.fromkeys(x.select_dtypes(exclude="number"), object))
    words = make_pipeline(SimpleImputer(strategy="most_frequent"), OneHotEncoder(handle_unknown="ignore"))
    numbers = make_pipeline(SimpleImputer(), StandardScaler())
    inputs = make_column_transformer((numbers, make_column_selector(dtype_include="number")), remainder=words)
    has_classes = y.nunique() == 2
    model = make_pipeline(inputs, LogisticRegression(max_iter=1000) if has_classes else LinearRegression())
    score = model.fit(x[~is_held_out], y[~is_held_out]).score(x[is_held_out], y[is_held_out])
    if not has_classes:
        return {"r2": score}
    return {"accuracy": score, "auc": float(roc_auc_score(y[is_held_out], model.decision_function(x[is_held_out])))}


def held_out(path: Path, rows: int) -> Any:
    """Return for each row of a file whether fedjob holds it out by default."""
    test = SiteTable(DataConfig(name="table", path=str(path)), None).test
    assert test.table.rows == rows, f"{path}: fedjob reads {test.table.rows} rows, pandas {rows}"
    return np.isin(np.arange(rows), test.numbers)


def hospital(path: Path) -> Any:
    frame = pd.read_csv(path, names=COLUMNS.split(","), na_values="?").drop(columns=IGNORED.split(","))
    return frame.assign(num=frame["num"] > 0).astype({"cp": object, "restecg": object})


def heart_as_it_is(files: list[Path]) -> tuple[Scores, Scores]:
    """Use the four files with all their rows."""
    frames = [hospital(path) for path in files]
    masks = [held_out(path, len(frame)) for path, frame in zip(files, frames, strict=True)]
    ours = federated([*HEART.split(), *(f"--table={path}" for path in files)])
    return ours, pooled(pd.concat(frames), "num", np.concatenate(masks))


def heart_as_flamby(files: list[Path], folder: Path) -> tuple[Scores, Scores]:
    """Move the lines that FLamby tests on to a second file, unchanged. fedjob drops the incomplete ones."""
    options, frames, masks = [*HEART.split(), "--set=spec.data.parameters.missing=Drop"], [], []
    for number, path in enumerate(files):
        frame = hospital(path).dropna()
        classes = frame["num"] if frame["num"].value_counts().min() > 2 else None
        _, tested = train_test_split(frame.index, train_size=0.66, random_state=43, stratify=classes)
        lines = list(enumerate(path.read_bytes().splitlines(keepends=True)))
        train, test = folder / path.name, folder / f"{path.name}.test"
        train.write_bytes(b"".join(line for at, line in lines if at not in tested))
        test.write_bytes(b"".join(line for at, line in lines if at in tested))
        options += [f"--table={train}", f"--set=spec.clientGroups[{number}].data.parameters.testPath={test}"]
        frames.append(frame)
        masks.append(frame.index.isin(tested))
    return federated(options), pooled(pd.concat(frames), "num", np.concatenate(masks))


def table(path: Path) -> tuple[Scores, Scores]:
    """Divide a file among three clients."""
    label, ignored, settings = TABLES[path.name]
    frame = pd.read_csv(path, na_values="?", **settings).drop(columns=ignored)
    options = [f"--table={path}", f"--label={label}", "--clients=3", *(f"--ignore={name}" for name in ignored)]
    ours = federated([*options, *CORRECTIONS.get(path.name, ())])
    return ours, pooled(frame, label, held_out(path, len(frame)))


def compared(name: str, ours: Scores, theirs: Scores, **goals: float) -> Section:
    """Print both results, and the goals."""
    main = "auc" if "auc" in theirs else "r2"
    checks = [Check(name=f"{main}: distance", value=abs(ours[main] - theirs[main]), unit="", goal=GOAL_GAP)]
    checks += [Check(name=key, value=ours[key], unit="", goal=goal, at_most=False) for key, goal in goals.items()]
    systems = {"fedjob": ours, "scikit-learn": theirs}
    rows = [
        Row(name=f"{key}: {system}", unit="", values=(systems[system][key],)) for key in theirs for system in systems
    ]
    lines = (f"  {key:<10} fedjob {ours[key]:.4f}   scikit-learn {theirs[key]:.4f}" for key in theirs)
    print(name, *lines, *(check.line() for check in checks), sep="\n", flush=True)
    return Section(name=name, title=name, rows=tuple(rows), checks=tuple(checks))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", type=Path, metavar="DIR")
    parser.add_argument("--json", type=Path, metavar="FILE")
    options = parser.parse_args()
    hearts = [options.data / "heart" / f"processed.{name}.data" for name in HOSPITALS]
    tables = [options.data / "tables" / name for name in TABLES]
    if absent := [str(path) for path in hearts + tables if not path.is_file()]:
        parser.error(f"there is no {', '.join(absent)}")
    with tempfile.TemporaryDirectory() as folder:
        sections = [compared("heart, FLamby's split", *heart_as_flamby(hearts, Path(folder)), accuracy=0.79, auc=0.87)]
    sections.append(compared("heart, all rows", *heart_as_it_is(hearts)))
    sections += [compared(path.name, *table(path)) for path in tables]
    if options.json:
        write_json(options.json, describe(), sections)
    sys.exit(not all(check.is_met for section in sections for check in section.checks))
