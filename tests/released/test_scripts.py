"""A release's script resumes."""

from itertools import groupby

import pytest

import fedjob
from tests.released.releases import SINCE_0_4


@pytest.mark.parametrize("release", SINCE_0_4, ids=str)
def test_a_script_resumes_with_its_kept_state_and_its_files(release, tmp_path):
    folder = release.restore(tmp_path / "numpy-script", "numpy-script")
    assert fedjob.open(folder / "interrupted").resume().digest == release.read("numpy-script/expected.json")["digest"]
    # A killed run of 0.5.0 had its clients' files in the user's cache, which the recording lacks.
    passes = list("123456" if any(release.folder.glob("numpy-script/**/passes-0.txt")) else "456")
    files = [folder / f"interrupted/client-files/client-{index}/numpy-script/passes-{index}.txt" for index in (0, 1)]
    # A client may repeat a pass, to see that it starts from the global model.
    assert [[number for number, _ in groupby(file.read_text().split())] for file in files] == [passes] * 2
