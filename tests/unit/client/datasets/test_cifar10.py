"""CIFAR-10 in both published formats; damaged or malicious files are rejected by name."""

import os
import pickle

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedjob_client._datasets import cifar10 as module
from fedjob_client._datasets.cifar10 import read_pickle
from fedjob_client._datasets.registry import load_dataset
from fedjob_client.errors import DataError
from fedjob_protocol.config import DataConfig
from tests.support.cifar import PIXELS, binary, pickled, some_records, write_archive, write_folder

RECORDS = 20


@pytest.fixture(autouse=True)
def _small_files(monkeypatch):
    monkeypatch.setattr(module, "RECORDS", RECORDS)


def load(path, **values):
    return load_dataset(DataConfig(name="cifar10", path=str(path), **values))


def locations(tmp_path, version):
    """Return all supported locations of a version's files."""
    short = {"binary": "bin", "python": "py"}[version]
    folder = write_folder(tmp_path / f"cifar-10-batches-{short}", RECORDS, version=version)
    (tmp_path / "a").mkdir()
    archive = write_archive(tmp_path / "a" / f"cifar-10-{version}.tar.gz", folder, folder.name)
    return [folder, tmp_path, archive, tmp_path / "a"]


@pytest.mark.parametrize("version", ["binary", "python"])
def test_both_versions_load_the_same_data_from_any_location(tmp_path, version):
    pixels, labels = some_records(RECORDS, 0)
    for location in locations(tmp_path, version):
        dataset = load(location)
        assert (len(dataset.train), len(dataset.test), dataset.num_classes) == (5 * RECORDS, RECORDS, 10)
        assert dataset.image == (32, 32, 3)
        assert np.array_equal(dataset.train.y[:RECORDS], labels)
        assert dataset.train.x.dtype == np.float32
        images = dataset.train.x.reshape(-1, 32, 32, 3)
        # Stored: 1,024 bytes of red, then of green, then of blue, row by row.
        assert images[3, 5, 7, 1] == np.float32(pixels[3, 1024 + 5 * 32 + 7] / np.float32(255))
        assert images[0, 0, 0].tolist() == pytest.approx([pixels[0, plane * 1024] / 255 for plane in range(3)])
        assert np.array_equal(dataset.test.y, some_records(RECORDS, 5)[1])


class Evil:
    def __init__(self, path):
        self.path = path

    def __reduce__(self):
        return os.mkdir, (str(self.path),)


@pytest.mark.parametrize("protocol", [0, 2, 4])
def test_a_pickle_that_would_run_code_is_refused_and_runs_nothing(tmp_path, protocol):
    target = tmp_path / "made-by-a-pickle"
    with pytest.raises(ValueError, match=r"the name posix.mkdir is not allowed"):
        read_pickle(pickle.dumps(Evil(target), protocol=protocol))
    hidden = (
        b"Ux" + b"x" * 0x78 + b"cposix\nmkdir\n" + b"U" + bytes([len(str(target))]) + str(target).encode() + b"\x85R"
    )
    with pytest.raises(ValueError, match=r"the name posix.mkdir is not allowed"):
        read_pickle(pickled(RECORDS, 0, head=hidden))
    assert not target.exists()


@pytest.mark.parametrize(
    "name", ["numpy.core.multiarray\nfromfile", "numpy\nload", "builtins\neval", "numpy.ndarray\ntofile"]
)
def test_no_other_global_is_allowed_even_from_numpy(name):
    with pytest.raises(ValueError, match="is not allowed"):
        read_pickle(f"\x80\x02c{name}\n.".encode("latin-1"))


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"not a pickle",
        pickled(RECORDS, 0)[:-400],
        pickled(RECORDS, 0, data=bytes(5)),
        pickled(RECORDS, 0, kind=b"O8"),
        pickled(RECORDS - 1, 0),
        pickle.dumps({"data": 1}, protocol=0),
        b"\x80\x02}q\x01U\x01aU\x01bs.",
        b"\x80\x02\x86.",
        b"S'\\d'\n.",
        b"\x80\x02e.",
        b"\x80\x02K\x01K\x02R.",
        b"\x80\x02r\xff\xff\xff\x7f.",
    ],
)
def test_an_invalid_batch_is_rejected(content):
    with pytest.raises(ValueError, match=r"Error|Warning|not an array of 20 x 3072 bytes"):
        read_pickle(content)


