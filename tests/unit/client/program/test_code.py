"""Unpacking the code of a job."""

import io
import tarfile
from pathlib import Path

import pytest

from fedjob_client._program.code import with_code
from fedjob_client.errors import TrainerError
from fedjob_protocol._user_code.archive import MAX_UNPACKED_BYTES, digest_of, pack
from fedjob_protocol._user_code.settings import ARCHIVE_VARIABLE, DIGEST_VARIABLE, ConfigWithCode


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def started(archive, digest=None, trainer="sent:T", **fields):
        (tmp_path / "archive").write_bytes(archive)
        job = {"job_uid": "u", "job_name": "j", "name": "c", "model": {"name": "m"}, "data": {"name": "d"}}
        variables = {ARCHIVE_VARIABLE: "archive", DIGEST_VARIABLE: digest or digest_of(archive), "HOME": str(tmp_path)}
        return with_code(ConfigWithCode(**job, trainer=trainer, **fields), variables).trainer_path

    return started


def test_an_archive_depends_on_neither_order_nor_time(monkeypatch):
    first = pack({"a": b"1", "b": b"2"})
    monkeypatch.setattr("time.time", lambda: 7.0)
    assert pack({"b": b"2", "a": b"1"}) == first


def test_the_trainer_of_the_image_wins_only_over_a_fallback(start):
    archive = pack({"a/b.py": b"1"})
    assert start(archive, trainer="json.decoder:T") is None
    assert Path(start(archive, trainer="json.decoder:T", needs_code=True), "a/b.py").read_bytes() == b"1"


def test_a_wrong_archive_writes_nothing(start, tmp_path):
    link, linked = tarfile.TarInfo("a"), io.BytesIO()
    link.type, link.linkname = tarfile.SYMTYPE, ".."
    with tarfile.open(fileobj=linked, mode="w:gz") as tar:
        tar.addfile(link)
    for archive, digest, problem in [
        (pack({"a": b""}), digest_of(b""), "its digest is"),
        (pack({"../a": b""}), None, "inside the folder"),
        (pack({str(tmp_path / "a"): b""}), None, "inside the folder"),
        (linked.getvalue(), None, "regular file"),
        (pack({"a": bytes(MAX_UNPACKED_BYTES + 1)}), None, "more than"),
        (pack({"a": b"1"})[:30], None, "not a whole"),
    ]:
        with pytest.raises(TrainerError, match=problem):
            start(archive, digest)
    assert [path.name for path in tmp_path.iterdir()] == ["archive"]
