"""The connection of a script's process to its client, and the last message on it: why the script has stopped."""

import os
import re
import sys
import traceback
from contextlib import suppress
from functools import cache
from typing import Final, NoReturn

from fedjob_client._gpu import named
from fedjob_client._remote.parent import Parent
from fedjob_client._remote.stacks import place_of, script_frames
from fedjob_client.errors import ClientError, GpuAssertError, TrainerError, _MisuseError, one_line
from fedjob_protocol._runtime.process import EXIT_FATAL

_NEEDS_TORCHRUN: Final = re.compile(r"^'(RANK|LOCAL_RANK|WORLD_SIZE)'$|environment variable RANK expected")


class Link(Parent):
    """The connection, and how far the script has come."""

    def __init__(self) -> None:
        super().__init__()
        self.has_loop = False
        self.round: int | None = None
        """The round of the last training or evaluation."""
        self.left_at: list[traceback.FrameSummary] = []
        """The place at which the script left its loop."""

    def fail(self, error: BaseException) -> NoReturn:
        """Tell the client of an exception. No handler of the script gets it, and goes on with a local model."""
        error = _cause_of_exit(error)
        callers = traceback.extract_stack()
        frames = script_frames([*callers, *traceback.extract_tb(error.__traceback__)]) or self.left_at
        details = traceback.TracebackException.from_exception(error)
        details.stack = traceback.StackSummary.from_list(frames)
        text = "".join(details.format())
        ours = self._ended(error.code) if isinstance(error, SystemExit) else _as_client_error(error)
        with suppress(OSError, ValueError):
            sys.stderr.write(text)
        self.send_failure(error, ours, f"{ours}{place_of(frames)}", text)
        self.receive()  # waits to be killed: an exit would make the other ranks fail too, and hide the cause
        os._exit(EXIT_FATAL)

    def _ended(self, code: object) -> ClientError:
        """Return the error for a script that has come to its end, or has called ``sys.exit(code)``."""
        when = "before it reached the loop of script.rounds" if self.round is None else f"in round {self.round}"
        if isinstance(code, int) and code:
            return _MisuseError(f"the script exited with code {code} {when}; the client's log has its output")
        if code:
            return _MisuseError(f"the script exited {when}", one_line(SystemExit(code)))
        if self.round is None:
            return _MisuseError(f"the script ended {when}; train in that loop, or call script.federate before training")
        return _MisuseError(
            f"the script left its loop {when}, but only the job may end it; remove the break, return or exit, and use "
            "spec.rounds or spec.stop"
        )


@cache
def link() -> Link:
    """Return the connection of this process."""
    return Link()


def _cause_of_exit(error: BaseException) -> BaseException:
    """Return the exception that a launcher such as Hydra has printed before it exited with a bare code."""
    is_bare_exit = isinstance(error, SystemExit) and isinstance(error.code, int) and error.code != 0
    return error.__context__ if is_bare_exit and isinstance(error.__context__, Exception) else error


def _as_client_error(error: BaseException) -> ClientError:
    try:
        with named("running the script on the GPU"):
            raise error  # noqa: TRY301 - `named` converts the errors of the GPU's driver
    except GpuAssertError as failed:  # only this process has lost its GPU, not the client's
        return TrainerError(str(failed))
    except ClientError as ours:
        return ours
    except BaseException:  # noqa: BLE001 - the script's own
        if "RANK" not in os.environ and _NEEDS_TORCHRUN.search(str(error)):
            return TrainerError(f"{one_line(error)}; the script expects torchrun, so set its group's torchrunProcesses")
        return TrainerError(one_line(error))
