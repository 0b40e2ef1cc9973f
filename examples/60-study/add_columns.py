#!/usr/bin/env python3
"""Copy the tables of docs/start/first-study.md to the folder ``extended``, with deaths and a confounded treatment."""

import csv
import math
import random
from pathlib import Path


def with_event(row: dict[str, str], draw: random.Random) -> dict[str, str]:
    """Draw the day of a patient's death, and name the first event in the column ``Event``."""
    hazard = math.exp(0.08 * (int(row["Age"]) - 65)) / 2500
    death = math.ceil(draw.expovariate(hazard))
    if death < int(row["Days"]):
        return row | {"Days": str(death), "Readmitted": "no", "Event": "death"}
    return row | {"Event": "readmission" if row["Readmitted"] == "yes" else "censored"}


def with_visit(row: dict[str, str], draw: random.Random) -> dict[str, str]:
    """Draw a home visit, which sicker patients get more often, and which has no effect."""
    log_odds = 0.05 * (int(row["Age"]) - 65) + (row["Diabetes"] == "yes") + float(row["Creatinine"]) - 2
    return row | {"Visit": "yes" if draw.random() < 1 / (1 + math.exp(-log_odds)) else "no"}


if __name__ == "__main__":
    Path("extended").mkdir(exist_ok=True)
    for name in ("north.csv", "south.csv", "east.csv", "west.csv"):
        draw = random.Random(name)  # noqa: S311 - the same tables every time
        with Path(name).open(encoding="utf-8", newline="") as file:
            rows = [with_event(row, draw) for row in csv.DictReader(file)]
        rows = [with_visit(row, draw) for row in rows]
        with Path("extended", name).open("w", encoding="utf-8", newline="") as file:
            writer = csv.DictWriter(file, list(rows[0]))
            writer.writeheader()
            writer.writerows(rows)
