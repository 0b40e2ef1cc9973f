"""A made-up registry, in which older and sicker patients are treated more often."""

import numpy as np

from tests.unit.workloads.studies.cohorts import cohort

PROPENSITY = "treat ~ age + stage + smoker + log(crp)"


def registry(rows=300, seed=0, sites=2):
    table = cohort(rows, seed, sites)
    random = np.random.default_rng([seed, 2])
    log_odds = (table.age - 60) / 30 + 0.6 * (table.stage == "late") - 0.3
    days = table.left - table.came
    return table.assign(treat=(random.logistic(size=rows) < log_odds) * 1, days=days, months=np.ceil(days / 30))


def uneven_registry(seed):
    """Return a registry with gaps. Of its five sites, one treats nobody, one has no ill patient, and one no rows."""
    table = registry(rows=400, seed=seed, sites=5)
    table.loc[table.centre == 2, "treat"] = 0
    table.loc[table.centre == 3, ["ill", "visits", "died"]] = 0
    table.loc[::23, "crp"] = np.nan
    is_even = table.index % 2 == 0
    table.loc[(table.centre == 4) & is_even, "crp"] = np.nan
    table.loc[(table.centre == 4) & ~is_even, "stage"] = None
    return table
