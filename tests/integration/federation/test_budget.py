"""The jobs of a federation spend one budget of differential privacy at each site."""

import pytest

from tests.integration.federation.jobs import COLUMNS, training
from tests.support.federations import at_each, confirm

pytestmark = pytest.mark.slow

BUDGET = 5
POLICY = ["data.patients.label=ill", "data.patients.positive=[yes]", f"require.recordPrivacy.patients.epsilon={BUDGET}"]
PRIVACY = {
    "secureAggregation": {},
    "differential": {"unit": "Record", "noiseMultiplier": 3, "maxEpsilon": 100},
    "columns": [{"name": "age", "mean": 55, "scale": 15}, COLUMNS[1]],
}


def private(name, rounds):
    return training(name, rounds=rounds, privacy=PRIVACY, data={"name": "patients"}, evaluation={"modes": []})


def test_a_second_job_gets_only_the_rest_of_the_budget(heart):
    heart.join(["north", "south", "east"], *(f"--set={each}" for each in POLICY))
    north = heart.agents["north"]
    at_each(heart.agents.values(), "ledger", "create", "patients")
    confirm(heart.agents)

    heart.complete(heart.run(private("first", 10)))
    heart.complete(second := heart.run(private("second", 1000)))

    charged = [line["privacy"] for line in north.audit() if "site_epsilon" in line.get("privacy", {})]
    spent = [each["site_epsilon"] for each in charged]
    assert len({*spent}) == 10 + second.folder.committed()
    assert spent == sorted(spent)
    assert charged[-1]["epsilon"] < 0.95 * BUDGET < spent[-1] <= BUDGET
    assert north.command("ledger", "show").stdout.count("  job ") == 2
    assert (north.results("second") / "report.html").exists()
