"""Turn the end of a process into an error, and order such errors: the least of them has caused the others."""

import re
import signal
from dataclasses import dataclass, field
from enum import IntEnum, auto
from typing import Final

from fedjob_client._remote.parent import Failure
from fedjob_client._remote.process import Ending
from fedjob_client._remote.stacks import place_of, stack_text
from fedjob_client.errors import ClientError, ColumnError, NodeLostError, TrainerError, _MisuseError

_OF_COLLECTIVE: Final = re.compile(r"gloo/transport/|distributed\.Dist\w*Error|Connection (closed|reset) by peer")


class RemoteError(Exception):
    """Stands for an exception in another process, and has its traceback as the message."""


class Precedence(IntEnum):
    """The kinds of ends. Time alone cannot order them: a rank may close its connections before it tells its failure."""

    KILLED = auto()
    DIED = auto()
    RAISED = auto()
    ABORTED = auto()
    """NCCL's watchdog aborts a rank whose peer is gone."""
    LOST_PEER = auto()


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Cause:
    """The end of one process."""

    precedence: Precedence
    time: float = 0.0
    """On the client's monotonic clock."""
    error: ClientError = field(compare=False)

    @property
    def may_be_consequence(self) -> bool:
        """True if the end of another rank looks like this."""
        return self.precedence >= Precedence.ABORTED


def death_of(subject: str, ending: Ending) -> Cause:
    """Describe a process that has sent no failure. A plain `ClientError` lets the job repeat the round."""
    code = ending.code
    error: ClientError
    if ending.is_lost:
        error = NodeLostError(f"{subject} is lost: its node or its torchrun has ended, or does not answer")
        return Cause(precedence=Precedence.KILLED, error=error)
    if code is None:
        error = _MisuseError(f"{subject} closed its connection to the client; do not call exec or close all files")
        return Cause(precedence=Precedence.DIED, error=error)
    if code >= 0:
        error = _MisuseError(f"{subject} exited with code {code}; the client's log has its output")
        return Cause(precedence=Precedence.DIED, error=error)
    if -code in (signal.SIGKILL, signal.SIGTERM):
        error = ClientError(f"{subject} was killed by signal {-code}; it may have run out of memory")
        return Cause(precedence=Precedence.KILLED, error=error)
    error = TrainerError(f"{subject} crashed: {signal.strsignal(-code)}{place_of(ending.frames)}")
    error.__cause__ = RemoteError(f"it was here:\n{stack_text(list(ending.frames))}")
    return Cause(precedence=Precedence.ABORTED if -code == signal.SIGABRT else Precedence.DIED, error=error)


def failure_of(subject: str, prefix: str, failure: Failure, clock_offset: float) -> Cause:
    """Describe an exception by an error like the one that the same code would have caused in the client's process."""
    error = failure.kind(prefix + failure.message)
    if isinstance(error, ColumnError | _MisuseError):
        error.public = failure.public or failure.type_name
    # A site may tell only the name of an exception's type, and a pod explains how to add a missing module.
    bases = (RemoteError, ModuleNotFoundError) if failure.missing_module else (RemoteError,)
    kind = type(failure.type_name, bases, {"__module__": "builtins", "name": failure.missing_module})
    error.__cause__ = kind(f"{prefix}in {subject}:\n{failure.traceback}")
    precedence = Precedence.LOST_PEER if _OF_COLLECTIVE.search(failure.traceback) else Precedence.RAISED
    return Cause(precedence=precedence, time=failure.time + clock_offset, error=error)
