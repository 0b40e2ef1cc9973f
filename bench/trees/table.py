"""A generated table of two classes, in which trees of any depth find something."""

from pathlib import Path
from typing import Any, Final

import numpy as np

COLUMNS: Final = 28
TERMS: Final = 40
NAMES: Final = tuple(f"x{column:02}" for column in range(COLUMNS))
LABEL: Final = "label"


def generate(rows: int, seed: int) -> tuple[Any, Any]:
    """Return inputs with four decimals, and labels that follow from products of up to three of them."""
    same, own = np.random.default_rng(0), np.random.default_rng([1, seed])
    x = own.standard_normal((COLUMNS, rows), np.float32).round(4)
    score = own.logistic(size=rows)
    for term in range(TERMS):
        columns = same.choice(COLUMNS * 3 // 4, 1 + term % 3, replace=False)
        score += same.normal() * np.tanh(2 * x[columns] + same.normal(size=(len(columns), 1))).prod(axis=0)
    return np.ascontiguousarray(x.T), (score > 0).astype(np.int8)


def write_sites(folder: Path, rows: int, sites: int) -> list[Path]:
    """Divide some rows among CSV files."""
    import pyarrow as pa  # noqa: PLC0415 - the help needs none
    from pyarrow import csv  # noqa: PLC0415 - as above

    files = [folder / f"site-{site}.csv" for site in range(sites)]
    for site, path in enumerate(files):
        x, labels = generate(len(range(site, rows, sites)), site + 1)
        csv.write_csv(pa.table([*x.T, labels], names=[*NAMES, LABEL]), path)
    return files
