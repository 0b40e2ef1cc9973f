"""Read and summarise a table of 21 columns, beside ``pandas.read_csv``, which only reads it.

The two take turns in one process, after a first run that loads the libraries. The figures are medians.
"""

import argparse
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

import numpy as np
import pandas as pd

from fedjob_client._datasets.disclosure import OWN_CLIENT
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import read_table
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.statistics import summarise

FEATURES = 20


def write(path: Path, rows: int) -> None:
    random = np.random.default_rng(0)
    x = random.normal(size=(rows, FEATURES))
    table = np.column_stack([x, x[:, 0] + random.normal(size=rows) > 0])
    header = ",".join([*(f"x{number}" for number in range(FEATURES)), "y"])
    np.savetxt(path, table, fmt=["%.4f"] * FEATURES + ["%d"], delimiter=",", header=header, comments="")


def survey(path: Path) -> object:
    table = SiteTable(DataConfig(name="table", path=str(path), parameters={"label": "y"}), "logistic")
    return summarise(table, Question(), OWN_CLIENT)


def timed(work: Callable[[Path], object], path: Path) -> tuple[float, float]:
    wall, cpu = time.perf_counter(), time.process_time()
    work(path)
    return time.perf_counter() - wall, time.process_time() - cpu


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, nargs="+", default=[100_000, 1_000_000])
    parser.add_argument("--runs", type=int, default=5)
    options = parser.parse_args()
    tasks: dict[str, Callable[[Path], object]] = {
        "pandas: read": pd.read_csv,
        "fedjob: read": lambda path: read_table(path, FileFormat(), Wanted()),
        "fedjob: read and summarise": survey,
    }
    print("| rows | task | wall time | CPU time |\n| --- | --- | --- | --- |")
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "table.csv"
        for rows in options.rows:
            write(path, rows)
            runs = [{name: timed(work, path) for name, work in tasks.items()} for _ in range(1 + options.runs)][1:]
            for name in tasks:
                wall, cpu = map(median, zip(*(run[name] for run in runs), strict=True))
                print(f"| {rows:,} | {name} | {wall:.2f} s | {cpu:.2f} s |")
