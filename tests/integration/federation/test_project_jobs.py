"""`fedjob federation serve` runs each request of a project once, also if programs are killed."""

from concurrent.futures import ThreadPoolExecutor

import pandas as pd
import pytest
import statsmodels.formula.api as smf

import fedjob
from tests.support.heart_analyses import assert_same_estimates, estimates_of
from tests.support.projects import made_up_files, served_project
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning")]
FORMULA = "ill ~ age + sex"
ALLOWING_TREES = ("--set", "trainers=[builtin:linear, builtin:logistic, builtin:trees]")


@pytest.fixture(scope="module")
def team(tmp_path_factory):
    options = {"researchers": ["analyst", "student", "coordinator"], "workloads": ["studies", "trees"]}
    folder = tmp_path_factory.mktemp("project")
    sources = {site: (file, *ALLOWING_TREES) for site, file in made_up_files(folder).items()}
    with served_project(folder, sources, **options) as team:
        yield team


@pytest.fixture(scope="module")
def expected(team):
    return estimates_of(team.project().fit(FORMULA, timeout=100))


def runs_of(team):
    return sorted((team.home / "federations/heart/analyses/heart-risk").iterdir())


def test_an_analysis_equals_that_of_the_files_and_the_sites_know_who_asked(team, expected):
    rows = pd.concat(
        pd.read_csv(agent.file, true_values=["yes"], false_values=["no"]) for agent in team.agents.values()
    )
    pooled = smf.logit(FORMULA, rows.astype({"ill": int})).fit(disp=False)
    assert_same_estimates(expected, zip(pooled.params, pooled.bse, strict=True))
    assert estimates_of(fedjob.open(runs_of(team)[0]).report()) == expected
    for agent in team.agents.values():
        assert "analyst" in {line.get("researcher") for line in agent.audit()}


def test_a_drafted_manifest_runs_in_the_name_of_the_coordinator(team, expected):
    team.command("init", "own.yaml", "--federation", "heart", "--project", "heart-risk", "--formula", FORMULA)
    team.command("run", "own.yaml")
    assert estimates_of(fedjob.open(team.home / "runs/own").report()) == expected
    assert team.project().analyses()[-1]["researcher"] == "coordinator"


def test_two_researchers_at_once_both_get_their_reports(team):
    questions = {"ill ~ age + weight": team.project("analyst"), "weight ~ sex": team.project("student")}
    with ThreadPoolExecutor() as pool:
        reports = list(pool.map(lambda formula: questions[formula].fit(formula, timeout=100), questions))
    assert [report.model["formula"] for report in reports] == list(questions)


@pytest.mark.parametrize("victim", ["serve", "agent"])
def test_a_kill_in_a_round_neither_loses_nor_repeats_an_analysis(team, expected, victim):
    project = team.project()
    north = team.agents["north"]
    runs = len(runs_of(team))
    lines = len(north.audit())
    with ThreadPoolExecutor() as pool:
        fitting = pool.submit(project.fit, FORMULA, timeout=120)
        wait_until(lambda: any(line["task"] == "analyse" for line in north.audit()[lines:]), "a round")
        daemon = team.heart.server if victim == "serve" else north
        daemon.kill()
        daemon.start()
        assert estimates_of(fitting.result()) == expected
    assert len(runs_of(team)) == runs + 1


def test_one_sites_refusal_is_raised_with_its_cause(team):
    team.agents["south"].command("reject", "heart-risk", "--researcher", "student")
    with pytest.raises(fedjob.JobFailedError, match="south: the site has barred student"):
        team.project("student").fit(FORMULA, timeout=100)
    team.agents["south"].command("approve", "heart-risk", "--researcher", "student")


def test_a_researcher_trains_trees(team):
    report = team.project().fit(model="trees", label="ill", timeout=200)
    assert "age" in [row["column"] for row in report.importance]
