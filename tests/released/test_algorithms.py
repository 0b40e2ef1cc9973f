"""A release's masked formula study, trees and Scaffold open and resume with the same results."""

import json
import runpy
import sys

import pytest

from tests.released.releases import SINCE_0_3, kept, roughly
from tests.released.surface import broken, keys

pytestmark = pytest.mark.parametrize("release", SINCE_0_3, ids=str)
KINDS = ["formula", "trees", "scaffold"]


@pytest.fixture
def results_of(release, tmp_path, monkeypatch, capsys):
    """Run the release's script with today's code."""
    monkeypatch.chdir(release.restore(tmp_path / "algorithms", "algorithms"))

    def run(name):
        monkeypatch.setattr(sys, "argv", ["algorithms.py", name])
        runpy.run_path("algorithms.py")
        return json.loads(capsys.readouterr().out)

    return run


def figures(results):
    """Leave out the digest, which depends on the CPU, and the report's sentences and times."""
    chosen = {name: value for name, value in results.items() if name not in ("digest", "report")}
    if "report" in results:
        chosen |= {name: results["report"][name] for name in ("coefficients", "table1", "rows")}
    return chosen


@pytest.mark.parametrize("name", [*KINDS, "formula-sealed", "trees-interrupted", "scaffold-interrupted"])
def test_a_stored_run_gives_the_released_results(release, results_of, name):
    expected = release.read("algorithms/expected.json")[name.split("-")[0]]
    today = results_of(name)
    assert broken(keys(expected, ""), keys(today, "")) == []
    assert kept(figures(today), figures(expected)) == roughly(figures(expected))
