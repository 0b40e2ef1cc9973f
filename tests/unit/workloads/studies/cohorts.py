"""The made-up trial, with times of entry and exit."""

import numpy as np

from tests.unit.workloads.studies.trials import trial


def cohort(rows=160, seed=0, sites=2):
    table, random = trial(rows, seed, sites), np.random.default_rng([seed, 1])
    hazard = np.exp(0.6 * (table.arm == "placebo") + (table.age - 55) / 40) / 300
    lived, followed = random.exponential(1 / hazard), random.uniform(50, 700, rows)
    came = random.uniform(0, 200, rows) * random.integers(0, 2, rows)
    return table.assign(came=came, left=came + np.minimum(lived, followed), died=(lived < followed) * 1)
