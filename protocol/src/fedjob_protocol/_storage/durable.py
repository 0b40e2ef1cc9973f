"""Replace a file so that a crash or a power cut leaves either its old or its new content.

The content goes into a temporary file beside the target, which is synced and then renamed. The folder is synced last,
since a rename changes the folder and not the file. Every program does this through `replacing`, mostly in its short
form `write_durably`. Several writers of one file need a lock.
"""

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import BinaryIO, Final

from fedjob_protocol._runtime.system import IS_UNIX, retry_while_busy

OWNER_ONLY: Final = 0o600
DEFAULT_MODE: Final = 0o666
"""The mode of an ordinary file, which the umask narrows."""


def sync_descriptor(descriptor: int) -> None:
    """Wait until an open file or folder is on the disk."""
    os.fsync(descriptor)


def rename_over(temporary: Path, file: Path) -> None:
    """Give a temporary file its final name, atomically but not durably."""
    retry_while_busy(lambda: temporary.replace(file))


def sync_folder(folder: Path, sync: Callable[[int], None] = sync_descriptor) -> None:
    """Make the names in a folder durable."""
    if not IS_UNIX:  # Windows cannot open a folder
        return
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        sync(descriptor)
    finally:
        os.close(descriptor)


@contextmanager
def replacing(
    file: Path,
    *,
    temporary: Path | None = None,
    mode: int = OWNER_ONLY,
    sync: Callable[[int], None] = sync_descriptor,
    rename: Callable[[Path, Path], None] = rename_over,
) -> Iterator[BinaryIO]:
    """Yield a stream whose content replaces a file durably, unless the block raises an exception.

    Args:
        file: The target. Its folder must exist.
        temporary: The path of the content until it is complete; by default the target's, with ``.new`` appended.
        mode: The permissions of the new file.
        sync: Syncs the file and its folder. Tests of failing disks replace it.
        rename: Renames the temporary file. The same tests replace it.

    Raises:
        OSError: The file is unchanged, or it has the new content and its folder could not be synced.
    """
    if temporary is None:
        temporary = file.with_name(f"{file.name}.new")
    try:
        if mode != DEFAULT_MODE:
            temporary.unlink(missing_ok=True)  # a leftover of a crash would keep its mode
        with open(temporary, "wb", opener=partial(os.open, mode=mode)) as stream:
            yield stream
            stream.flush()
            sync(stream.fileno())
        rename(temporary, file)
    except BaseException:
        with suppress(OSError):
            temporary.unlink()
        raise
    sync_folder(file.parent, sync)


def write_durably(
    file: Path, parts: Iterable[bytes | memoryview], *, temporary: Path | None = None, mode: int = OWNER_ONLY
) -> None:
    """Write the parts through `replacing`, and create missing folders durably too."""
    missing_folders = list(takewhile(lambda folder: not folder.exists(), file.parents))
    if missing_folders:
        file.parent.mkdir(parents=True, exist_ok=True)
    with replacing(file, temporary=temporary, mode=mode) as stream:
        stream.writelines(parts)
    for folder in missing_folders:
        sync_folder(folder.parent)


def append_line(stream: BinaryIO, line: bytes) -> None:
    """Add a line to a file that is open for reading and appending, and wait until it is on the disk."""
    stream.seek(max(stream.seek(0, os.SEEK_END) - 1, 0))
    is_cut_off = stream.read(1) not in {b"", b"\n"}  # by a crash or a full disk
    stream.write((b"\n" if is_cut_off else b"") + line + b"\n")
    stream.flush()
    os.fsync(stream.fileno())
