"""Put the job's code into a working folder, in the pod of a client or an aggregator."""

import os
import shutil
import tempfile
from collections.abc import Mapping
from contextlib import ExitStack

from fedjob_protocol._user_code.settings import FETCHED_VARIABLE


def enter_code_folder(environment: Mapping[str, str]) -> str:
    """Copy the installed code, make its folder the working one as in a local run, and return it.

    Raises:
        ValueError: If the code is missing, or there is no room for it.
    """
    home = environment.get("HOME", "")
    try:
        with ExitStack() as on_failure:
            folder = tempfile.mkdtemp(prefix="code-", dir=home if os.access(home, os.W_OK) else None)
            on_failure.callback(shutil.rmtree, folder, ignore_errors=True)
            shutil.copytree(environment[FETCHED_VARIABLE], folder, dirs_exist_ok=True)  # a restart needs it unchanged
            on_failure.pop_all()
    except OSError as error:
        raise ValueError(f"cannot make a working folder with the code: {error}") from None
    os.chdir(folder)
    return folder
