"""Measure how often the limit on leverage refuses an ordinary column of numbers.

    python -m bench leverage FILE...

Each CSV file gives its columns with more than ten different numbers. Samples of these, and of log-normal numbers, are
divided equally among the sites, which apply their real test. It measures no time, and repeated runs give the same
figures.
"""

import argparse
from collections import Counter
from typing import Final

import numpy as np
import pandas as pd

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.summary import MIN_CELL
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.site.project.rows import FormulaRows
from fedjob_workloads._tables.pooled.ledger import EVERYONE, Part
from fedjob_workloads._tables.pooled.leverage import LeverageTest
from fedjob_workloads._tables.pooled.submission import Spread

SIZES: Final = (20, 60, 200, 600, 2000)
SIGMAS: Final = (0.5, 1.0, 1.5)
"""The standard deviations of the logarithm."""
DRAWS: Final = 300
DRAWS_PER_COLUMN: Final = 5
_SPREADS: Final = (Spread("x", EVERYONE, (Part("value", "x"),)),)


def is_refused(values: Array, sites: int) -> bool:
    """Return whether some site finds that one of its patients dominates the values."""
    parts = (FormulaRows({"x": Values(part)}, np.zeros(len(part))) for part in np.array_split(values, sites))
    tests = [LeverageTest(_SPREADS, rows, MIN_CELL) for rows in parts]
    covers = [test.covers(gives_cover=True) for test in tests]
    totals = Counter[int]()
    for own in covers:  # each site has keys of its own, in the same order
        totals.update(dict(enumerate(map(int, own.values()))))
    pairs = zip(tests, covers, strict=True)
    return any(test.dominated(dict(zip(own, totals.values(), strict=True)))["x"] for test, own in pairs)


def _share(samples: list[Array], sites: int) -> str:
    refused = sum(is_refused(sample, sites) for sample in samples)
    return f"{refused / len(samples):.0%}" if samples else "-"


def main() -> None:
    """Print the refused share of each kind of column, by the numbers of sites and patients."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("files", nargs="+", metavar="FILE")
    frames = [pd.read_csv(file).select_dtypes("number") for file in parser.parse_args().files]
    columns = [cells.dropna().to_numpy(float) for frame in frames for _, cells in frame.items() if cells.nunique() > 10]
    random = np.random.default_rng(0)
    print(f"{len(columns)} whole columns at 4 sites:", _share([random.permutation(each) for each in columns], 4))
    print("sites", "patients", "files", *(f"σ={sigma}" for sigma in SIGMAS), "log(σ=1.5)", sep="\t")  # noqa: RUF001
    for sites in (4, 1):
        for size in SIZES:
            long_enough = [each for each in columns if len(each) >= size] * DRAWS_PER_COLUMN
            kinds = [[random.choice(each, size, replace=False) for each in long_enough]]
            kinds += [list(random.lognormal(0, sigma, (DRAWS, size))) for sigma in SIGMAS]
            kinds.append(list(np.log(kinds[-1])))
            print(sites, size, *(_share(samples, sites) for samples in kinds), sep="\t")
