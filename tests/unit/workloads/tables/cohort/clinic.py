"""A site with made-up patients, which freezes projects as its agent does."""

import json
from datetime import date

import numpy as np
import pandas as pd

from fedjob_agent._policy.policy_file import read_rules
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_workloads._tables.cohort import changes
from fedjob_workloads._tables.reading.frozen import load_cohort

COLUMNS = ("age", "weight", "sex", "ill")
LATER = date(2031, 1, 1)
HUB = IdentityKey(bytes(32)).public


def patients(rows=200, seed=1):
    """Each patient has another weight, by which tests know the rows. Every tenth lacks a pulse."""
    random, at = np.random.default_rng(seed), np.arange(rows)
    columns = {
        "mrn": [f"zebra-{seed}-{row}" for row in at],
        "age": random.integers(20, 90, rows),
        "weight": (50 + random.permutation(rows) / 4 + seed / 100).round(2),
        "sex": random.choice(["female", "male"], rows),
        "pulse": np.where(at % 10 == 9, np.nan, random.integers(50, 120, rows)),
        "ward": random.choice(["heron", "ibis"], rows),
        "ill": random.choice(["no", "yes"], rows),
    }
    return pd.DataFrame(columns)


def project(name="risk", columns=COLUMNS, **fields):
    levels = {"sex": ("female", "male"), "ill": ("no", "yes"), "ward": ("heron", "ibis")}
    kinds = {"sex": "Category", "ward": "Category"}
    declared = [
        OfferedColumn(name=each, kind=kinds.get(each, "Number"), categories=levels.get(each)) for each in columns
    ]
    usual = {"purpose": "Risks", "researchers": ["ada"], "data": "patients", "until": date(2099, 1, 1), "revision": 1}
    return Project(name=name, columns=columns, declared=declared, hub=HUB, keys={"ada": HUB}, **usual | fields)


class Clinic:
    def __init__(self, folder, frame=None, **entry):
        folder.mkdir(exist_ok=True)
        self.folder, self.file, self.state = folder, folder / "rows.csv", folder / "state"
        self.projects = self.state / "projects"
        self.frame = patients() if frame is None else frame
        self.export(self.frame)
        self.offer(**entry)

    def export(self, *frames, **options):
        pd.concat(frames).to_csv(self.file, index=False, **options)

    def offer(self, **entry):
        data = {"patients": {"name": "table", "path": "rows.csv", **entry}}
        (self.folder / "site.yaml").write_text(json.dumps({"strict": True, "statistics": {}, "data": data}))
        self.policy = read_rules(self.folder / "site.yaml")

    def freeze(self, name="risk", **fields):
        return changes.freeze(self.policy, project(name, **fields), self.projects / name, self.state)

    def forget(self, *patient):
        return changes.forget(self.policy, self.projects, "patients", patient).removals

    def send_sums(self, name="risk"):
        ProjectHistory(self.projects / name).note_plain_sums()

    def cohort(self, name="risk"):
        return load_cohort(self.projects / name)

    def weights(self, name="risk"):
        return set(self.cohort(name).table.columns["weight"].values)

    def stored_bytes(self):
        return b"".join(file.read_bytes() for file in sorted(self.state.rglob("*")) if file.is_file())
