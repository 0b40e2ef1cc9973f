"""A script that runs a study, unless its folder exists, and prints the results: `python analysis.py NAME`."""

import json
import sys
from pathlib import Path

import fedjob

STUDIES = {
    "logistic": {"label": "ill", "ignore": ["days", "died"]},
    "cox": {"time": "days", "event": "died", "ignore": ["ill"]},
    "masked": {"label": "ill", "ignore": ["days", "died"], "privacy": {"secure_aggregation": {}}},
}
name = sys.argv[1]
folder = Path(name)
if folder.exists():
    run = fedjob.open(folder).resume()
else:
    run = fedjob.Job.from_tables(["north.csv", "south.csv", "lake.csv"], **STUDIES[name.split("-")[0]]).run(dir=folder)
report = run.report().to_dict()
results = {
    "phase": run.status.phase,
    "verified": run.verify().rounds == len(run.rounds()),
    "model": {key: value.tolist() for key, value in run.model().items()},
    "predictions": list(run.predict("new.csv")),
    **{key: report[key] for key in ("coefficients", "table1", "rows", "metrics")},
}
print(json.dumps(results))
