"""The reports that a researcher gets from a real federation, with masks and, for two sites, without."""

import pandas as pd
import pytest
import statsmodels.formula.api as smf
from click.testing import CliRunner

import fedjob
from fedjob import WaitTimeoutError
from fedjob.__main__ import cli
from fedjob._page.data import JobPage
from fedjob._results.source import results_of
from tests.integration.federation.test_project_jobs import runs_of
from tests.support.federations import at_each
from tests.support.projects import made_up_files, served_project
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


def test_a_report_has_the_projects_sample_and_the_estimates_within_sites(tmp_path):
    files = made_up_files(tmp_path)
    everyone = pd.concat(pd.read_csv(file).assign(site=site) for site, file in files.items())
    everyone["ill"] = pd.factorize(everyone.ill, sort=True)[0]
    with served_project(tmp_path, files, subset="age >= 45") as team:
        sample = everyone.query("age >= 45")
        expected = smf.logit("ill ~ age + site", sample).fit(disp=0)
        for term in ("strata(.site)", ".site"):
            report = team.project().fit(f"ill ~ age + {term}")
            age = next(line for line in report.coefficients if line["term"] == "age")
            assert (age["estimate"], age["standard_error"]) == pytest.approx((expected.params.age, expected.bse.age))
            assert (report.project["name"], report.project["outside_subset"]) == (
                "heart-risk",
                len(everyone) - len(sample),
            )
            assert f"{len(sample)} observations from 3 sites" in report.methods
            assert f"Rows at the sites: {len(everyone)}" in report._repr_html_()
            assert not report.warnings

        older = team.project().fit("ill ~ age", subset="age >= 58")
        assert (older.flow["offered"], older.flow["analysed"]) == (len(sample), len(sample.query("age >= 58")))
        assert not older.warnings
        assert "odds ratio" in str(older)
        at_site = team.agents["north"].results("heart-risk-3") / "report.html"
        assert older.to_text() == at_site.read_text().partition("\n")[2]  # the site adds a line against scripts
        assert_weights_are_no_examples(team)
        assert_the_steward_reads_the_refusal(team)

        team.agents["north"].command("reject", "heart-risk", "--researcher", "analyst")
        wait_until(lambda: "has barred analyst" in str(team.project().sites()), "the news of the bar")


def assert_weights_are_no_examples(team):
    run = runs_of(team)[0]
    assert {row["examples"] for row in fedjob.open(run).rounds()} == {None}
    assert CliRunner().invoke(cli, ["rounds", str(run)]).stdout.lower().split()[:3] == ["round", "clients", "weight"]
    page = JobPage(results_of(str(run), None)).data("", 0)
    assert {row["examples"] for row in (*page["rounds"], *page["clients"])} == {None}


def assert_the_steward_reads_the_refusal(team):
    north = team.agents["north"]
    settings = {"subset": "age > 57.5", "by": "sex"}
    with pytest.raises(fedjob.JobFailedError, match="could set apart"):
        team.project().fit("ill ~ I(age > 58 & age < 58.01)", **settings)
    with pytest.raises(WaitTimeoutError):
        team.project().fit("ill ~ I(age > 58 & age < 58.01)", exception="planned", timeout=0.1, **settings)
    wait_until(lambda: team.heart.verdicts("heart-risk-5").get("north") == "AwaitingApproval", "the question")
    screen = north.command("show", "heart-risk-5").stdout
    print(screen)
    assert 'refused the same analysis as "heart-risk-4"' in screen
    assert "could set apart" in screen
    assert "{" not in screen
    listing = north.command("jobs", "heart-risk").stdout
    print(listing)
    assert 'by: "sex"' in listing
    assert "Its smallest group here has" in screen
    team.project().cancel(5)
    wait_until(lambda: "Cancelled: " in north.command("show", "heart-risk-5").stdout, "the news of the cancellation")


def test_the_report_of_two_sites_also_shows_the_sample_and_an_exception(tmp_path):
    files = dict([*made_up_files(tmp_path).items()][:2])
    everyone = pd.concat(map(pd.read_csv, files.values()))
    with served_project(tmp_path, files, subset="age >= 45") as team:
        project = team.project()
        with pytest.raises(WaitTimeoutError):
            project.fit("ill ~ age + strata(.site)", exception="planned in the protocol", timeout=0.1)
        wait_until(lambda: set(team.heart.verdicts("heart-risk-1").values()) == {"AwaitingApproval"}, "the question")
        at_each(team.agents.values(), "approve", "heart-risk-1")
        report = project.report(1)
    assert "granted an exception" in report.warnings[0]
    assert report.project["outside_subset"] == len(everyone.query("age < 45"))
    assert report.flow["analysed"] == len(everyone.query("age >= 45"))
