"""Short time limits for silence, and a trainer that holds the interpreter."""

from contextlib import suppress

import psutil

SHORT_SILENCE = """
import sys

import fedjob_protocol._messages.pulse
import fedjob_protocol._messages.registration

LIMITS = {"PULSE_SECONDS": 1.0, "SILENT_SECONDS": 8.0, "POLL_SECONDS": 1.0, "LOST_SECONDS": 7.0}
for name, module in [*sys.modules.items()]:  # a forked program has imported them already
    if name.startswith("fedjob"):
        vars(module).update({limit: LIMITS[limit] for limit in LIMITS.keys() & vars(module).keys()})

if sys.argv[0].endswith("/fedjob") or "fedjob_operator._performer" in sys.modules:
    from fedjob_operator import _performer
    from fedjob_operator._adapters import http

    _performer.ASK_SECONDS, http.ANSWER_SECONDS = 0.5, 4.0
"""
"""Code that all programs run first: a client is silent after 8 s instead of 60 s, and the other limits shrink too."""

HOLD_INTERPRETER = """
import ctypes
import logging
import os
import pathlib

def hold_interpreter(record):
    pipe = pathlib.Path(__file__).with_name(f"interpreter-{os.environ.get('FEDJOB_CLIENT_INDEX')}")
    if "training begins" in record.msg and pipe.exists():
        end = os.open(pipe, os.O_RDWR)
        pipe.with_suffix(".held").touch()
        ctypes.PyDLL(None).read(end, ctypes.create_string_buffer(1), 1)  # PyDLL does not release the lock
        pipe.unlink()
    return True

logging.getLogger("fedjob_client._training.training").addFilter(hold_interpreter)
"""
"""A client's training holds the interpreter until a byte is written to the named pipe ``interpreter-INDEX``."""


def is_pulse(process: psutil.Process) -> bool:
    """Return whether a process sends the pulse of a client."""
    with suppress(psutil.Error):
        return any(word.endswith("pulse_process.py") for word in process.cmdline())
    return False
