"""Workflows pin their actions, limit their permissions and report one result."""

import re

import pytest
import yaml

from tests.support.repository import ROOT

WORKFLOWS = {
    path.stem: yaml.safe_load(path.read_text(encoding="utf-8")) for path in (ROOT / ".github/workflows").glob("*.yaml")
}
JOBS = WORKFLOWS["ci"]["jobs"]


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
