"""A researcher's script: `python researcher.py NAME…` runs analyses in the project, and prints their outcomes.

Without a name, it prints the outcomes of all earlier analyses.
"""

import json
import sys
from functools import partial

import fedjob

ANALYSES = {
    "main": {"formula": "ill ~ age + sex", "by": "sex"},
    "threshold": {"formula": "marker ~ I(age > 50) + sex"},
    "subset": {"formula": "marker ~ log(weight)", "subset": "age >= 64"},
    "threshold-outcome": {"formula": "I(weight >= 78) ~ sex + age", "model": "linear"},
    "arithmetic": {"formula": "marker ~ I(sqrt(age + weight))"},
    "plan": {
        "formula": "marker ~ sex + age",
        "by": "sex",
        "derived": {"load": "age * weight / 1000"},
        "models": {"load": "marker ~ sex + load", "women": {"formula": "marker ~ age", "subset": "sex == 'female'"}},
    },
    "curves": {"formula": "Surv(days, died) ~ sex + strata(.site)", "by": "sex", "time_grid": 300},
    "close-threshold": {"formula": "marker ~ I(age > 51) + sex"},
    "not-yet-run": {"formula": "marker ~ weight + sex"},
    "new": {"formula": "marker ~ weight + I(age > 40)"},
}


def outcome(get_report):
    try:
        return get_report().to_dict()
    except fedjob.JobFailedError as error:
        return {"refusal": str(error)}


project = fedjob.Federation("heart").project("risk")
calls = [partial(project.fit, **ANALYSES[name], timeout=500) for name in sys.argv[1:]]
earlier = [partial(project.report, analysis["number"]) for analysis in project.analyses()]
print(json.dumps([outcome(call) for call in calls or earlier]))
