"""A member with a policy and made-up patients, which takes jobs as the client does."""

import csv
import json

import numpy as np

from fedjob_agent._policy.policy_file import read_site
from fedjob_client._policy.admission import permitted
from fedjob_client._program.service import load_job
from fedjob_client.errors import ClientError, public_message
from fedjob_client.settings import Settings
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.config import ClientConfig
from tests.unit.client.policy.test_site import wanted

ACCEPTED = "accepted"
SMALL = "statistics.allowSmallGroups: "


def patients(rows=160):
    """Ages are 30 to 69, four times each. Only row 7 weighs 77.77, and none 77.78."""
    rng, at = np.random.default_rng(3), np.arange(rows)
    admitted = np.datetime64("2030-01-01") + rng.integers(0, 300, rows)
    return {
        "chart": np.array([f"K-{7 * row}" for row in at]),
        "age": 30 + at * 7 % 40,
        "weight": np.where(at == 7, 77.77, rng.normal(78, 12, rows).round(1)),
        "crp": rng.lognormal(1, 1.3, rows).round(2),
        "arm": rng.choice(["drug", "placebo"], rows),
        "ward": rng.choice(["east", "west", "roof"], rows),
        "admitted": admitted,
        "discharged": admitted + rng.integers(1, 60, rows),
        "ill": rng.integers(0, 2, rows),
    }


def study(formula, **parameters):
    naming = ClientConfig.naming(StrategySettings(name="Study", parameters={"formula": formula, **parameters}))
    return wanted(model={"name": "none"}, data={"name": "patients"}, device="CPU", **naming)


def training(model="logistic", **parameters):
    return wanted(model={"name": model}, data={"name": "patients", "parameters": parameters}, device="CPU")


class Member:
    """Each job finds the client as after a restart. It has a state folder only if it ``remembers``."""

    def __init__(self, folder, columns=None, *, entry=None, remembers=False, **policy):
        self.folder, self.state = folder, folder / "state" if remembers else None
        self.write(columns or patients())
        data = {"patients": {"name": "table", "path": "rows.csv", **(entry or {})}}
        text = json.dumps({"algorithms": ["FedAvg", "Newton", "Study"], "data": data, "statistics": {}, **policy})
        (folder / "site.yaml").write_text(text, encoding="utf-8")
        self.site = read_site(folder / "site.yaml")

    def write(self, columns, rows=slice(None), delimiter=","):
        with (self.folder / "rows.csv").open("w", newline="", encoding="utf-8") as file:
            cells = zip(*(each[rows].astype(str) for each in columns.values()), strict=True)
            csv.writer(file, delimiter=delimiter).writerows([columns, *cells])

    def join(self, job):
        settings = Settings(site=self.site, server_urls=("http://127.0.0.1",), state_dir=self.state)
        return load_job(permitted(self.site, job), settings)

    def answer(self, job, **parameters):
        """Return what the server reads, for a job or a formula."""
        try:
            self.join(study(job, **parameters) if isinstance(job, str) else job)
        except ClientError as error:
            return public_message(error) or f"hidden: {error}"
        return ACCEPTED
