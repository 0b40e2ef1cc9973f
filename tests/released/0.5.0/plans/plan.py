"""A script that runs a plan, unless its folder exists, and prints the results: `python plan.py FOLDER`."""

import json
import sys
from pathlib import Path

import fedjob

MODELS = {
    "adjusted": "ill ~ smoker + age + log(weight) + ward",
    "older": {"subset": "older"},
    "weighted": {"formula": "cost ~ smoker", "propensity": "smoker ~ age + weight"},
    "survival": {"formula": "Surv(days, died) ~ smoker + age + strata(.site)"},
}


def plan():
    return fedjob.Job.from_tables(
        ["north.csv", "south.csv", "lake.csv"],
        formula="ill ~ smoker + age",
        subset="age >= 45",
        by="smoker",
        effect="smoker",
        derived={"older": "age >= 58"},
        models=MODELS,
    )


folder = Path(sys.argv[1])
run = fedjob.open(folder).resume() if folder.exists() else plan().run(dir=folder)
report = run.report()
figures = {
    name: {"flow": each.flow, "coefficients": list(each.coefficients), "effects": list(each.effects)}
    for name, each in {"main": report, **report.models}.items()
}
print(json.dumps({"rounds": run.verify().rounds, "digest": run.digest, "figures": figures, "report": report.to_dict()}))
