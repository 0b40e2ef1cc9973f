"""The header with which each request for a range of a large transfer says how far that transfer has got.

Only the client knows what it has kept of a download, and how many of its requests have failed on the way. The
aggregator passes these figures on to the job's status. No decision depends on them.
"""

import re
from dataclasses import dataclass
from typing import Final, Self

from fedjob_protocol.aggregator_api import Way

__all__ = ["PROGRESS_HEADER", "TransferProgress", "Way"]

PROGRESS_HEADER: Final = "Fedjob-Progress"
_FORM: Final = re.compile(r"way=(up|down), ?done=([0-9]{1,15}), ?total=([0-9]{1,15}), ?retries=([0-9]{1,9})")


@dataclass(frozen=True, slots=True, kw_only=True)
class TransferProgress:
    """The value of the header, such as ``way=up, done=1024, total=4096, retries=0``."""

    way: Way
    done: int
    """Bytes that the client knows to be kept."""
    total: int
    """Bytes of the whole transfer; 0 while that is unknown."""
    retries: int
    """Requests of this transfer that have failed so far."""

    def header(self) -> str:
        """Return the header's value."""
        return f"way={self.way}, done={self.done}, total={self.total}, retries={self.retries}"

    @classmethod
    def parse(cls, value: str) -> Self | None:
        """Read the header's value; return ``None`` if it is invalid, which is no reason to refuse the request."""
        match = _FORM.fullmatch(value)
        if match is None:
            return None
        progress = cls(way=Way(match[1]), done=int(match[2]), total=int(match[3]), retries=int(match[4]))
        return None if 0 < progress.total < progress.done else progress
