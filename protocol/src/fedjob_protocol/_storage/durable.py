"""Replace a private file so that a crash leaves either its old or its new content."""

import os
from collections.abc import Iterable
from itertools import takewhile
from pathlib import Path

from fedjob_protocol._runtime.system import IS_UNIX, retry_while_busy


def write_durably(file: Path, parts: Iterable[bytes | memoryview]) -> None:
    """Replace a file durably, readable by the owner only. Several writers of one file need a lock."""
    if created := list(takewhile(lambda folder: not folder.exists(), file.parents)):
        file.parent.mkdir(parents=True, exist_ok=True)
    new = file.with_name(f"{file.name}.new")
    with open(new, "wb", opener=lambda path, flags: os.open(path, flags, 0o600)) as stream:
        stream.writelines(parts)
        stream.flush()
        os.fsync(stream.fileno())
    retry_while_busy(lambda: new.replace(file))
    for folder in (file.parent, *(each.parent for each in created)) if IS_UNIX else ():
        descriptor = os.open(folder, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
