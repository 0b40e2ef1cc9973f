"""A child's side of `Children`: its connection to the client, and the last message on it."""

import faulthandler
import os
import signal
import sys
import time
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from fedjob_client._remote import pickles
from fedjob_client.errors import ClientError, public_message
from fedjob_protocol._runtime.child import link_to_parent
from fedjob_protocol._runtime.lifeline import EXIT_LIFELINE
from fedjob_protocol._runtime.link import LinkError


@dataclass(frozen=True, slots=True, kw_only=True)
class Failure:
    """A child cannot go on."""

    kind: type[ClientError]
    message: str
    public: str | None
    """A message that cannot quote the data, if there is one."""
    type_name: str
    traceback: str
    missing_module: str | None
    time: float
    """The time on the machine's monotonic clock. The earliest failure is the cause of the others."""


class Parent:
    """The client of this process. Creating it takes its arguments out of `sys.argv`."""

    def __init__(self) -> None:
        stack_pipe = int(sys.argv.pop(2))
        # Without all threads: reading the stack of a running one could crash the process.
        faulthandler.register(signal.SIGUSR2, stack_pipe, all_threads=False)
        faulthandler.enable(stack_pipe, all_threads=False)
        self._link = link_to_parent()

    def receive(self) -> Any:
        """Wait for the client's next message; exit if the client is gone."""
        try:
            return pickles.receive(self._link)
        except LinkError:
            os._exit(EXIT_LIFELINE)

    def send(self, message: object) -> None:
        """Answer the client."""
        with suppress(LinkError):  # the next `receive` exits
            pickles.send(self._link, message)

    def send_failure(self, error: BaseException, ours: ClientError, message: str, traceback: str) -> None:
        """Tell the client of an exception, for which it raises an error like ``ours``."""
        failure = Failure(
            # The client creates the error anew from its class and a message, which other classes may not allow.
            kind=next(kind for kind in type(ours).__mro__ if kind.__module__ == ClientError.__module__),
            message=message,
            public=public_message(ours),
            type_name=type(error).__name__,
            traceback=traceback,
            missing_module=error.name if isinstance(error, ModuleNotFoundError) else None,
            time=time.monotonic(),
        )
        self.send(failure)
