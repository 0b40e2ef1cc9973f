"""The client's view of a script's process that a `worker` runs."""

import socket
import threading
import time
from contextlib import suppress
from traceback import FrameSummary
from typing import Any, Final

from fedjob_client._nodes import messages
from fedjob_client._nodes.messages import Question
from fedjob_client._remote.process import Ending
from fedjob_client._remote.tls import TlsLink
from fedjob_protocol._runtime.child import EXIT_SECONDS
from fedjob_protocol._runtime.link import Link, LinkError

ANSWER_SECONDS: Final = 10.0
"""A worker answers whatever its script does. If it does not, it is lost."""
CLOSE_SECONDS: Final = 30.0
"""The wait for a killed process to free its memory."""


class DistantProcess:
    """A `Process` behind the two links of its worker."""

    def __init__(self, link: TlsLink, control: TlsLink, pid: int | None) -> None:
        self.link: Link = link
        self.pid = pid
        self.was_interrupted = False
        self._shut_down_link = link.shut_down
        self._control = control
        self._ending: Ending | None = None
        self._is_lost = False
        self._gives_up_at: float | None = None
        self._lock = threading.Lock()
        """For the control link."""

    @property
    def is_alive(self) -> bool:
        with self._lock:
            self._receive(0)
        return self._ending is None and not self.was_interrupted

    def stack(self) -> list[FrameSummary]:
        return self._ask(Question.STACK) or []

    def clock_offset(self) -> float | None:
        asked_at = time.monotonic()
        its_time: float | None = self._ask(Question.CLOCK)
        return None if its_time is None else (asked_at + time.monotonic()) / 2 - its_time

    def ending(self) -> Ending:
        with self._lock:
            if self._ending is None:
                self._receive(EXIT_SECONDS)
        if self._ending is None:
            self._ask(Question.CLOCK)  # tells a lost node from a script that has closed its link
        return self._ending or Ending()

    def kill(self) -> None:
        if self._gives_up_at is not None:
            return
        self._gives_up_at = time.monotonic() + CLOSE_SECONDS
        self.was_interrupted = self._ending is None
        self._shut_down_link()
        self._control.shut_down(socket.SHUT_WR)  # the worker closes its end once the process is gone

    def close(self) -> None:
        self.kill()
        assert self._gives_up_at is not None
        with self._lock:
            while not self._is_lost and (left := self._gives_up_at - time.monotonic()) > 0:
                self._receive(left)
            self._control.close()
        self.link.close()

    def _ask(self, question: Question) -> Any:
        """Return the worker's answer; ``None`` if it is lost."""
        with self._lock:
            with suppress(LinkError):  # receiving fails too
                messages.send(self._control, question)
            gives_up_at = time.monotonic() + ANSWER_SECONDS
            while not self._is_lost and (left := gives_up_at - time.monotonic()) > 0:
                if (answer := self._receive(left)) is not None:
                    return answer
            self._lose()
        return None

    def _receive(self, seconds: float) -> Any:
        """Return an answer that arrives in time, and note the end of the process or of its worker."""
        try:
            message = messages.receive(self._control) if not self._is_lost and self._control.wait(seconds) else None
        except LinkError:
            self._lose()
            return None
        if isinstance(message, Ending):
            self._ending = message
            return None
        return message

    def _lose(self) -> None:
        self._is_lost = True
        self._ending = self._ending or Ending(is_lost=True)
        self._shut_down_link()
