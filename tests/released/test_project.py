"""A release's project goes on with its logins, reports, cohorts and history."""

import pytest

from tests.released.federation import NAME
from tests.released.project import PARTIES, PROJECT, ProjectFederation, cohort_rows
from tests.released.releases import SINCE_0_4, kept, roughly
from tests.released.serving import SITES
from tests.released.surface import broken, keys
from tests.support.runs import PROGRAMS

pytestmark = [pytest.mark.parametrize("release", SINCE_0_4, ids=str), pytest.mark.timeout(1800)]
UPGRADED = dict.fromkeys(PARTIES, PROGRAMS)


@pytest.fixture
def folder(release, tmp_path):
    return release.restore(tmp_path / "project", "project")


@pytest.fixture
def expected(release):
    return release.read("project/expected.json")


def assert_same_figures(report, recorded):
    assert "refusal" not in report, report["refusal"]
    figures = {name: recorded[name] for name in ("flow", "coefficients", "survival") if name in recorded}
    assert kept(report, figures) == roughly(figures)


@pytest.mark.slow_except("0.4.0", "0.6.0")
def test_the_project_goes_on_with_its_history(folder, expected):
    audit = folder / "north/state/audit.jsonl"
    audit_before = audit.read_text()
    with ProjectFederation(folder, UPGRADED) as federation:
        federation.start()
        stored = federation.stored_outcomes()
        (repeated,) = federation.analyse("threshold")  # what has run counts as listed
        close, new = federation.with_stewards(SITES, lambda: federation.analyse("close-threshold", "new"))
        (barred,) = federation.analyse("main", researcher="student")
        jobs = federation.ask("north", "jobs", PROJECT)
        overview = federation.ask("hub", "federation", "show", NAME)

    assert kept(stored, expected["outcomes"]) == expected["outcomes"]
    assert "refusal" not in repeated
    assert "I(age > 51)" in close["refusal"]
    assert_same_figures(new, expected["later"]["new"])
    assert "barred student" in barred["refusal"]
    assert cohort_rows(folder) == expected["rows"]
    assert audit.read_text().startswith(audit_before)
    assert broken(keys(expected["jobs"], ""), keys(jobs, "")) == []
    assert broken(keys(expected["overview"], ""), keys(overview, "")) == []


@pytest.mark.slow
def test_an_amendment_keeps_the_cohorts_and_the_grid_of_the_curves(folder, expected):
    with ProjectFederation(folder, UPGRADED) as federation:
        federation.start()
        federation.propose(reference="ethics vote 7", analyses={"close": "marker ~ I(age > 51) + sex"})
        curves, close = federation.analyse("curves", "close-threshold")

    assert cohort_rows(folder) == expected["rows"]
    assert_same_figures(curves, expected["later"]["curves"])
    assert "I(age > 51)" in close["refusal"]


@pytest.mark.slow
def test_a_further_withdrawal_is_hidden_from_the_stored_history(folder, expected):
    with ProjectFederation(folder, UPGRADED) as federation:
        federation.start()
        federation.output("lake", "forget", "patients", "P-2-11")
        (report,) = federation.analyse("main")

    rows = cohort_rows(folder)
    assert rows == expected["rows"] | {"lake": rows["lake"]}
    assert expected["rows"]["lake"] - rows["lake"] >= 5
    assert report["flow"]["analysed"] == sum(rows.values())
