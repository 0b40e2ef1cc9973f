"""The trials of a project's list between real programs: each steward's own, and then the sites' joint one."""

import pandas as pd
import pytest

import fedjob
from tests.support.projects import made_up_files, served_project

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning"), pytest.mark.timeout(900)]
LISTED = [{"name": "plain", "formula": "ill ~ age"}, {"name": "adjusted", "formula": "ill ~ age + weight"}]


def test_the_list_is_judged_while_its_sample_can_still_be_amended(tmp_path):
    files = made_up_files(tmp_path)
    table = pd.read_csv(files["north"])
    table.loc[:1, "weight"] = None
    table.to_csv(files["north"], index=False)
    with served_project(tmp_path, files, analyses=LISTED, keepIncomplete=True, approves=False) as team:
        north = team.agents["north"]
        shown = north.command("show", "heart-risk").stdout
        assert '"plain": passes' in shown, shown
        assert '"adjusted": would be refused' in shown
        team.approve()

        project = team.project()
        with pytest.raises(fedjob.JobFailedError, match=r"(?s)nothing was analysed.*'adjusted'.*complete with weight,"):
            project.fit("plain", timeout=400)
        assert project.analyses() == []
        masked = {line.get("privacy", {}).get("masked") for line in north.audit()}
        assert {purpose[:-1] for purpose in masked if purpose} == {"Counts"}

        team.propose(keepIncomplete=False)
        assert "few patients lack the same values: 2" in north.command("show", "heart-risk").stdout
        team.approve()
        assert [row["verdict"] for row in project.check(timeout=400)] == ["Passes", "Passes"]
        assert project.fit("adjusted", timeout=400).project["few_gaps"] is None
        assert [row["number"] for row in project.analyses()] == [1]
        assert "TrialPassed" in north.command("jobs", "heart-risk").stdout
