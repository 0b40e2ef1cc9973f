"""A release's rounded, edited, continued, stopped and failed jobs go on as they do with that release."""

import sys

import pytest

from tests.released.releases import SINCE_0_6, roughly
from tests.released.trainings import go_on
from tests.support.runs import Folder

pytestmark = pytest.mark.parametrize("release", SINCE_0_6, ids=str)


def going_on(release, part, name, tmp_path):
    """Return today's outcome, and the release's."""
    expected = release.read(f"{part}/expected.json")[name]
    return go_on(sys.executable, release.restore(tmp_path / part, part), name, expected["overrides"]), expected


@pytest.mark.parametrize(
    "name",
    [
        "int4",
        "int8-sealed",
        *(pytest.param(name, marks=pytest.mark.slow) for name in ("int8-complete", "int2-adam", "int4-masked")),
    ],
)
def test_a_rounded_job_goes_on_with_its_rest_and_its_momentum(release, name, tmp_path):
    today, expected = going_on(release, "rounded", name, tmp_path)
    assert today == expected


@pytest.mark.parametrize(
    "name", ["patient", *(pytest.param(name, marks=pytest.mark.slow) for name in ("continued", "stopped", "failed"))]
)
def test_a_job_ends_in_the_same_round_and_delivers_the_same_model(release, name, tmp_path):
    today, expected = going_on(release, "steered", name, tmp_path)
    assert today == expected


def test_an_edited_job_keeps_its_edits_and_its_earlier_models(release, tmp_path):
    today, expected = going_on(release, "steered", "edited", tmp_path)
    assert today == expected
    run = Folder(tmp_path / "steered/edited")
    assert [len(record.contributors) for record in run.rounds()[1:]] == [2, 2, 3, 3, 3, 3]
    assert (run.path / "aggregator/checkpoints/round-000002.safetensors").exists()


def test_a_group_reads_its_file_with_the_parameters_that_it_began_with(release, tmp_path):
    today, expected = going_on(release, "steered", "group-parameters", tmp_path)
    assert today["model"] == roughly(expected["model"])
