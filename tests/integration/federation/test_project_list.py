"""A project with a list, between real programs: listed analyses run, and the others wait for the stewards."""

import json
import sys

import pytest

import fedjob
from tests.support.federations import Daemon, at_each
from tests.support.projects import served_project
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning"), pytest.mark.timeout(600)]
SCRIPT = "import fedjob; print(fedjob.Federation('heart').project('heart-risk').fit('ill ~ sex'))"


def test_unlisted_analyses_wait_together_and_hold_up_no_listed_one(tmp_path):
    with served_project(tmp_path, analyses=[{"name": "main", "formula": "ill ~ age + sex"}]) as team:
        project = team.project()
        assert "unlisted analyses: wait for a person" in team.command("federation", "show", "heart").stdout
        with pytest.raises(fedjob.UsageError, match="lists no analysis 'mian'; it lists 'main'"):
            project.fit("mian")

        number = project.request("weight ~ age")
        script = Daemon(tmp_path / "analyst", sys.executable, "-c", SCRIPT, **team.variables_of("analyst"))
        team.enter_context(script)
        script.wait_until(lambda: "the steward has to approve it" in script.log(), "the notice")
        assert project.fit("main", timeout=200).model["formula"] == "ill ~ age + sex"

        waiting = [job for job in team.heart.hub.view().jobs if not job.name.startswith("main")]
        assert [{site.verdict for site in job.sites} for job in waiting] == [{"AwaitingApproval"}] * 2
        runs = sorted((team.home / "federations/heart/analyses/heart-risk").iterdir())
        assert [any(file.stat().st_size for file in run.rglob("rounds.jsonl")) for run in runs] == [False, False, True]
        for agent in team.agents.values():
            lines = [line for line in agent.audit() if line.get("job_uid") in {job.uid for job in waiting}]
            assert {line["task"] for line in lines} == {"decision"}

        for shown in at_each(team.agents.values(), "show", "heart-risk"):
            assert json.dumps("weight ~ age") in shown.stdout
        at_each(team.agents.values(), "approve", "heart-risk")
        assert project.report(number, timeout=200).model["formula"] == "weight ~ age"
        wait_until(lambda: script.process.poll() is not None, script.log, 200)
        assert "sex=male" in script.log()
