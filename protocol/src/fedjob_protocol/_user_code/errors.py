"""The error of fetching a job's code, and of installing its requirements."""

import re
from typing import Final

from fedjob_protocol._codes.errors import FedJobError
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.wire import printable

MAX_QUOTED: Final = 600
"""Longest message of a tool in an error, in characters, so that the remedy after it fits into a status."""
_USER_IN_URL: Final = re.compile(r"(https?://)[^/\s]*@")


class CodeError(FedJobError):
    """The code or the packages of a job are not available."""

    def __init__(self, reason: Reason, message: str) -> None:
        super().__init__(message)
        self.reason = reason


def without_credentials(output: str) -> str:
    """Return the output of a tool without the user and the password of any URL."""
    return _USER_IN_URL.sub(r"\1", output)


def quoted(output: str) -> str:
    """Return the output of a tool as one short line, without the credentials of any URL."""
    line = " ".join(printable(word) for word in without_credentials(output).split())
    if len(line) <= MAX_QUOTED:
        return line
    half = MAX_QUOTED // 2  # tools put the subject first and the cause last
    return f"{line[:half]} ... {line[-half:]}"
