"""Sites that demand privacy keep their keys and budgets."""

import json
import re

import numpy as np
import pytest

import fedjob
from tests.released.releases import SINCE_0_2
from tests.released.serving import at_site, list_analysis, run_with_sites
from tests.support.runs import PROGRAMS

pytestmark = pytest.mark.parametrize("release", SINCE_0_2, ids=str)


@pytest.fixture
def folder(release, tmp_path):
    return release.restore(tmp_path / "sites", "sites")


def run_again(folder, name):
    return fedjob.open(run_with_sites(folder, f"{name}.yaml", "again", PROGRAMS).path)


def site_epsilons(audit):
    lines = (json.loads(line).get("privacy", {}) for line in audit.splitlines())
    return sorted({line["site_epsilon"] for line in lines if "site_epsilon" in line})


def test_a_site_has_its_key_and_its_spending(release, folder):
    expected = release.read("sites/expected.json")
    assert at_site(PROGRAMS, folder / "north", "key").strip() == expected["keys"]["north"]
    shown = at_site(PROGRAMS, folder / "north", "ledger", "show", "--site=site.yaml")
    assert re.findall(r"\d+\.\d+", shown) == re.findall(r"\d+\.\d+", expected["ledger"]) != []


@pytest.mark.slow_except("0.2.0", "0.6.0")
def test_a_masked_study_gives_the_released_model_once_the_policies_list_it(folder):
    if "analyses:" not in (folder / "north/site.yaml").read_text():  # a policy of a release up to 0.5
        list_analysis(PROGRAMS, folder, "masked.yaml")
    today = run_again(folder, "masked").model()
    for name, values in fedjob.open(folder / "masked").model().items():
        np.testing.assert_allclose(today[name], values, rtol=1e-6)


def test_a_further_job_adds_to_the_budget_of_a_data_set(folder):
    audit = folder / "north/state/audit.jsonl"
    before = audit.read_text()
    run_again(folder, "noisy")
    assert audit.read_text().startswith(before)
    first, second = site_epsilons(before)
    further = [second + (second - first) * rounds for rounds in (1, 2)]  # at a fixed order, equal trainings add up
    assert site_epsilons(audit.read_text().removeprefix(before)) == pytest.approx(further, abs=0.01)
