"""Measure boosted trees on public tables beside XGBoost on the same pooled rows, with the same rows held out.

DIR has the files of `bench.tables.study.TABLES`. Each job is `fedjob init`, `run` and `report` with three sites. Both
grow 100 trees of depth 6 with the rate 0.1, and otherwise have their defaults. It measures no time, so the machine need
not be idle.
"""

import argparse
import sys
from pathlib import Path
from typing import Any, Final

import pandas as pd
from sklearn.metrics import r2_score, roc_auc_score

from bench.harness.machine import describe
from bench.harness.report import Check, Row, Section, write_json
from bench.tables.study import TABLES, federated, held_out

TREES: Final = 100
GOAL_GAP: Final = 0.01
ALL_TREES: Final = ("--set=spec.stop=null", "--set=spec.objective=null", f"--set=spec.evaluation.periodRounds={TREES}")


def pooled(frame: Any, label: str | int, is_held_out: Any) -> tuple[str, float]:
    """Return the name and the value of XGBoost's metric. It takes gaps and categories as they are."""
    import xgboost  # noqa: PLC0415 - the help needs none

    x, y = frame.drop(columns=label).rename(columns=str), frame[label]
    x = x.astype(dict.fromkeys(x.select_dtypes(exclude=["number", "bool"]), "category"))
    has_classes = y.nunique() == 2
    y = y == y.max() if has_classes else y
    objective = "binary:logistic" if has_classes else "reg:squarederror"
    rows = xgboost.DMatrix(x[~is_held_out], y[~is_held_out], enable_categorical=True, nthread=1)
    model = xgboost.train({"objective": objective, "max_depth": 6, "eta": 0.1, "nthread": 1}, rows, TREES)
    name, metric = ("auc", roc_auc_score) if has_classes else ("r2", r2_score)
    return name, float(metric(y[is_held_out], model.inplace_predict(x[is_held_out])))


def compared(path: Path) -> Section:
    """Print both results for a file."""
    label, ignored, settings = TABLES[path.name]
    frame = pd.read_csv(path, na_values="?", **settings).drop(columns=ignored)
    metric, theirs = pooled(frame, label, held_out(path, len(frame)))
    options = [f"--table={path}", f"--label={label}", "--model=trees", "--clients=3", *ALL_TREES]
    options += [f"--set=spec.data.parameters.numeric=[{label}]"] * (metric == "r2")  # a score has few values
    ours = federated([*options, *(f"--ignore={name}" for name in ignored)])[metric]
    check = Check(name=f"{metric} below XGBoost's", value=theirs - ours, unit="", goal=GOAL_GAP)
    print(f"{path.name}\n  {metric:<10} fedjob {ours:.4f}   XGBoost {theirs:.4f}\n{check.line()}", flush=True)
    values = {"fedjob": ours, "XGBoost": theirs}
    rows = tuple(Row(name=f"{metric}: {name}", unit="", values=(value,)) for name, value in values.items())
    return Section(name=path.name, title=path.name, rows=rows, checks=(check,))


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=Path, metavar="DIR")
    parser.add_argument("--only", action="append", choices=list(TABLES), help="only this file; may be repeated")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write every value to this file")
    options = parser.parse_args()
    tables = [options.data / name for name in options.only or TABLES]
    if absent := [str(path) for path in tables if not path.is_file()]:
        parser.error(f"there is no {', '.join(absent)}")
    sections = [*map(compared, tables)]
    if options.json:
        write_json(options.json, describe(), sections)
    sys.exit(not all(check.is_met for section in sections for check in section.checks))
