"""The data set ``cifar10``: the published files of CIFAR-10 in either version, unpacked or as the archive.

A. Krizhevsky, "Learning Multiple Layers of Features from Tiny Images", 2009: 50,000 training and 10,000 held-out images
of 32 x 32 pixels in three colours and ten classes. The binary version has six files of 10,000 records: one byte for the
label, then 1,024 bytes each of red, green and blue, row by row. The Python version has the same in six pickles.

``data.path`` is the directory with the six files, its parent, the archive, or the directory that contains the archive,
all under their published names; without it, the archive is downloaded once. Nothing is unpacked to disk. Pixels are
divided by 255.
"""

import io
import pickle
import tarfile
import zlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Any, Final, NamedTuple

import numpy as np
from typing_extensions import override

from fedjob_client._datasets.published import fetched
from fedjob_client.data.dataset import Array, Image, Source, Split
from fedjob_client.errors import DataError, one_line
from fedjob_protocol.config import DataConfig
from fedjob_protocol.declaration import built_in

CLASSES: Final = 10
IMAGE: Final[Image] = (32, 32, 3)
PIXELS: Final = 3072
RECORDS: Final = 10_000
"""Records in each file."""
MAX_PICKLE_BYTES: Final = 40_000_000
"""The published pickles have 31 MB."""
MAX_ARCHIVE_BYTES: Final = 1 << 30
"""Size of an unpacked archive after which no file is searched; the published ones have 185 MB."""
NUMPY_NAMES: Final = frozenset({"numpy.core.multiarray._reconstruct", "numpy.ndarray", "numpy.dtype"})
"""The only names in the published pickles."""


class _Stub:
    """Stand-in for NumPy's names in a pickle; keeps the description of the array."""

    def __init__(self, *arguments: Any) -> None:
        self.arguments = arguments

    def __setstate__(self, state: Any) -> None:
        self.state = state


class _StubUnpickler(pickle._Unpickler):  # noqa: SLF001 - the version in C allocates any memory that a damaged file demands
    """Unpickler that creates lists, dicts and stubs only, so that a pickle cannot run code."""

    @override
    def find_class(self, module: str, name: str) -> type[_Stub]:
        if f"{module}.{name}" not in NUMPY_NAMES:
            raise pickle.UnpicklingError(f"the name {module}.{name} is not allowed")
        return _Stub


def read_pickle(data: bytes) -> tuple[Array, Array]:
    """Read a file of the Python version without running code from it.

    Returns:
        Pixels ``(RECORDS, PIXELS)`` in uint8, and labels ``(RECORDS,)`` in int64.

    Raises:
        ValueError: It is not such a file.
    """
    try:
        batch = _StubUnpickler(io.BytesIO(data), encoding="bytes").load()
        _, shape, dtype, is_fortran, content = batch[b"data"].state  # as NumPy pickles an array
        is_valid = shape == (RECORDS, PIXELS) and dtype.arguments[0] == b"u1" and not is_fortran  # u1 is uint8
        pixels = np.frombuffer(content, dtype=np.uint8).reshape(RECORDS, PIXELS)
        labels = np.array(batch[b"labels"], dtype=np.int64).reshape(RECORDS)
    except Exception as error:  # damaged pickles raise exceptions of many types
        raise ValueError(one_line(error)) from error
    if not is_valid:
        raise ValueError(f"the data are not an array of {RECORDS} x {PIXELS} bytes")
    return pixels, labels


class Version(NamedTuple):
    """Published names of one of the two versions."""

    folder: str
    archive: str
    suffix: str


BINARY: Final = Version(folder="cifar-10-batches-bin", archive="cifar-10-binary.tar.gz", suffix=".bin")
PYTHON: Final = Version(folder="cifar-10-batches-py", archive="cifar-10-python.tar.gz", suffix="")
TRAIN: Final = tuple(f"data_batch_{number}" for number in range(1, 6))
TEST: Final = ("test_batch",)
"""Names of the files without their suffixes."""


