"""A release's regression on a label whose patients have several rows. Up to 0.5, it took them for independent."""

import pytest

import fedjob
from tests.released.releases import LAST_OF_FORMAT_1, SINCE_0_6, kept, roughly

pytestmark = pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning")
UNCLUSTERED = pytest.mark.parametrize("release", [LAST_OF_FORMAT_1], ids=str)


@UNCLUSTERED
def test_a_finished_run_keeps_its_intervals_with_a_caveat(release, tmp_path):
    report = fedjob.open(release.restore(tmp_path / "groups", "groups") / "finished").report()
    expected = release.read("groups/expected.json")
    assert kept(report.to_dict()["coefficients"], expected) == roughly(expected)
    assert "the intervals may be too narrow" in str(report.to_dict())


@UNCLUSTERED
def test_an_interrupted_run_ends_with_its_estimates_and_no_intervals(release, tmp_path, monkeypatch):
    monkeypatch.chdir(release.restore(tmp_path / "groups", "groups"))
    report = fedjob.open("interrupted").resume().report().to_dict()
    for today, expected in zip(report["coefficients"], release.read("groups/expected.json"), strict=True):
        assert today["estimate"] == roughly(expected["estimate"])
        assert [today.get(name) for name in ("standardError", "low", "high", "p")] == [None] * 4
    assert "so there are no intervals; start the job anew" in str(report)
    assert "Wald 95" not in str(report)


@pytest.mark.parametrize("release", SINCE_0_6, ids=str)
@pytest.mark.parametrize("name", ["finished", "interrupted"])
def test_a_clustered_run_has_the_released_intervals(release, name, tmp_path, monkeypatch):
    monkeypatch.chdir(release.restore(tmp_path / "groups", "groups"))
    expected = release.read("groups/expected.json")
    assert kept(fedjob.open(name).resume().report().to_dict()["coefficients"], expected) == roughly(expected)
