"""Sites that demand privacy keep their keys and budgets, whichever of them and their server are upgraded."""

import json
import re

import numpy as np
import pytest

import fedjob
from fedjob._manifest.reading import read_document
from tests.released.releases import SINCE_0_2
from tests.released.serving import SITES, at_site, run_with_sites
from tests.support.runs import PROGRAMS

pytestmark = pytest.mark.parametrize("release", SINCE_0_2, ids=str)
MIXED = pytest.mark.parametrize(
    "old", ["", *(pytest.param(names, marks=pytest.mark.slow) for names in ("server lake", "north south"))]
)


@pytest.fixture
def folder(release, tmp_path):
    return release.restore(tmp_path / "sites", "sites")


def run_again(release, folder, name, old):
    server, *members = (release.programs() if each in old.split() else PROGRAMS for each in ("server", *SITES))
    return fedjob.open(run_with_sites(folder, f"{name}.yaml", "again", server=server, members=members).path)


def site_epsilons(audit):
    lines = (json.loads(line).get("privacy", {}) for line in audit.splitlines())
    return sorted({line["site_epsilon"] for line in lines if "site_epsilon" in line})


def test_a_site_has_its_key_and_its_spending(release, folder):
    expected = release.read("sites/expected.json")
    assert at_site(PROGRAMS, folder / "north", "key").strip() == expected["keys"]["north"]
    shown = at_site(PROGRAMS, folder / "north", "ledger", "show", "--site=site.yaml")
    assert re.findall(r"\d+\.\d+", shown) == re.findall(r"\d+\.\d+", expected["ledger"]) != []


@MIXED
def test_a_masked_study_gives_the_released_model(release, folder, old):
    today = run_again(release, folder, "masked", old).model()
    for name, values in fedjob.open(folder / "masked").model().items():
        np.testing.assert_allclose(today[name], values, rtol=1e-6)


@pytest.mark.slow
def test_released_members_take_the_steps_that_omit_inestimable_terms(release, folder):
    document = read_document(folder / "masked.yaml")
    document["spec"]["strategy"]["parameters"] = {"omitInestimable": True}
    (folder / "omitting.yaml").write_text(json.dumps(document))
    today = run_again(release, folder, "omitting", "north south").model()
    for name, values in fedjob.open(folder / "masked").model().items():
        np.testing.assert_allclose(today[name], values, rtol=1e-6)


@MIXED
def test_a_further_job_adds_to_the_budget_of_a_data_set(release, folder, old):
    audit = folder / "north/state/audit.jsonl"
    before = audit.read_text()
    run_again(release, folder, "noisy", old)
    assert audit.read_text().startswith(before)
    first, second = site_epsilons(before)
    further = [second + (second - first) * rounds for rounds in (1, 2)]  # at a fixed order, equal trainings add up
    assert site_epsilons(audit.read_text().removeprefix(before)) == pytest.approx(further, abs=0.01)
