"""A release's studies open whole, and its script for the Python API gives the same results."""

import json
import runpy
import sys

import pytest

from tests.released.outputs import STUDY_COMMANDS, command_keys
from tests.released.releases import LATEST, SINCE_0_2, kept, roughly
from tests.released.surface import broken, unannounced
from tests.support.runs import PROGRAMS


@pytest.mark.parametrize("release", SINCE_0_2, ids=str)
@pytest.mark.parametrize(
    "name", ["logistic", "cox", "masked", "logistic-interrupted", "masked-sealed", "cox-anew", "masked-anew"]
)
def test_the_script_prints_the_released_results(release, name, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(release.restore(tmp_path / "studies", "studies"))
    monkeypatch.setattr(sys, "argv", ["analysis.py", name])
    runpy.run_path("analysis.py")
    expected = release.read("studies/expected.json")["results"][name.split("-")[0]]
    if name.endswith("-anew"):  # the tables have gaps, so a new model only predicts
        expected["coefficients"] = []
    assert kept(json.loads(capsys.readouterr().out), expected) == roughly(expected)


def test_the_keys_of_json_output_are_kept(tmp_path):
    today = command_keys(PROGRAMS, LATEST.restore(tmp_path / "studies", "studies"), STUDY_COMMANDS)
    assert unannounced(broken(LATEST.read("studies/expected.json")["keys"], today), LATEST.steps()) == []
