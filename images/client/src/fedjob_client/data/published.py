"""Published data sets: download their files, and verify them.

``python -m fedjob_client.data.published NAME [--dir=FOLDER] [--from=URL] [--quiet=True]`` is for `fedjob data fetch`.
"""

import io
import logging
import os
import ssl
import sys
from collections.abc import Mapping
from http import HTTPStatus
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from filelock import FileLock
from typing_extensions import override

from fedjob_client.errors import DataError, one_line
from fedjob_protocol.tensors import BLOCK_BYTES

SILENCE_SECONDS: Final = 60.0
"""Timeout for each block."""
TRIES: Final = 3
MIRROR_VARIABLE: Final = "FEDJOB_DATA_MIRROR"
"""Environment variable with the URL of another server, on which each data set has a folder of its name."""


class File(NamedTuple):
    """A file as it was published."""

    name: str
    size: int
    sha256: str


class Published(NamedTuple):
    """A data set as it was published."""

    base: str
    """URL of the folder with the files."""
    files: tuple[File, ...]


CIFAR10: Final = (
    File("cifar-10-binary.tar.gz", 170_052_171, "c4a38c50a1bc5f3a1c5537f2155ab9d68f9f25eb1ed8d9ddda3db29a59bca1dd"),
)
MNIST: Final = (
    File("train-images-idx3-ubyte.gz", 9_912_422, "440fcabf73cc546fa21475e81ea370265605f56be210a4024d2ca8f203523609"),
    File("train-labels-idx1-ubyte.gz", 28_881, "3552534a0a558bbed6aed32b30c495cca23d567ec52cac8be1a0730e8010255c"),
    File("t10k-images-idx3-ubyte.gz", 1_648_877, "8d422c7b0a1c1c79245a5bcf07fe86e33eeafee792b84584aec276f5a2dbc4e6"),
    File("t10k-labels-idx1-ubyte.gz", 4_542, "f7ae60f92e00ec6debd23a6088c31dbd2371eca3ffa0defaefb259924204aec6"),
)
PUBLISHED: Final[Mapping[str, Published]] = MappingProxyType(
    {
        "cifar10": Published("https://www.cs.toronto.edu/~kriz", CIFAR10),
        "mnist": Published("https://storage.googleapis.com/cvdf-datasets/mnist", MNIST),
    }
)

_log = logging.getLogger(__name__)


def default_folder(name: str) -> Path:
    """Return the folder in which a data set is kept if a job names no other."""
    home = os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share")  # noqa: PTH111 - never fails
    return Path(home) / "fedjob" / name


def fetched(name: str) -> Path:
    """Return the default folder of a data set. Files that are missing are downloaded, by one process at a time."""
    folder = default_folder(name)
    if is_complete(name, folder):
        return folder
    try:
        with FileLock(folder / ".lock"):
            _log.info("downloading %s to %s", name, folder)
            for part in folder.glob("tmp????????"):  # of a process that was killed
                part.unlink()
            fetch(name, folder)
    except OSError as error:
        raise DataError(f"{folder}: {error.strerror or error}; set data.path to the folder of {name}") from error
    return folder


def is_complete(name: str, folder: Path) -> bool:
    """Return whether a folder has all files of a data set, by their sizes."""
    files = PUBLISHED[name].files
    return all((folder / file.name).is_file() and (folder / file.name).stat().st_size == file.size for file in files)


def fetch(name: str, folder: Path, *, base: str | None = None) -> list[Path]:
    """Download the files of a data set that are missing or damaged.

    Args:
        name: Key of `PUBLISHED`.
        folder: Existing folder for the files.
        base: URL of a mirror's folder; the digests must still match.

    Returns:
        The downloaded files.

    Raises:
        DataError: A file cannot be downloaded, or is not the published one.
        OSError: A file cannot be written.
    """
    data = PUBLISHED[name]
    mirror = os.environ.get(MIRROR_VARIABLE)
    root = (base or (f"{mirror.rstrip('/')}/{name}" if mirror else data.base)).rstrip("/")
    if not root.startswith(("http://", "https://")):
        raise DataError(f"{root}: the URL has to start with http:// or https://")
    return [folder / file.name for file in data.files if _fetch(root, folder, file)]


def _fetch(root: str, folder: Path, file: File) -> bool:
    """Make sure that a folder has a file; return whether it was downloaded."""
    import pooch  # noqa: PLC0415 - most clients download nothing
    from requests import RequestException  # noqa: PLC0415 - as above

    pooch.get_logger().setLevel(logging.WARNING)
    cache = pooch.Pooch(folder, f"{root}/", {file.name: file.sha256}, retry_if_failed=TRIES - 1)
    url, system = cache.get_url(file.name), ssl.get_default_verify_paths()
    download = pooch.HTTPDownloader(
        chunk_size=BLOCK_BYTES,
        timeout=SILENCE_SECONDS,
        verify=system.cafile or system.capath or True,
        headers={"Accept-Encoding": "identity"},
        hooks={"response": _check},
    )

    def limited(_url: str, part: str, _cache: object) -> None:
        Path(part).unlink()  # as pooch creates it, other users could not read it
        with _Part(Path(part), file, url) as stream:
            download(url, stream, cache)

    try:
        return bool(cache.fetch(file.name, lambda _path, action, _cache: action != "fetch", limited))
    except RequestException as error:
        hint = "if you have the files, set data.path to their folder"
        raise DataError(f"{url}: {one_line(error)}; tried {TRIES} times; {hint}") from error
    except ValueError as error:
        raise DataError(f"{url} is not the published file: {str(error).partition('. ')[0]}") from error


def _check(response: Any, **_options: object) -> None:
    """Raise `DataError` if the server refuses, which pooch would retry."""
    response.raw.headers.discard("Content-Encoding")  # some servers name that of a .gz file, which has to stay packed
    if HTTPStatus.BAD_REQUEST <= response.status_code < HTTPStatus.INTERNAL_SERVER_ERROR:
        hint = f"{MIRROR_VARIABLE}, or --from of `fedjob data fetch`, selects another server"
        raise DataError(f"{response.url}: status {response.status_code} {response.reason}; {hint}")


class _Part(io.BufferedWriter):
    """A file that is being downloaded. It takes no more than the published size, and shows the progress."""

    def __init__(self, path: Path, file: File, url: str) -> None:
        super().__init__(io.FileIO(path, "x"))
        self._file, self._url = file, url

    @override
    def write(self, block: Any) -> int:
        size = self.tell() + len(block)
        if size > self._file.size:
            raise DataError(f"{self._url} is not the published file: it has more than {self._file.size} bytes")
        if sys.stderr.isatty():
            sys.stderr.write(f"\r{self._file.name}: {size >> 20} of {self._file.size >> 20} MB ")
        return super().write(block)


def main() -> None:
    """Download a data set, and print the folder."""
    name, *options = sys.argv[1:]
    given = dict(option.split("=", 1) for option in options)
    folder = Path(given.get("--dir") or default_folder(name))
    sys.stdout.write(str(folder))
    if "--quiet" in given and is_complete(name, folder):
        return
    try:
        folder.mkdir(parents=True, exist_ok=True)
        files = fetch(name, folder, base=given.get("--from"))
    except (DataError, OSError) as error:
        sys.exit(f"fedjob: {error}")
    what = f"{len(files)} files downloaded and verified" if files else "has all files already"
    sys.stderr.write(f"{folder}: {what}\n")


if __name__ == "__main__":
    main()
