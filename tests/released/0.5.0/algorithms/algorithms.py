"""A script that runs a job, unless its folder exists, and prints the results: `python algorithms.py NAME`."""

import json
import sys
from pathlib import Path

import fedjob

TABLES = ["north.csv", "south.csv", "lake.csv"]


def formula():
    return fedjob.Job.from_tables(
        TABLES,
        formula="ill ~ smoker + log(weight) + ward",
        subset="age >= 50",
        by="smoker",
        privacy={"secure_aggregation": {}},
    )


def trees():
    return fedjob.Job.from_tables(TABLES, label="ill", model="trees").replace("spec.rounds=5")


def scaffold():
    return fedjob.Job(
        "scaffold",
        clients=3,
        rounds=6,
        model={"name": "linear"},
        data={"name": "synthetic-linear", "parameters": {"features": 3, "numSamples": 60}},
        training={"epochs": 2, "batchSize": 20, "learningRate": 0.05},
        strategy={"name": "Scaffold"},
        round_policy={"clientsPerRound": 2},
    )


folder = Path(sys.argv[1])
kind = folder.name.split("-")[0]
make_job = {"formula": formula, "trees": trees, "scaffold": scaffold}[kind]
run = fedjob.open(folder).resume() if folder.exists() else make_job().run(dir=folder)
results = {"phase": run.status.phase, "rounds": run.verify().rounds, "digest": run.digest}
if kind == "formula":
    results["report"] = run.report().to_dict()
if kind == "trees":
    results["predictions"] = list(run.predict("new.csv"))
if kind == "scaffold":
    results["model"] = {name: values.tolist() for name, values in run.model().items()}
print(json.dumps(results))
