"""Put the job's code into a working folder, in the pod of a client or an aggregator."""

import logging
import os
import shutil
import tempfile
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

from fedjob_protocol._user_code.archive import unpack
from fedjob_protocol._user_code.settings import ARCHIVE_VARIABLE, DIGEST_VARIABLE, FETCHED_VARIABLE

_log = logging.getLogger(__name__)


def enter_code_folder(environment: Mapping[str, str]) -> str:
    """Copy or unpack the code, make its folder the working one as in a local run, and return it.

    Raises:
        ValueError: If the code is missing, or the archive is unsafe or not the job's.
    """
    home = environment.get("HOME", "")
    try:
        with ExitStack() as on_failure:
            folder = tempfile.mkdtemp(prefix="code-", dir=home if os.access(home, os.W_OK) else None)
            on_failure.callback(shutil.rmtree, folder, ignore_errors=True)
            if fetched := environment.get(FETCHED_VARIABLE):  # that volume is read-only
                shutil.copytree(fetched, folder, dirs_exist_ok=True)
            else:
                write_archive(environment, Path(folder))
            on_failure.pop_all()
    except OSError as error:
        raise ValueError(f"cannot make a working folder with the code: {error}") from None
    os.chdir(folder)
    return folder


def write_archive(environment: Mapping[str, str], folder: Path) -> None:
    """Unpack the pod's archive into a folder; raise `ValueError` if it is missing, unsafe, or not the job's."""
    archive = environment[ARCHIVE_VARIABLE]
    digest = environment.get(DIGEST_VARIABLE, "")
    try:
        files = unpack(Path(archive).read_bytes(), digest)
        for name, content in files.items():
            path = folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
    except (OSError, ValueError) as error:
        raise ValueError(f"cannot unpack the code in {archive}: {error}; submit the job again") from None
    _log.info("unpacked %d files of code: %s", len(files), digest)
