"""Installs faults in programs. Imported by the process that they are forked from."""

import os
import runpy
from typing import Any

from tests.support.faults.points import FAULTS_VARIABLE, arm

_run_module = runpy.run_module


def run_armed(module: str, **options: Any) -> Any:
    """Run a program with the faults in its environment."""
    if FAULTS_VARIABLE in os.environ and module in {"fedjob", "fedjob_aggregator", "fedjob_client"}:
        arm(module, os.environ)
    return _run_module(module, **options)


runpy.run_module = run_armed
