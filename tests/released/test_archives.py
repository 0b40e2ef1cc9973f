"""A recording comes out of its archive as it went in."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.released.archives import pack, unpacked
from tests.released.releases import contents


@pytest.fixture
def folder(tmp_path):
    folder = tmp_path / "recorded"
    (folder / "site/empty").mkdir(parents=True)
    (folder / "site/.key").write_text("secret")
    (folder / "site/.key").chmod(0o600)
    (folder / "link").symlink_to("site/.key")
    for number in range(200):
        (folder / f"round-{number}").write_bytes(bytes([number]) * 1000)
    return folder


def test_all_who_unpack_at_once_find_every_file_with_its_mode(folder, tmp_path):
    pack(folder, tmp_path / "1.0.0.tar.xz")

    def read(_):
        return contents(unpacked(tmp_path / "1.0.0.tar.xz", tmp_path / "cache"))

    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(read, range(4))) == [contents(folder)] * 4
    found = unpacked(tmp_path / "1.0.0.tar.xz", tmp_path / "cache")
    assert (found / "site/.key").stat().st_mode & 0o777 == 0o600
    assert (found / "link").readlink().as_posix() == "site/.key"


def test_only_other_content_gives_another_archive_and_another_folder(folder, tmp_path):
    def packed_and_unpacked(name):
        (tmp_path / name).mkdir()
        pack(folder, tmp_path / name / "1.0.0.tar.xz")
        return unpacked(tmp_path / name / "1.0.0.tar.xz", tmp_path / "cache")

    first = packed_and_unpacked("first")
    os.utime(folder / "round-0", (5, 5))
    assert packed_and_unpacked("touched") == first
    (folder / "round-0").write_text("other")
    assert (packed_and_unpacked("changed") / "round-0").read_text() == "other"
