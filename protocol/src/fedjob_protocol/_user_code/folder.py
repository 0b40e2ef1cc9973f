"""Unpack the code that was submitted with a job, in the pod of a client or an aggregator."""

import logging
import os
import tempfile
from collections.abc import Mapping
from pathlib import Path

from fedjob_protocol._user_code.archive import unpack
from fedjob_protocol._user_code.settings import ARCHIVE_VARIABLE, DIGEST_VARIABLE

_log = logging.getLogger(__name__)


def enter_code_folder(environment: Mapping[str, str]) -> str:
    """Unpack the code, make its folder the working one as in a local run, and return it.

    Raises:
        ValueError: If the archive is missing, unsafe, or not the job's.
    """
    archive = environment[ARCHIVE_VARIABLE]
    digest = environment.get(DIGEST_VARIABLE, "")
    try:
        files = unpack(Path(archive).read_bytes(), digest)
        home = environment.get("HOME", "")
        folder = tempfile.mkdtemp(prefix="code-", dir=home if os.access(home, os.W_OK) else None)
        for name, content in files.items():
            path = Path(folder, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
    except (OSError, ValueError) as error:
        raise ValueError(f"cannot unpack the code in {archive}: {error}; submit the job again") from None
    os.chdir(folder)
    _log.info("unpacked %d files of code: %s", len(files), digest)
    return folder
