"""The log of the clients' latest failures, which keeps their messages readable after their pods are gone."""

import logging
from collections import deque
from pathlib import Path
from typing import Final

from fedjob_aggregator._storage.disk import TEMPORARY_SUFFIX
from fedjob_protocol._runtime.system import retry_while_busy
from fedjob_protocol.aggregator_api import (
    FAILURE_LOG_NAME,
    LoggedFailure,
)

_log = logging.getLogger(__name__)
MAX_FAILURES: Final = 100


class FailureLog:
    """The last `MAX_FAILURES` failures of clients, oldest first, including those in rounds that are never committed.

    The file is not synced, and a full disk only leaves the entries in memory.
    """

    def __init__(self, folder: Path) -> None:
        self._file = folder / FAILURE_LOG_NAME
        try:
            lines = self._file.read_bytes().splitlines()
        except OSError:
            lines = []
        self._lines = deque(lines, maxlen=MAX_FAILURES)

    def append(self, failures: list[LoggedFailure]) -> None:
        """Add failures and drop the oldest."""
        self._lines.extend(failure.model_dump_json(by_alias=True).encode() for failure in failures[-MAX_FAILURES:])
        temporary = self._file.with_name(self._file.name + TEMPORARY_SUFFIX)
        try:
            temporary.write_bytes(b"".join(line + b"\n" for line in self._lines))
            retry_while_busy(lambda: temporary.replace(self._file))
        except OSError as error:
            _log.warning("cannot write %s: %s", self._file, error)

    def lines(self) -> list[bytes]:
        """Return the failures as JSON, oldest first."""
        return list(self._lines)
