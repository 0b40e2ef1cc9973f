"""The made-up trial, with times of entry and exit."""

import numpy as np

from tests.unit.workloads.studies.trials import trial


def cohort(rows=160, seed=0, sites=2):
    table, random = trial(rows, seed, sites), np.random.default_rng([seed, 1])
    hazard = np.exp(0.6 * (table.arm == "placebo") + (table.age - 55) / 40) / 300
    lived, followed = random.exponential(1 / hazard), random.uniform(50, 700, rows)
    came = random.uniform(0, 200, rows) * random.integers(0, 2, rows)
    return table.assign(came=came, left=came + np.minimum(lived, followed), died=(lived < followed) * 1)


def competing_cohort(rows=160, seed=0, sites=2):
    """Return the cohort with the column ``state``, in which older patients more often die than relapse."""
    table = cohort(rows, seed, sites)
    is_death = np.random.default_rng([seed, 2]).uniform(0, 130, rows) < table.age
    return table.assign(state=np.where(table.died == 0, "alive", np.where(is_death, "death", "relapse")))
