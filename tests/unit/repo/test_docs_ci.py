"""Hosted CI and `.ci/run` use the same targets as developers, and workflows pin their dependencies."""

import re

import pytest
import yaml

from tests.support.repository import ROOT

WORKFLOWS = {
    path.stem: yaml.safe_load(path.read_text(encoding="utf-8")) for path in (ROOT / ".github/workflows").glob("*.yaml")
}
JOBS = WORKFLOWS["ci"]["jobs"]
SCRIPT = (ROOT / ".ci/run").read_text(encoding="utf-8")
CHECKS = ["test", "lint", "types", "verify", "demo"]


def matrix(job):
    return JOBS[job]["strategy"]["matrix"]


def test_the_workflow_runs_make_targets_only():
    commands = [step["run"] for job in JOBS if job != "all-green" for step in JOBS[job]["steps"] if "run" in step]
    assert commands[: len(CHECKS)] == [f"make {target}" for target in CHECKS]
    assert commands[len(CHECKS) :] == ["make ${{ matrix.target }}", "make ${{ matrix.target }} ARGS=${{ matrix.args }}"]


def test_the_workflow_runs_the_script_targets_and_the_slow_tests():
    script = [target for line in re.findall(r"^step make (.+)$", SCRIPT, re.MULTILINE) for target in line.split()]
    hosted = [*CHECKS, *matrix("long")["target"], *(run["target"] for run in matrix("cluster")["include"])]
    assert sorted(hosted) == sorted([*script, "test-slow"])


def test_the_workflow_runs_every_supported_python():
    assert matrix("test")["python"] == ["3.11", "3.12", "3.13", "3.14", "3.15"]


@pytest.mark.parametrize("name", WORKFLOWS)
def test_actions_are_pinned_by_commit(name):
    text = (ROOT / f".github/workflows/{name}.yaml").read_text(encoding="utf-8")
    used = re.findall(r"uses: (.+)$", text, re.MULTILINE)
    assert used
    pinned = re.compile(r"[\w/-]+@[0-9a-f]{40} # v\d+\.\d+\.\d+|\./\.github/[\w/.-]+")
    assert [action for action in used if not pinned.fullmatch(action)] == []


@pytest.mark.parametrize("name", WORKFLOWS)
def test_permissions_are_given_to_single_jobs(name):
    assert WORKFLOWS[name]["permissions"] == {}


def test_one_job_reports_the_overall_result():
    others = set(JOBS) - {"all-green"}
    assert set(JOBS["all-green"]["needs"]) == others


def test_the_script_runs_the_tests_first_and_then_the_rest():
    called = [
        target for line in re.findall(r"^make ([a-z ]+?)(?: 2>.*)?$", SCRIPT, re.MULTILINE) for target in line.split()
    ]
    assert called == CHECKS
