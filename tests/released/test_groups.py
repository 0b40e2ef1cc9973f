"""A release's regression on a label took the rows of a patient for independent."""

import pytest

import fedjob
from tests.released.releases import SINCE_0_5, kept, roughly

pytestmark = [
    pytest.mark.parametrize("release", SINCE_0_5[:1], ids=str),
    pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning"),
]


def test_a_finished_run_keeps_its_intervals_with_a_caveat(release, tmp_path):
    report = fedjob.open(release.restore(tmp_path / "groups", "groups") / "finished").report()
    expected = release.read("groups/expected.json")
    assert kept(report.to_dict()["coefficients"], expected) == roughly(expected)
    assert "the intervals may be too narrow" in str(report.to_dict())


def test_an_interrupted_run_ends_with_its_estimates_and_no_intervals(release, tmp_path, monkeypatch):
    monkeypatch.chdir(release.restore(tmp_path / "groups", "groups"))
    report = fedjob.open("interrupted").resume().report().to_dict()
    for today, expected in zip(report["coefficients"], release.read("groups/expected.json"), strict=True):
        assert today["estimate"] == roughly(expected["estimate"])
        assert [today.get(name) for name in ("standardError", "low", "high", "p")] == [None] * 4
    assert "so there are no intervals; start the job anew" in str(report)
    assert "Wald 95" not in str(report)
