"""Short time limits for silence, and a trainer that holds the interpreter."""

from contextlib import suppress

import psutil

SHORT_SILENCE = """
import sys

from fedjob_protocol._messages import pulse, registration

pulse.PULSE_SECONDS, pulse.SILENT_SECONDS = 0.5, 5.0
registration.POLL_SECONDS, registration.LOST_SECONDS = 1.0, 4.0

if sys.argv[0].endswith("/fedjob"):
    from fedjob_operator import _performer
    from fedjob_operator._adapters import http

    _performer.ASK_SECONDS, http.ANSWER_SECONDS = 0.5, 3.0
"""
"""Code that all programs run first: a client is silent after 5 s instead of 60 s, and the other limits shrink too."""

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
