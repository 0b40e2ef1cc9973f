"""A file is replaced whole or not at all, and stays replaced after a power cut."""

import os
import stat

import pytest

from fedjob_protocol._runtime.system import IS_UNIX
from fedjob_protocol._storage.durable import write_durably

on_unix = pytest.mark.skipif(not IS_UNIX, reason="needs modes, and folders that can be opened")


@on_unix
def test_the_file_is_synced_before_it_gets_its_name_and_the_folders_after(tmp_path, monkeypatch):
    file = tmp_path / "created" / "file"
    synced = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append((os.fstat(descriptor).st_ino, file.exists())))
    write_durably(file, [b"new"])
    assert synced == [(file.stat().st_ino, False), (file.parent.stat().st_ino, True), (tmp_path.stat().st_ino, True)]


def test_a_failed_write_leaves_only_the_old_file(tmp_path):
    def parts():
        yield b"half"
        raise OSError("full")

    file = tmp_path / "file"
    file.write_bytes(b"old")
    with pytest.raises(OSError, match="full"):
        write_durably(file, parts())
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"file": b"old"}


@on_unix
def test_a_leftover_does_not_make_a_private_file_readable(tmp_path):
    (tmp_path / "key.new").touch(0o644)
    write_durably(tmp_path / "key", [b"secret"])
    assert stat.S_IMODE((tmp_path / "key").stat().st_mode) == 0o600
