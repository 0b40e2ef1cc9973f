"""Derived columns give the figures of R's ``transform``, on seeded random tables with gaps."""

import json

import numpy as np
import pandas as pd
import pytest

from tests.r.rscript import run_r
from tests.unit.workloads.studies.trials import effects, studied, trial

DERIVED = {
    "older": "age >= 50",
    "load": "crp + years",
    "least": "pmin(crp, years, grade, na.rm = TRUE)",
    "most": "pmax(crp, 2, na.rm = T)",
    "band": 'ifelse(older, ifelse(age > 70, "Very old", "Old"), "Young")',
    "known": 'ifelse(is.na(stage), "unknown", stage)',
    "either": "ifelse(older, arm, stage)",
    "partly": 'ifelse(stage == "late", NA, stage)',
    "high": 'ifelse(arm == "drug", crp > 2, crp > 4)',
    "answer": 'ifelse(years > 2, "yes", "no")',
    "score": "older + (crp > 3) + ill",
    "until": "as.Date(ifelse(ill == 1, left, seen))",
    "stay": "as.numeric(until - came)",
    "first": 'as.numeric(pmin(left, seen, as.Date("2021-06-30"), na.rm = TRUE) - came)',
}
CASES = [
    ("pressure ~ arm * older + load", None),
    ("load ~ older + I(2 * score)", "!older | years > 1"),
    ("pressure ~ least + log(most)", "load * 2 > 5"),
    ("pressure ~ band * arm + known", None),
    ('pressure ~ relevel(factor(band), "Young") + relevel(factor(known), "late")', None),
    ("pressure ~ either + answer", 'band != "Old"'),
    ("pressure ~ partly + high", 'answer == "yes"'),
    ("pressure ~ factor(score)", None),
    ("stay ~ first + arm", 'until > "2020-06-01"'),
    ("pressure ~ arm + .site", '.site != "site-1" & older'),
    ("pressure ~ arm", '.site %in% c("site-1", "site-2")'),
]
R = """
given <- jsonlite::read_json("cases.json")
lapply(seq_along(given$cases), function(number) {
  case <- given$cases[[number]]
  rows <- read.csv(paste0(number - 1, ".csv"), na.strings = ""); rows$.site <- paste0("site-", rows$centre)
  for (name in c("came", "left", "seen")) rows[[name]] <- as.Date(rows[[name]])
  for (name in names(given$derived)) rows[[name]] <- eval(str2lang(given$derived[[name]]), rows)
  if (!is.null(case[[2]])) rows <- rows[which(eval(str2lang(case[[2]]), rows)), ]
  fit <- lm(as.formula(case[[1]]), rows)
  list(rows = nobs(fit), figures = unname(coef(summary(fit))[, 1:2]))
})
"""


def with_dates_and_gaps(seed):
    table, random = trial(rows=360, seed=seed, sites=3), np.random.default_rng([seed, 3])
    came = pd.Timestamp("2020-01-01") + pd.to_timedelta(random.integers(0, 500, len(table)), "D")
    left, seen = (came + pd.to_timedelta(random.integers(1, 400, len(table)), "D") for _ in range(2))
    table = table.assign(came=came.date, left=left.date, seen=seen.date)
    for name in ("age", "crp", "years", "stage", "left", "ill"):
        table[name] = table[name].mask(random.random(len(table)) < 0.1)
    return table


@pytest.fixture(scope="module")
def references(tmp_path_factory):
    folder = tmp_path_factory.mktemp("r")
    for seed in range(len(CASES)):
        with_dates_and_gaps(seed).to_csv(folder / f"{seed}.csv", index=False)
    (folder / "cases.json").write_text(json.dumps({"derived": DERIVED, "cases": CASES}))
    return run_r(R, folder)


@pytest.mark.parametrize("seed", range(len(CASES)))
def test_derived_columns_give_the_figures_of_r(seed, references):
    (formula, subset), r = CASES[seed], references[seed]
    result = studied(with_dates_and_gaps(seed), formula, subset=subset, derived=DERIVED)
    figures = [[effect.estimate, effect.standard_error] for effect in effects(result).values()]
    assert result.flow.analysed == r["rows"]
    np.testing.assert_allclose(figures, r["figures"], rtol=1e-6)
