"""A script that runs a masked analysis, unless its folder exists, and prints the results: `python seals.py FOLDER`."""

import json
import sys
from pathlib import Path

import fedjob

ANALYSES = {
    "linear": {"formula": "age ~ smoker"},
    "poisson": {"formula": "I(ifelse(days > 1, 1, 0) + smoker) ~ age", "model": "poisson"},
    "label": {"label": "days", "model": "poisson"},
}

folder = Path(sys.argv[1])
if folder.exists():
    run = fedjob.open(folder).resume()
else:
    settings = ANALYSES[folder.name.split("-")[0]]
    job = fedjob.Job.from_tables(["north.csv", "south.csv", "lake.csv"], privacy={"secure_aggregation": {}}, **settings)
    run = job.run(dir=folder)
print(json.dumps({"rounds": run.status.rounds.committed, "coefficients": run.report().to_dict()["coefficients"]}))
