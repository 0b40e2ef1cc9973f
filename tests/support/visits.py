"""Made-up exports with several rows for each patient."""

import csv

import numpy as np


def visits(count=60, each=6, seed=5, **by_patient):
    """Return the columns. ``by_patient`` are further ones, with a value for each patient."""
    rng = np.random.default_rng(seed)
    patients = {
        "patient_id": 5000 + 3 * np.arange(count),
        "age": rng.integers(25, 90, count),
        "height": rng.normal(172, 9, count).round(1),
        "arm": np.resize(["drug", "placebo"], count),
        "ill": rng.integers(0, 2, count),
        **by_patient,
    }
    columns = {name: np.repeat(values, each) for name, values in patients.items()}
    return columns | {"pulse": rng.normal(75, 10, len(columns["age"])).round(1)}


def names(count):
    return np.array([f"Kim {chr(65 + at % 26)}{chr(97 + at // 26)}son" for at in range(count)])


def written(path, columns):
    with path.open("w", newline="", encoding="utf-8") as file:
        csv.writer(file).writerows([columns, *zip(*(each.astype(str) for each in columns.values()), strict=True)])
    return path
