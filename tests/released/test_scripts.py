"""A release's script resumes."""

import pytest

import fedjob
from tests.released.releases import SINCE_0_4


@pytest.mark.parametrize("release", SINCE_0_4, ids=str)
def test_a_script_resumes_with_its_kept_state_and_its_files(release, tmp_path):
    folder = release.restore(tmp_path / "script", "numpy-script")
    assert fedjob.open(folder / "interrupted").resume().digest == release.read("numpy-script/expected.json")["digest"]
    assert [(folder / f"passes-{index}.txt").read_text().split() for index in (0, 1)] == [list("123456")] * 2
