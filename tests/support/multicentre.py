"""Seeded tables of sites that differ, for the ordinal and mixed models and the estimates by site."""

import numpy as np
import pandas as pd

from fedjob_client.testing import simulate
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.schemas.result import term_name


def trial(seed, sizes=(90, 140, 60, 110), *, spread=0.8, base=0.0, interaction=0.0):
    """Return the rows of all sites. Their intercepts differ by `spread`, and their effects by `interaction`."""
    rng, centre = np.random.default_rng(seed), np.repeat(np.arange(len(sizes)), sizes)
    shift, effect, beds, older = rng.normal(size=(4, len(sizes)))[:, centre]
    rows = len(centre)
    arm, age = rng.choice(["a", "b"], rows), rng.normal(60 + 3 * older, 10).round(1)
    risk = base + spread * shift + (0.6 + interaction * effect) * (arm == "b") + 0.04 * (age - 60)
    return pd.DataFrame(
        {
            "centre": centre,
            "family": 1000 * centre + np.arange(rows) // 2 % 1000,
            "arm": arm,
            "age": age,
            "ward": rng.choice(["east", "north", "west"], rows),
            "beds": (300 + 50 * beds).round(1),
            "dose": rng.uniform(0.5, 2, rows).round(2),
            "score": (risk + rng.normal(size=rows)).round(3),
            "ill": (risk + rng.logistic(size=rows) > 0).astype(int),
            "grade": 1 + np.digitize(risk + rng.logistic(size=rows), [-1, 0.2, 1.4]),
            "visits": rng.poisson(np.exp(np.minimum(risk, 3))),
            "days": np.ceil(rng.exponential(40 * np.exp(-risk))),
        }
    )


def run(table, formula, statistics=None, **settings):
    """Run a study with each centre as a site. They differ on purpose."""
    sites = [rows for _, rows in table.groupby("centre")]
    rules = {name: {"checked": True} for name in table if name not in ("centre", "family")}
    return simulate(Study(formula=formula, **settings), sites, statistics=statistics, parameters={"recode": rules})


def study(table, formula, **settings):
    """Return the result of such a study."""
    return run(table, formula, **settings).results[0]


def effects(result, kind="adjusted"):
    """Return the effects of a result's coefficients by name."""
    return {term_name(each.parts): getattr(each, kind) for each in result.regression.coefficients}


def assert_agree(found, expected, tolerance):
    """Compare the effects that have an estimate with pairs of estimate and error, in units of that error."""
    pairs, expected = [(each.estimate, each.standard_error) for each in found if not each.reason], np.array(expected)
    errors = expected.reshape(-1, 2)[:, 1:]
    assert len(pairs) == len(errors)
    np.testing.assert_allclose((np.reshape(pairs, (-1, 2)) - expected.reshape(-1, 2)) / errors, 0, atol=tolerance)


def calls_in_r(cases, folder):
    """Save the table of each case, and return R's code that calls ``fit(table, formula, …)`` for all of them."""
    calls = []
    for at, (name, (table, *arguments)) in enumerate(cases.items()):
        table.to_csv(folder / f"{at}.csv", index=False)
        calls.append(f'`{name}` = fit(transform(read.csv("{at}.csv"), .site = factor(centre)), {", ".join(arguments)})')
    return "list(" + ",\n".join(calls) + ")"
