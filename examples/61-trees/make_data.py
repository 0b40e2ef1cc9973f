#!/usr/bin/env python3
"""Write the loans of three imaginary banks next to this file."""

import csv
import math
import random
from pathlib import Path

PURPOSES = {"car": 0.0, "education": -0.5, "furniture": 0.2, "holiday": 0.9, "house": -0.7}
"""Log odds ratios."""
BANKS = {"north": (2500, 42_000), "south": (1500, 33_000), "west": (1000, 51_000)}
"""The number of loans, and the median income."""


def loan(draw: random.Random, median_income: float) -> dict[str, str | float | None]:
    """Draw a loan. Its risk has thresholds and interactions, which a regression would miss."""
    age, income = draw.randint(19, 75), median_income * draw.lognormvariate(0, 0.4)
    amount, purpose = 9000 * draw.lognormvariate(0, 0.7), draw.choice(list(PURPOSES))
    score = round(draw.gauss(650, 70)) if draw.random() > 0.15 else None
    is_renting = draw.random() < 0.45
    risk = PURPOSES[purpose] + 1.3 * (not 27 <= age <= 66) + (2.4 if is_renting else 0.6) * (amount > 0.3 * income)
    risk += 1.0 if score is None else (650 - score) / 90
    return {
        "Age": age,
        "Income": round(income, -2),
        "Amount": round(amount, -1),
        "Purpose": purpose,
        "Housing": "rented" if is_renting else "owned",
        "Score": score,
        "Defaulted": "yes" if draw.random() < 1 / (1 + math.exp(2.6 - risk)) else "no",
    }


if __name__ == "__main__":
    for bank, (count, median) in BANKS.items():
        generator = random.Random(bank)  # noqa: S311 - the same tables every time
        loans = [loan(generator, median) for _ in range(count)]
        with Path(__file__).with_name(f"{bank}.csv").open("w", encoding="utf-8", newline="") as file:
            csv.writer(file).writerows([list(loans[0]), *(each.values() for each in loans)])
