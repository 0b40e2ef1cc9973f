"""A site that lacks the code of tables refuses what that code would guard, trains on the rest, and loses nothing."""

import json
import os
import shutil
import sys
from pathlib import Path

import pytest

import fedjob_workloads
from fedjob_client._policy.cohort_state import COHORT_FILE, PendingWithdrawal, read_forgotten, write_forgotten
from fedjob_client._policy.project_history import ProjectHistory
from tests.integration.federation.jobs import training
from tests.support.federations import CLIENT, Daemon
from tests.support.runs import fedjob
from tests.unit.agent.approval.hospital import a_study, an_analysis
from tests.unit.agent.projects.site import NAME, ProjectSite, a_project

pytestmark = [pytest.mark.cold, pytest.mark.skipif(sys.platform == "win32", reason="needs a named pipe")]

INSTALL = "install fedjob with its workloads"
LISTED = {"name": "main", "formula": "ill ~ age"}


@pytest.fixture
def without_tables(tmp_path):
    """The environment of an installation in which that folder is absent."""
    package = tmp_path / "installation/fedjob_workloads"
    shutil.copytree(Path(fedjob_workloads.__file__).parent, package, ignore=shutil.ignore_patterns("_tables"))
    return {"PYTHONPATH": str(package.parent)}


def make_unreadable(file):
    """Replace a file by a pipe, so that a program which opens it never answers."""
    file.unlink(missing_ok=True)
    os.mkfifo(file)


@pytest.mark.slow
def test_a_site_trains_but_neither_offers_nor_reads_its_table(heart, without_tables, tmp_path):
    folder = tmp_path / "north"
    folder.mkdir()
    make_unreadable(folder / "patients.csv")
    table = {"path": "patients.csv", "offer": {"age": {}, "ill": {"categories": ["no", "yes"]}}}
    data = {"patients": table, "made-up": {"name": "synthetic-logistic"}}
    policy = {"data": data, "statistics": {}, "approval": "Policy", "analyses": [LISTED]}
    policy["trainers"] = ["builtin:logistic", "builtin:finegray"]  # a draft lists the models of studies too
    (folder / "site.yaml").write_text(json.dumps(policy))
    hub = heart.hub
    heart.command("federation", "invite", "heart", "north")
    join = CLIENT, "join", heart.home / "north.invitation", "--site", "site.yaml", "--yes", "--state-dir", "state"
    agent = heart.agents["north"] = heart.enter_context(Daemon(folder, *join, **without_tables))

    offered = agent.wait_until(lambda: hub.catalogue().sites.get("north"), "the offer").data["patients"]
    assert (offered.is_unavailable, offered.columns) == (True, None)
    assert INSTALL in agent.log()

    heart.complete(heart.run(training("plain", secure=False, data={"name": "made-up"}, rounds=2)))
    refused = heart.run(training("table", secure=False))
    assert refused.finish() != 0
    assert INSTALL in refused.output, refused.output + heart.logs()
    assert "Traceback" not in agent.log()


@pytest.mark.slow
def test_a_site_refuses_its_jobs_and_projects_and_keeps_their_cohorts_until_they_end(without_tables, tmp_path):
    site = ProjectSite(tmp_path / "north")
    site.accept(a_project(analyses=[LISTED], derived={"old": "age > 50"}, subset="age >= 30"))
    project = site.folder.project_folder(NAME)
    ProjectHistory(project).note_plain_sums()
    secure = {"secureAggregation": {}, "columns": [{"name": "age"}]}
    site.announce(an_analysis(job_uid="1" * 8, job_name="training", privacy=secure))
    site.announce(a_study("ill ~ age", job_uid="2" * 8, job_name="study", privacy=secure))
    assert site.ask() == "Approved"
    pending = {NAME: PendingWithdrawal(version=1, rows=(0,), min_cell=5)}
    write_forgotten(site.folder.projects, read_forgotten(site.folder.projects), pending=pending)
    make_unreadable(site.path / "rows.csv")

    def stored():
        return {file: file.read_bytes() for file in site.folder.projects.rglob("*") if file.is_file()}

    def typed(*words):
        done = fedjob(*words, "--state-dir", site.path, cwd=tmp_path, program=CLIENT, **without_tables)
        assert "Traceback" not in done.stderr, done.stderr
        return done

    before = stored()
    entries = [*json.loads(typed("jobs", "-o", "json").stdout), *json.loads(typed("jobs", NAME, "-o", "json").stdout)]
    assert len(entries) == 4
    assert {(entry["verdict"], INSTALL in entry["message"]) for entry in entries} == {("Refused", True)}
    assert INSTALL in typed("approve", "study").stderr
    assert INSTALL in typed("forget", "patients", "age=30", "weight=77.77").stderr
    assert stored() == before
    assert INSTALL in typed("show", f"project/{NAME}").stdout

    assert typed("reject", f"project/{NAME}").returncode == 0
    assert not (project / COHORT_FILE).exists()
    assert ProjectHistory(project).has_sent_sums()
