"""Twenty ordinary analyses of the four hospitals of the UCI heart study, and their fits on the pooled rows."""

from dataclasses import dataclass, field

import numpy as np
import pandas as pd
import statsmodels.formula.api as smf

from fedjob import JobFailedError
from tests.support.public_data import public_data

HOSPITALS = ("cleveland", "hungarian", "switzerland", "va")
NAMES = "age,sex,cp,trestbps,chol,fbs,restecg,thalach,exang,oldpeak,slope,ca,thal,num"
COMPLETE = ["num", "age", "sex", "cp", "trestbps", "chol", "fbs", "restecg", "thalach", "exang", "oldpeak"]
HEART_PROPOSAL = {"columns": [*COMPLETE, "slope"], "complete": COMPLETE}
BASE = "I(num > 0) ~ age + sex"


@dataclass(frozen=True)
class Analysis:
    formula: str
    options: dict[str, str] = field(default_factory=dict)


_ADDED = ("thalach", "trestbps", "factor(cp)", "I(cp == 4)", "chol", "exang", "oldpeak", "fbs", "factor(restecg)")
TWENTY = {
    1: Analysis(f"{BASE} + strata(.site)"),
    **{number: Analysis(f"{BASE} + {term}") for number, term in enumerate(_ADDED, 2)},
    11: Analysis("I(num > 0) ~ age * sex"),
    12: Analysis("I(num > 0) ~ cut(age, c(0, 50, 60, Inf)) + sex"),
    13: Analysis(f"{BASE} + I(age^2)"),
    14: Analysis(f"{BASE} + (1 | .site)"),
    15: Analysis(BASE, {"by": "sex"}),
    16: Analysis(BASE, {"subset": "age >= 40"}),
    17: Analysis("I(num > 0) ~ age", {"subset": "sex == 0"}),
    18: Analysis(f"{BASE} + thalach + exang + oldpeak + strata(.site)"),
    19: Analysis("thalach ~ age + sex"),
    20: Analysis(f"{BASE} + factor(slope)"),
}
REFUSED = {4, 10, 14, 20}
"""Each has a group of fewer than five patients, once one hospital subtracts its own."""
ADVICE = {
    4: "factor(cp, levels = c(1, 2, 3, 4), labels = c(1, 1, 3, 4))",
    10: "labels = c(0, 1, 1)",
    14: "strata(.site)",
    20: "exception=",
}
"""Words of each refusal."""
_MERGED_ECG = f"factor(restecg, levels = c(0, 1, 2), {ADVICE[10]})"
AS_ADVISED = {
    4: Analysis(f"{BASE} + {ADVICE[4]}"),
    10: Analysis(f"{BASE} + {_MERGED_ECG}"),
    14: Analysis(f"{BASE} + {ADVICE[14]}"),
}
"""The way on from a refusal. Analysis 20 needs an exception."""
_FOR_PATSY = {
    ADVICE[4]: "I(cp == 3) + I(cp == 4)",
    _MERGED_ECG: "I(restecg > 0)",
    "I(num > 0)": "ill",
    "strata(.site)": "site",
    "factor(": "C(",
    "^": "**",
    "cut(age, c(0, 50, 60, Inf))": "band",
}


def heart_files():
    return {name: public_data("heart") / f"processed.{name}.data" for name in HOSPITALS}


def heart_sources():
    """Return each hospital's file, with the options of `join` that name its columns."""
    options = ("--set", f"data.patients.columns=[{NAMES}]")
    options += ("--set", "data.patients.offer.chol.checked=true")  # the pooled fits keep its zeros too
    return {name: (file, *options) for name, file in heart_files().items()}


def hospital_rows(name):
    return pd.read_csv(heart_files()[name], names=NAMES.split(","), na_values="?")


def pooled_sample():
    rows = pd.concat([hospital_rows(name).assign(site=name) for name in HOSPITALS], ignore_index=True)
    return rows.dropna(subset=COMPLETE)


def pooled_estimates(analysis):
    """Return statsmodels' estimates with their standard errors, without the intercepts of strata."""
    rows = pooled_sample()
    rows = rows.assign(ill=(rows["num"] > 0).astype(int), band=pd.cut(rows["age"], [0, 50, 60, np.inf]))
    if subset := analysis.options.get("subset"):
        rows = rows.query(subset)
    formula = analysis.formula
    for ours, theirs in _FOR_PATSY.items():
        formula = formula.replace(ours, theirs)
    fit = smf.logit(formula, rows).fit(disp=False) if formula.startswith("ill") else smf.ols(formula, rows).fit()
    hidden = ("Intercept", "site") if "strata" in analysis.formula else ()
    return [(fit.params[term], fit.bse[term]) for term in fit.params.index if not term.startswith(hidden)]


def estimates_of(report):
    return [(row["estimate"], row["standard_error"]) for row in report.coefficients]


def assert_same_estimates(ours, theirs):
    """Compare pairs of estimate and standard error. Libraries name and order their terms differently."""
    np.testing.assert_allclose(sorted(map(tuple, ours)), sorted(map(tuple, theirs)), rtol=1e-6)


def run_all(project, analyses):
    """Return the reports of the accepted analyses, and the errors of the others, by their numbers."""
    reports = {}
    refusals = {}
    for number, analysis in analyses.items():
        try:
            reports[number] = project.fit(analysis.formula, **analysis.options)
        except JobFailedError as error:
            refusals[number] = error
    return reports, refusals
