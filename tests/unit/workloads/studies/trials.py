"""A made-up trial, and its study in one process."""

from functools import partial

import numpy as np
import pandas as pd

from fedjob_client.errors import DataError
from fedjob_client.testing import simulate
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.schemas.result import term_name
from fedjob_workloads._tables.survey.warnings import CONFIRM


def trial(rows=240, seed=0, sites=2):
    random = np.random.default_rng(seed)
    table = pd.DataFrame(
        {
            "centre": np.arange(rows) % sites,
            "arm": random.choice(["drug", "placebo"], rows),
            "stage": random.choice(["early", "late", "middle"], rows),
            "smoker": random.choice(["No", "Yes"], rows),
            "grade": random.integers(1, 4, rows),
            "age": random.integers(20, 90, rows),
            "crp": random.lognormal(1, 1, rows).round(2),
            "years": random.uniform(0.5, 4, rows).round(3),
            "family": random.integers(0, rows // 6, rows) * sites + np.arange(rows) % sites,
        }
    )
    risk = 0.6 * (table.arm == "placebo") + (table.age - 55) / 40
    return table.assign(
        ill=(random.logistic(size=rows) < risk) * 1,
        pressure=(120 + 8 * risk + random.normal(0, 9, rows)).round(1),
        visits=random.poisson(np.exp(risk) * table.years),
    )


def uneven_trial(seed=0):
    """Return a trial whose sites differ in age and risk. One has no events, and one has a single row."""
    table = trial(rows=280, seed=seed, sites=4)
    table["age"] += 5 * table.centre
    table["pressure"] -= 10 * table.centre
    table.loc[table.centre == 3, ["ill", "visits"]] = 0
    table.loc[0, ["centre", "family"]] = 4, 1000
    return table


def as_checked(table, parameters):
    """Declare that the sites differ on purpose in all columns. `test_doubtful_columns` tests the refusal."""
    rules = (parameters or {}).get("recode", {})
    renamed = {rule.get("from") for rule in rules.values()}
    names = [name for name in table if name != "centre" and name not in renamed]
    return (parameters or {}) | {"recode": rules | {name: rules.get(name, {}) | {"checked": True} for name in names}}


def studied(table, formula, statistics=None, parameters=None, **settings):
    sites = [part.drop(columns="centre") for _, part in table.groupby("centre")]
    study = Study(formula=formula, **settings)
    run = partial(simulate, study, sites, statistics=statistics, rounds=200)
    try:
        return run(parameters=parameters).results[0]
    except DataError as error:
        if CONFIRM not in str(error):
            raise
    return run(parameters=as_checked(table, parameters)).results[0]


def effects(result, kind="adjusted"):
    return {term_name(each.parts): getattr(each, kind) for each in result.regression.coefficients}
