"""A researcher's notebook runs analyses through a hub on the cluster. One of four hospitals has PostgreSQL."""

import os
from functools import partial

import pytest

from tests.e2e.jobs import is_complete
from tests.e2e.test_federation import STUDY_SECONDS, address, coordinate, on_node_port, until  # noqa: F401 - a fixture
from tests.support.heart_analyses import (
    HEART_PROPOSAL,
    HOSPITALS,
    REFUSED,
    TWENTY,
    assert_same_estimates,
    estimates_of,
    heart_sources,
    hospital_rows,
    pooled_estimates,
)
from tests.support.notebooks import execute_cells
from tests.support.postgres import running_postgres
from tests.support.projects import ProjectTeam
from tests.support.waiting import wait_until

pytestmark = pytest.mark.public

OPENING = 'import fedjob\nproject = fedjob.Federation("heart").project("heart-risk")\nproject.columns()'


@pytest.fixture
def sources():
    files = heart_sources()
    with running_postgres() as database:
        database.load("patients", hospital_rows("va"))
        yield files | {"va": (database.url, "--set", "data.patients.query=SELECT * FROM patients")}


def check_notebook(team, analyses):
    """Run the analyses as a researcher who has no access to the cluster."""
    cells = [f"project.fit({analysis.formula!r}, **{analysis.options})" for analysis in analyses.values()]
    variables = team.variables_of("analyst") | {"KUBECONFIG": os.devnull}
    opened, *outputs = execute_cells(team.folder / "analyst", [OPENING, *cells], **variables)
    assert "thalach" in str(opened), opened
    project = team.project()
    for (number, analysis), output in zip(analyses.items(), outputs, strict=True):
        errors = [item["ename"] for item in output if item["output_type"] == "error"]
        assert errors == (["JobFailedError"] if number in REFUSED else []), (number, output)
        if not errors:
            assert any("text/html" in item.get("data", ()) for item in output)
            assert_same_estimates(estimates_of(project.report(number)), pooled_estimates(analysis))


@pytest.mark.timeout(2400, func_only=True)
def test_analyses_and_a_manifest_need_four_approvals(kubectl, address, sources, tmp_path, pytestconfig):  # noqa: F811
    analyses = TWENTY if pytestconfig.getoption("--whole") else {1: TWENTY[1]}
    on_node_port(kubectl, address, members=HOSPITALS)
    with ProjectTeam(tmp_path, tmp_path, partial(coordinate, kubectl, tmp_path)) as team:
        team.callback(lambda: print(team.logs()))
        team.start(sources, **HEART_PROPOSAL)
        until(kubectl, lambda status: [item["approved"] for item in status.get("projects", ())] == ["4/4"], "approvals")
        check_notebook(team, analyses)
        wait_until(lambda: not kubectl.names("federatedjobs"), "the deletion of finished jobs", 180)
        wait_until(lambda: kubectl.names("persistentvolumeclaims") == {"heart-hub"}, "that of their claims", 180)

        analysis = TWENTY[2]
        team.command("init", "own.yaml", "--federation=heart", "--project=heart-risk", f"--formula={analysis.formula}")
        kubectl("apply", "-f", tmp_path / "own.yaml")
        kubectl.wait_for_job("own", is_complete, "Complete", STUDY_SECONDS)
        report = team.project().report(len(analyses) + 1, timeout=120)
        assert_same_estimates(estimates_of(report), pooled_estimates(analysis))
        for agent in team.agents.values():
            assert {"analyst", "coordinator"} <= {line.get("researcher") for line in agent.audit()}
