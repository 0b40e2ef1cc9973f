"""A site's decisions on a project hold in a federation of real processes, also without its hub."""

import pytest

from fedjob._errors import FedjobError
from fedjob_agent._projects.cohorts import has_rows
from fedjob_agent._state.folder import AgentFolder
from tests.support.federations import SITES
from tests.support.projects import made_up_files, served_project

pytestmark = pytest.mark.slow
NAME = "heart-risk"
COLUMNS = ["ill", "age", "sex"]


def has_cohort(agent):
    return has_rows(AgentFolder(agent.state), NAME)


def test_three_of_four_sites_keep_their_decisions_through_kills(tmp_path):
    with served_project(tmp_path, made_up_files(tmp_path, SITES), sites=list(SITES[:3]), columns=COLUMNS) as team:
        north, south, east, west = team.agents.values()
        project = team.project()
        project.fit("ill ~ age + sex", timeout=120)
        sent = [line for line in north.audit() if line["sent_bytes"]]
        assert {(line["project"], line["researcher"]) for line in sent} == {(NAME, "analyst")}
        assert NAME not in west.command("jobs").stdout

        north.command("reject", NAME, "--researcher", "analyst")
        north.kill()
        north.start()
        with pytest.raises(FedjobError, match="the site has barred analyst"):
            project.fit("ill ~ age", timeout=120)
        assert [line for line in north.audit() if line["sent_bytes"]] == sent
        north.command("approve", NAME, "--researcher", "analyst")

        team.command("federation", "remove", "heart", "--researcher", "analyst")
        team.log_in("analyst")
        team.propose(columns=[*COLUMNS, "weight"])
        assert 'columns: adds "weight"' in north.command("show", NAME).stdout
        team.approve()
        project = team.project()
        project.fit("ill ~ age + weight", timeout=120)
        assert "analyst in heart-risk: ill ~ age + sex" in north.command("jobs", NAME).stdout

        team.heart.server.kill()
        north.command("reject", NAME, "--reason", "the vote was revoked")
        assert not has_cohort(north)
        north.wait_until(lambda: "project heart-risk has ended" in north.log(), "the end of the project")
        assert east.command("leave", check=False).returncode == 1  # the hub cannot be told
        east.process.wait(60)
        assert not has_cohort(east)

        team.heart.server.start()
        assert team.heart.hub
        north.wait_until(lambda: "the vote was revoked" in str(project.sites()), "the withdrawal at the hub")
        assert has_cohort(south)
        team.command("federation", "remove", "heart", "--project", NAME)
        south.wait_until(lambda: not has_cohort(south), "the deletion of the cohort")
