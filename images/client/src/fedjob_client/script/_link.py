"""The connection of a script's process to its client, and the last message on it: why the script has stopped."""

import os
import socket
import sys
import traceback
from contextlib import suppress
from functools import cache
from typing import Any, NoReturn

from fedjob_client._gpu import named
from fedjob_client._remote.stacks import place_of, script_frames
from fedjob_client._scripts.messages import Channel, Failure
from fedjob_client.errors import ClientError, GpuAssertError, TrainerError, _MisuseError, one_line, public_message
from fedjob_client.script._context import launch
from fedjob_protocol._runtime.lifeline import EXIT_LIFELINE
from fedjob_protocol._runtime.process import EXIT_FATAL


class Link:
    """The connection, and how far the script has come."""

    def __init__(self, descriptor: int) -> None:
        os.set_inheritable(descriptor, False)
        connection = socket.socket(fileno=descriptor)
        self._channel = Channel(connection)
        # A forked worker would keep the connection open, and so hide this process's death.
        os.register_at_fork(after_in_child=lambda: _drop(connection))
        self.has_loop = False
        self.round: int | None = None
        """The round of the last training or evaluation."""
        self.left_at: list[traceback.FrameSummary] = []
        """The place at which the script left its loop."""

    def receive(self) -> Any:
        """Wait for the client's next message; exit if the client is gone."""
        try:
            return self._channel.receive()
        except EOFError:
            os._exit(EXIT_LIFELINE)

    def send(self, message: object) -> None:
        """Answer the client."""
        with suppress(OSError):  # the next `receive` exits
            self._channel.send(message)

    def fail(self, error: BaseException) -> NoReturn:
        """Tell the client of an exception. No handler of the script gets it, and goes on with a local model."""
        error = _cause_of_exit(error)
        callers = traceback.extract_stack()
        frames = script_frames([*callers, *traceback.extract_tb(error.__traceback__)]) or self.left_at
        details = traceback.TracebackException.from_exception(error)
        details.stack = traceback.StackSummary.from_list(frames)
        text = "".join(details.format())
        ours = self._ended(error.code) if isinstance(error, SystemExit) else _as_client_error(error)
        failure = Failure(
            kind=next(kind for kind in type(ours).__mro__ if kind.__module__ == ClientError.__module__),
            message=f"{ours}{place_of(frames)}",
            public=public_message(ours),
            type_name=type(error).__name__,
            traceback=text,
            missing_module=error.name if isinstance(error, ModuleNotFoundError) else None,
        )
        with suppress(OSError, ValueError):
            sys.stderr.write(text)
        self.send(failure)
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
    return Link(launch().channel)


def _cause_of_exit(error: BaseException) -> BaseException:
    """Return the exception that a launcher such as Hydra has printed before it exited with a bare code."""
    is_bare_exit = isinstance(error, SystemExit) and isinstance(error.code, int) and error.code != 0
    return error.__context__ if is_bare_exit and isinstance(error.__context__, Exception) else error


def _drop(connection: socket.socket) -> None:
    with suppress(OSError):  # an earlier fork has done it
        os.close(connection.detach())


def _as_client_error(error: BaseException) -> ClientError:
    try:
        with named("running the script on the GPU"):
            raise error  # noqa: TRY301 - `named` converts the errors of the GPU's driver
    except GpuAssertError as failed:  # only this process has lost its GPU, not the client's
        return TrainerError(str(failed))
    except ClientError as ours:
        return ours
    except BaseException:  # noqa: BLE001 - the script's own
        return TrainerError(one_line(error))
