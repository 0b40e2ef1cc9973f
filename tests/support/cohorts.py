"""Generated patients of several sites, and jobs on their files."""

import csv

import numpy as np

from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from fedjob_protocol.config import ClientConfig
from tests.support.runs import manifest

OUTCOMES = {"logistic": {"label": "ill"}, "linear": {"label": "cost"}, "cox": {"time": "days", "event": "died"}}
COLUMNS = [
    {"name": "age"},
    {"name": "weight"},
    {"name": "ward", "categories": ["east", "main", "west"]},
    {"name": "smoker"},
    {"name": "year"},
]
"""The inputs of a cohort, for ``privacy.columns``."""


def cohort(seed, rows=150, model="logistic"):
    """Return columns by name, in natural units; ``year`` has a large mean and a small spread."""
    random = np.random.default_rng(seed)
    age, weight = random.normal(60, 10, rows).round(), random.normal(80, 12, rows).round(1)
    ward, smoker = random.choice(["east", "main", "west"], rows), random.integers(0, 2, rows)
    risk = 0.08 * (age - 60) + 0.03 * (weight - 80) + 0.8 * (ward == "west") + 0.7 * smoker - 0.6
    outcomes = {
        "ill": (random.logistic(size=rows) < risk).astype(int),
        "cost": (50_000 + 9000 * (risk + random.normal(size=rows))).round(2),
        "days": np.floor(random.exponential((4 + seed) * np.exp(-risk))),
        "died": (random.random(rows) < 0.7).astype(int),
    }
    found = {"age": age, "weight": weight, "ward": ward, "smoker": smoker, "year": random.integers(2019, 2023, rows)}
    return found | {name: outcomes[name] for name in OUTCOMES[model].values()}


def cohorts(model="logistic"):
    return {name: cohort(seed, 100 + 60 * seed, model) for seed, name in enumerate(("north", "south", "lake"))}


def write_table(path, columns, **dialect):
    with path.open("w", newline="", encoding="utf-8") as file:
        csv.writer(file, **dialect).writerows([list(columns), *zip(*columns.values(), strict=True)])
    return path


def trainers(folder, sites, model="logistic", *, newton=True, **parameters):
    """Write the sites' files, and load each as its client would."""
    found, parameters = {}, {"heldOut": 0, **OUTCOMES.get(model, OUTCOMES["logistic"]), **parameters}
    for name, columns in sites.items():
        data = {"name": "table", "path": str(write_table(folder / f"{name}.csv", columns)), "parameters": parameters}
        config = ClientConfig(job_uid="j", job_name="j", name=name, model={"name": model}, data=data, newton=newton)
        found[name] = load_job(config, Settings()).trainer
    return found


def study(folder, sites, model="logistic", parameters=None, **spec):
    """Write the sites' files, and return a job on them."""
    paths = {name: write_table(folder / f"{name}.csv", columns) for name, columns in sites.items()}
    defaults = {
        "rounds": 40,
        "model": {"name": model},
        "strategy": {"name": "Newton"},
        "data": {"name": "table", "parameters": {**OUTCOMES.get(model, OUTCOMES["logistic"]), **(parameters or {})}},
        "clientGroups": [{"name": name, "replicas": 1, "data": {"path": str(path)}} for name, path in paths.items()],
    }
    return manifest("study", **defaults | spec)
