"""Installs faults in programs. Imported by the process that they are forked from."""

import ctypes
import os
import runpy
import signal
import sys
from typing import Any

from fedjob_protocol.forkserver import PR_SET_PDEATHSIG
from tests.support.faults.points import arm

_run_module = runpy.run_module


def run_armed(module: str, *, by_test: bool = True, **options: Any) -> Any:
    """Run a program; one that a test starts writes everything to its log, and dies with its parent."""
    if by_test:
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)  # not everything holds a lifeline
        os.dup2(2, 1)
        sys.stdout.reconfigure(line_buffering=True)
    arm(module, os.environ)
    return _run_module(module, **options)


runpy.run_module = run_armed
