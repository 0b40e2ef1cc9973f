"""A program that follows the manual of the last release keeps working, or the guide to upgrading has its step."""

import pytest

from tests.released.examples import WITH_ADAPTERS, manifests, run_example
from tests.released.outputs import output_keys
from tests.released.releases import LATEST
from tests.released.surface import broken, surface, unannounced
from tests.support.repository import ROOT
from tests.support.runs import PROGRAMS


def test_names_flags_routes_and_fields_are_kept():
    assert LATEST.broken("surface.txt", surface(ROOT)) == []


def test_the_keys_of_json_output_are_kept(tmp_path):
    assert LATEST.broken("outputs.txt", output_keys(PROGRAMS, LATEST.restore(tmp_path / "stored"))) == []


def test_only_removals_and_new_demands_break_programs():
    recorded = ["f", "f(a)", "f needs a"]
    assert broken(recorded, ["f", "f(a)", "f(b)", "g", "g needs c"]) == []
    assert broken(recorded, ["f", "f(b)", "f needs b"]) == ["gone: f(a)", "new: f needs b"]


def test_a_break_counts_unless_the_guide_names_it_or_its_parent():
    lines = ["gone: jobs.gpu", "gone: jobs.gpu.image", "gone: jobs.gpus", "new: f needs b"]
    assert unannounced(lines, "Remove `jobs.gpu`, but keep the gpus.") == ["gone: jobs.gpus", "new: f needs b"]


@pytest.mark.matrix
@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", [name for name in manifests(LATEST) if not name.startswith(WITH_ADAPTERS)])
def test_a_released_example_completes(name, tmp_path):
    assert run_example(LATEST, name, tmp_path / "examples")["phase"] == "Complete"
