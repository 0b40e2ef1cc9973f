"""A release's plan of several models opens and resumes with the same results."""

import json
import runpy
import sys

import pytest

from tests.released.releases import SINCE_0_4, kept, roughly
from tests.released.surface import broken, keys

pytestmark = [
    pytest.mark.parametrize("release", SINCE_0_4, ids=str),
    pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning"),
]


@pytest.fixture
def results_of(release, tmp_path, monkeypatch, capsys):
    """Run the release's script with today's code."""
    monkeypatch.chdir(release.restore(tmp_path / "plans", "plans"))

    def run(name):
        monkeypatch.setattr(sys, "argv", ["plan.py", name])
        runpy.run_path("plan.py")
        return json.loads(capsys.readouterr().out)

    return run


@pytest.mark.parametrize("name", ["finished", "early", "late"])
def test_a_stored_plan_gives_the_released_results(release, results_of, name):
    expected = release.read("plans/expected.json")
    today = results_of(name)
    assert broken(keys(expected, ""), keys(today, "")) == []
    assert kept(today["figures"], expected["figures"]) == roughly(expected["figures"])
