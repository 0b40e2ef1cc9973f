"""Published data sets: download their files, and verify them.

``python -m fedjob_client._datasets.published NAME [--dir=FOLDER] [--from=URL] [--quiet=True]`` is for
`fedjob data fetch`.

MNIST and CIFAR-10 also come through here when a job names no ``data.path``. Each file has a pinned size and SHA-256, so
any mirror can be used.
"""

import logging
import os
import sys
from collections.abc import Mapping
from http.client import HTTPException
from pathlib import Path
from types import MappingProxyType
from typing import Final, NamedTuple
from urllib.error import HTTPError, URLError
from urllib.request import urlopen

from filelock import FileLock

from fedjob_client.errors import DataError, one_line
from fedjob_protocol._numerics.tensors import BLOCK_BYTES

SILENCE_SECONDS: Final = 60.0
"""Timeout for each block."""
TRIES: Final = 3
TRANSIENT: Final = (URLError, HTTPException, ConnectionError, TimeoutError, ValueError)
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
    if not base:
        base = f"{mirror.rstrip('/')}/{name}" if mirror else data.base
    root = base.rstrip("/")
    if not root.startswith(("http://", "https://")):
        raise DataError(f"{root}: the URL has to start with http:// or https://")
    return [folder / file.name for file in data.files if _fetch(root, folder, file)]


def _fetch(root: str, folder: Path, file: File) -> bool:
    """Make sure that a folder has a file; return whether it was downloaded. The library pooch verifies and retries."""
    import pooch  # noqa: PLC0415 - most clients download nothing

    part = folder / f"{file.name}.part"

    def download(url: str, temporary: str, _cache: object) -> None:
        # Other users could not read pooch's temporary file, and each killed process would leave one behind.
        Path(temporary).unlink()
        try:
            _download(url, part, file)
        except TRANSIENT as error:
            raise ValueError(one_line(error)) from error  # which pooch retries
        part.replace(temporary)

    def was_downloaded(_path: str, action: str, _cache: object) -> bool:
        return action != "fetch"  # pooch's word for a file that was there already

    pooch.get_logger().setLevel(logging.WARNING)
    cache = pooch.Pooch(folder, f"{root}/", {file.name: file.sha256}, retry_if_failed=TRIES - 1)
    try:
        return bool(cache.fetch(file.name, processor=was_downloaded, downloader=download))
    except ValueError as error:
        has_wrong_digest = error.__cause__ is None  # the errors of `download` have a cause
        if has_wrong_digest:
            first_sentence, _, _ = str(error).partition(". ")
            raise DataError(f"{root}/{file.name} is not the published file: {first_sentence}") from error
        hint = "if you have the files, set data.path to their folder"
        raise DataError(f"{root}/{file.name}: {error}; tried {TRIES} times; {hint}") from error
    finally:
        part.unlink(missing_ok=True)


def _download(url: str, part: Path, file: File) -> None:
    """Write the response to a file, and the progress to the terminal.

    pooch's own downloader has no size limit, ignores the system's certificate authorities, and sends credentials from
    ``~/.netrc`` to a mirror.

    Raises:
        DataError: The server refuses, or sends too much.
        URLError: The server fails or cannot be reached.
        HTTPException: The response is damaged.
        OSError: The connection breaks, or the file cannot be written.
    """
    try:
        with (
            urlopen(url, timeout=SILENCE_SECONDS) as response,  # noqa: S310 - http or https, see `fetch`
            part.open("wb") as stream,
        ):
            left = file.size
            while block := response.read(min(BLOCK_BYTES, left + 1)):
                left -= len(block)
                if left < 0:
                    raise DataError(f"{url} is not the published file: it has more than {file.size} bytes")
                stream.write(block)
                if sys.stderr.isatty():
                    sys.stderr.write(f"\r{file.name}: {(file.size - left) >> 20} of {file.size >> 20} MB ")
    except HTTPError as error:
        error.close()
        if error.code >= 500:
            raise
        hint = f"{MIRROR_VARIABLE}, or --from of `fedjob data fetch`, selects another server"
        raise DataError(f"{url}: status {error.code} {error.reason}; {hint}") from error
    if left:
        raise ConnectionError(f"ended after {file.size - left} of {file.size} bytes")


def main() -> None:
    """Download a data set, and print the folder or the error."""
    name, *options = sys.argv[1:]
    flags = dict(option.split("=", 1) for option in options)
    folder = Path(flags.get("--dir") or default_folder(name))
    if "--quiet" in flags and is_complete(name, folder):
        sys.stdout.write(str(folder))
        return
    try:
        folder.mkdir(parents=True, exist_ok=True)
        files = fetch(name, folder, base=flags.get("--from"))
    except (DataError, OSError) as error:
        sys.stdout.write(str(error))
        sys.exit(1)
    sys.stdout.write(str(folder))
    what = f"{len(files)} files downloaded and verified" if files else "has all files already"
    sys.stderr.write(f"{folder}: {what}\n")


if __name__ == "__main__":
    main()
