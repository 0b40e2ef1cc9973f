"""Show the user's own frames, for an exception and for a process that hangs or has crashed.

In the last two cases no Python code can answer. So `faulthandler` writes the stack to a pipe, and the client reads it.
"""

import os
import re
from collections.abc import Iterable, Sequence
from multiprocessing.connection import wait
from pathlib import Path
from traceback import FrameSummary, format_list
from typing import Final

from fedjob_client.errors import _is_users, _our_folders
from fedjob_protocol._user_code.workspace import with_users_paths

STACK_SECONDS: Final = 0.3
"""The wait for the beginning of a stack. A tenth of it without further text counts as its end."""
_DUMPED_FRAME: Final = re.compile(r'File "(.*)", line (\d+) in (.*)')


def read_stack(pipe: int) -> list[FrameSummary]:
    """Return the user's frames in the last stack that `faulthandler` has written to a pipe, the outermost first."""
    dump = b""
    seconds = STACK_SECONDS
    while wait([pipe], seconds) and (part := os.read(pipe, 1 << 16)):
        dump += part
        seconds = STACK_SECONDS / 10
    _, _, last_stack = dump.decode(errors="replace").rpartition("most recent call first")
    frames = [FrameSummary(file, int(line), name) for file, line, name in _DUMPED_FRAME.findall(last_stack)]
    return script_frames(reversed(frames))


def script_frames(frames: Iterable[FrameSummary]) -> list[FrameSummary]:
    """Leave out the frames of fedjob, and those that start the script."""
    kept = [frame for frame in frames if not frame.filename.startswith((*_our_folders(), "<frozen "))]
    for frame in kept:
        frame.filename = with_users_paths(frame.filename)
    return kept


def place_of(frames: Sequence[FrameSummary]) -> str:
    """Return the innermost line of the user's code for the end of a message, as in `` (train.py, line 7)``."""
    own = [frame for frame in frames if _is_users(frame)] or frames[:1]  # the script itself may be installed
    return f" ({Path(own[-1].filename).name}, line {own[-1].lineno})" if own else ""


def stack_text(frames: list[FrameSummary]) -> str:
    """Return frames as a traceback shows them."""
    return "".join(format_list(frames))
