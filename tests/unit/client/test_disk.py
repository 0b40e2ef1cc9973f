"""The file on disk in which a client keeps a sharded model."""

import os
import shutil
import socket
import sys
import tempfile

import numpy as np
import pytest

from fedjob_client._pods.payloads import receive_blocks
from fedjob_client._remote import shared_memory
from fedjob_client._remote.disk_space import DiskError, scratch_folder
from fedjob_client._remote.pieces import every_nth, pieces
from fedjob_client._remote.shared_memory import fetched, release, shared_bytes, store
from fedjob_client._training.training import all_finite
from fedjob_protocol._runtime.link import FrameError, Link
from tests.support.sharded import own_disk_file

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="Only Linux shares a file with the script")
MIB = 1 << 20


@pytest.fixture
def descriptor(tmp_path):
    with own_disk_file():
        descriptor = shared_memory.create_on_disk(tmp_path / "job" / "client-0")
        shared_memory.use_disk(is_sharded=True)
        yield descriptor


def mapped_bytes():
    with open("/proc/self/status", encoding="utf-8") as lines:  # noqa: PTH123
        return 1024 * sum(int(line.split()[1]) for line in lines if line.startswith(("RssFile", "RssShmem")))


def test_values_are_the_same_through_the_mapping_and_the_file(descriptor):
    values = np.arange(700_001, dtype=np.float32)
    array = shared_bytes(values.nbytes + 64)[64:].view(np.float32)
    store(array, values)
    array[5] = values[5] = -1
    np.testing.assert_array_equal(np.concatenate(list(pieces(array))), values)
    np.testing.assert_array_equal(every_nth(array, 999), values[::999])
    assert not np.shares_memory(fetched(array), array)
    assert all_finite(array)
    array[-1] = np.nan
    assert not all_finite(array)


def test_released_pages_leave_the_process_and_keep_their_values(descriptor):
    array = shared_bytes(32 * MIB)
    array.fill(7)
    before = mapped_bytes()
    release(array)
    assert before - mapped_bytes() > 30 * MIB
    assert (array == 7).all()


def test_the_file_has_no_name_no_holes_and_does_not_grow_with_the_rounds(descriptor):
    sizes = []
    for _ in range(3):
        held = [shared_bytes(length * MIB) for length in (20, 2, 20)]
        del held[0]
        held.append(shared_bytes(5 * MIB))
        del held
        sizes.append(os.fstat(descriptor).st_size)
    status = os.fstat(descriptor)
    assert status.st_nlink == 0
    assert 512 * status.st_blocks >= sizes[0] == sizes[-1]


def test_the_reserve_of_a_disk_stays_free(descriptor, monkeypatch):
    usage = shutil.disk_usage(".")._replace(total=100_000 * MIB, free=300 * MIB)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    with pytest.raises(DiskError, match=r"cannot hold the sharded model \(/.*no room for .*ephemeralStorage") as raised:
        shared_bytes(50 * MIB)
    assert "/" not in raised.value.public
    assert os.fstat(descriptor).st_size == 0
    assert len(shared_bytes(20 * MIB)) == 20 * MIB


def test_a_failed_allocation_is_an_error_before_any_page_is_written(descriptor):
    import resource  # noqa: PLC0415 - not on Windows

    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (64 * MIB, limits[1]))
    try:
        with pytest.raises(DiskError, match="File too large"):
            shared_bytes(65 * MIB)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)


def test_a_payload_above_its_limit_takes_no_room(descriptor):
    near, far = socket.socketpair()
    with near, far:
        Link(far).stream(b"", [], 9 * MIB)
        link = Link(near)
        link.receive()
        with pytest.raises(FrameError, match="the limit is"):
            receive_blocks(link, 8 * MIB)
    assert os.fstat(descriptor).st_size == 0


@pytest.mark.parametrize("variable", [None, "TMPDIR", "KUBERNETES_SERVICE_HOST"])
def test_the_file_is_beside_the_state_except_in_a_pod_or_on_request(tmp_path, monkeypatch, variable):
    temporary = tempfile.gettempdir()
    for name in ("TMPDIR", "KUBERNETES_SERVICE_HOST"):
        monkeypatch.delenv(name, raising=False)
    if variable:
        monkeypatch.setenv(variable, temporary)
    assert str(scratch_folder(tmp_path / "job" / "client-0")) == (temporary if variable else str(tmp_path))