@settings(max_examples=300, deadline=None)
@given(data=st.data())
def test_arbitrary_bytes_raise_only_value_errors(data):
    """Any damage gives arrays of the right shape or a `ValueError`, nothing else."""
    content = bytearray(pickled(RECORDS, 1, data=bytes(RECORDS * PIXELS)))
    for _ in range(data.draw(st.integers(1, 6))):
        content[data.draw(st.integers(0, 350))] = data.draw(st.integers(0, 255))
    try:
        pixels, labels = read_pickle(bytes(content))
    except ValueError:
        return
    assert (pixels.shape, labels.shape) == ((RECORDS, PIXELS), (RECORDS,))


@pytest.mark.parametrize(
    ("content", "expected_message"),
    [
        (binary(RECORDS, 1)[:-1], "a batch of CIFAR-10 has 61460 bytes, this file has 61459; download it again"),
        (binary(RECORDS, 1) + b"x", "this file has more; download it again"),
        (b"\x0a" + binary(RECORDS, 1)[1:], "has labels from 0 to 10, expected 0 to 9"),
    ],
)
def test_a_damaged_file_is_reported(tmp_path, content, expected_message):
    write_folder(tmp_path, RECORDS)
    (tmp_path / "data_batch_2.bin").write_bytes(content)
    with pytest.raises(DataError, match=expected_message) as raised:
        load(tmp_path)
    assert "data_batch_2.bin" in str(raised.value)


def test_a_damaged_batch_of_the_python_version_points_to_the_binary_one(tmp_path):
    write_folder(tmp_path, RECORDS, version="python")
    (tmp_path / "data_batch_4").write_bytes(pickle.dumps(Evil(tmp_path / "x"), protocol=2))
    with pytest.raises(DataError, match=r"data_batch_4: is not a batch of CIFAR-10: .*cifar-10-binary.tar.gz"):
        load(tmp_path)
    assert not (tmp_path / "x").exists()


def test_missing_files_and_truncated_archives_are_reported(tmp_path):
    with pytest.raises(DataError, match=r"there is none of cifar-10-batches-bin, .*fedjob data fetch cifar10"):
        load(tmp_path)
    folder = write_folder(tmp_path / "cifar-10-batches-bin", RECORDS)
    archive = write_archive(tmp_path / "cifar-10-binary.tar.gz", folder, folder.name)
    whole = archive.read_bytes()
    archive.write_bytes(whole[: len(whole) // 2])
    with pytest.raises(DataError, match=r"cifar-10-binary.tar.gz: cannot be read: .*; download it again"):
        load(archive)
    archive.write_bytes(b"<html>not found</html>" * 100)
    with pytest.raises(DataError, match=r"cifar-10-binary.tar.gz: cannot be read"):
        load(archive)
    (folder / "data_batch_3.bin").unlink()
    with pytest.raises(DataError, match=r"cannot be read: .*No such file.*data_batch_3.bin"):
        load(folder)
    write_archive(archive, folder, folder.name)
    with pytest.raises(DataError, match=r"has no cifar-10-batches-bin/data_batch_3.bin"):
        load(archive)


def test_archive_names_cannot_traverse_paths(tmp_path):
    folder = write_folder(tmp_path / "f", RECORDS)
    archive = write_archive(tmp_path / "cifar-10-binary.tar.gz", folder, "../cifar-10-batches-bin")
    with pytest.raises(DataError, match=r"has no cifar-10-batches-bin/data_batch_1.bin"):
        load(archive)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["cifar-10-binary.tar.gz", "f"]