@built_in("cifar10")
def cifar10(config: DataConfig, *_: object) -> Source:
    """Read the published binary or Python version of CIFAR-10, from its folder or its archive."""
    path, version = _find(Path(config.path) if config.path else fetched("cifar10"))
    return Source(
        train=lambda: _read(path, version, TRAIN),
        test=lambda: _read(path, version, TEST),
        count_classes=lambda: CLASSES,
        scale=255,
    )


def _find(path: Path) -> tuple[Path, Version]:
    """Return the directory or archive, and its version; the binary one if both are there."""
    if path.is_file():
        return path, PYTHON if PYTHON.archive in path.name else BINARY
    for version in (BINARY, PYTHON):
        for folder in (path, path / version.folder):
            if any((folder / f"{name}{version.suffix}").is_file() for name in (*TRAIN, *TEST)):
                return folder, version
        if (path / version.archive).is_file():
            return path / version.archive, version
    raise DataError(
        f"{path}: there is none of {BINARY.folder}, {BINARY.archive}, {PYTHON.folder}, {PYTHON.archive}; "
        "fetch it with: fedjob data fetch cifar10"
    )


def _read(path: Path, version: Version, stems: tuple[str, ...]) -> Split:
    """Read some files of a directory or archive."""
    names = [f"{stem}{version.suffix}" for stem in stems]
    files = _in_archive(path, version, names) if path.is_file() else _in_folder(path, names)
    try:
        batches = {name: _batch(file, version, f"{path}: {name}") for name, file in files}
    except (tarfile.TarError, zlib.error, EOFError, OSError) as error:
        raise DataError(f"{path}: cannot be read: {error}; download it again") from error
    missing = [name for name in names if name not in batches]
    if missing:
        raise DataError(f"{path}: has no {version.folder}/{missing[0]}; download it again")
    pixels, labels = zip(*(batches[name] for name in names), strict=True)
    return Split(x=np.concatenate(pixels), y=np.concatenate(labels), image=IMAGE)


def _in_folder(path: Path, names: Sequence[str]) -> Iterator[tuple[str, IO[bytes]]]:
    for name in names:
        with (path / name).open("rb") as file:
            yield name, file


def _in_archive(path: Path, version: Version, names: Sequence[str]) -> Iterator[tuple[str, IO[bytes]]]:
    wanted = {f"{version.folder}/{name}": name for name in names}
    with tarfile.open(path, "r|*") as archive:
        for member in archive:
            if not wanted or member.offset > MAX_ARCHIVE_BYTES:
                return
            name = wanted.pop(member.name.removeprefix("./"), None)
            if name is None or not member.isfile():
                continue
            file = archive.extractfile(member)
            if file is not None:
                yield name, file


def _batch(file: IO[bytes], version: Version, what: str) -> tuple[Array, Array]:
    """Read pixels ``(RECORDS, PIXELS)`` in uint8, the channels of each pixel side by side, and labels in int64."""
    size = RECORDS * (1 + PIXELS)
    if version is BINARY:
        data = file.read(size + 1)  # one more, to notice a file that is too long
        if len(data) != size:
            seen = "more" if len(data) > size else len(data)
            raise DataError(f"{what}: a batch of CIFAR-10 has {size} bytes, this file has {seen}; download it again")
        table = np.frombuffer(data, dtype=np.uint8).reshape(RECORDS, 1 + PIXELS)
        planes = table[:, 1:]
        labels = table[:, 0].astype(np.int64)
    else:
        try:
            planes, labels = read_pickle(file.read(MAX_PICKLE_BYTES))
        except ValueError as error:
            raise DataError(
                f"{what}: is not a batch of CIFAR-10: {error}; download it again, or {BINARY.archive}"
            ) from error
    if labels.min() < 0 or labels.max() >= CLASSES:
        raise DataError(f"{what}: has labels from {labels.min()} to {labels.max()}, expected 0 to {CLASSES - 1}")
    return planes.reshape(RECORDS, 3, -1).transpose(0, 2, 1).reshape(RECORDS, PIXELS), labels
