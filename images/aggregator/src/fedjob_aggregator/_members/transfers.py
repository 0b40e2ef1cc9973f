"""The last large transfer of each client, from the progress that its requests report.

A *sender* is a client, or a host with its range of clients. The figures are in memory only, and are forgotten with the
sums. They serve the job's status, so a wrong one affects no model.
"""

from collections.abc import Callable, Container
from dataclasses import dataclass
from datetime import datetime
from heapq import nsmallest
from typing import Final

from fedjob_protocol._messages.progress import TransferProgress, Way
from fedjob_protocol.aggregator_api import MAX_TRANSFERS, TransferView
from fedjob_protocol.wire import MAX_SAFE_INTEGER

STALLED_SECONDS: Final = 60.0
"""Time without progress after which a transfer is stalled."""


@dataclass(slots=True, kw_only=True)
class _Transfer:
    """One transfer. Times in seconds are of the monotonic clock."""

    way: Way
    total: int
    first_done: int
    done: int
    retries: int
    began: float
    advanced: float
    advanced_at: datetime
    answered: float
    """The end of its last request."""

    def goes_on_with(self, progress: TransferProgress) -> bool:
        return progress.way is self.way and (progress.total == self.total or 0 in (progress.total, self.total))

    def is_stalled(self, now: float) -> bool:
        return now - self.advanced >= STALLED_SECONDS


class Transfers:
    """The last transfer of each sender."""

    def __init__(self, wall_clock: Callable[[], datetime], clock: Callable[[], float]) -> None:
        self._wall_clock = wall_clock
        self._clock = clock
        self._by_sender: dict[range, _Transfer] = {}

    def hear(self, sender: range, progress: TransferProgress) -> None:
        """Record the progress that a request reports."""
        now = self._clock()
        known = self._by_sender.get(sender)
        if known is None or not known.goes_on_with(progress):
            self._by_sender[sender] = _Transfer(
                way=progress.way,
                total=progress.total,
                first_done=progress.done,
                done=progress.done,
                retries=progress.retries,
                began=now,
                advanced=now,
                advanced_at=self._wall_clock(),
                answered=now,
            )
            return
        # Parallel requests overtake each other. And a transfer that starts over again and again makes no progress.
        known.total = max(known.total, progress.total)
        known.retries = max(known.retries, progress.retries)
        if progress.done > known.done:
            known.done = progress.done
            known.advanced = now
            known.advanced_at = self._wall_clock()

    def answered(self, sender: range) -> None:
        """Record the end of a request."""
        if known := self._by_sender.get(sender):
            known.answered = self._clock()

    def clear(self) -> None:
        """Forget all transfers."""
        self._by_sender.clear()

    def longest_download(self) -> float | None:
        """Return the seconds of the longest download, if there is any."""
        downloads = (each for each in self._by_sender.values() if each.way is Way.DOWN)
        return max((each.answered - each.began for each in downloads), default=None)

    def report(self, awaited: Container[int]) -> tuple[TransferView, ...]:
        """Return the transfers of the first senders with an awaited client; stalled uploads come first."""
        now = self._clock()

        def rank(sender: range) -> tuple[bool, int]:
            transfer = self._by_sender[sender]
            is_urgent = transfer.way is Way.UP and transfer.is_stalled(now)
            return not is_urgent, sender.start

        senders = (sender for sender in self._by_sender if any(client in awaited for client in sender))
        first = nsmallest(MAX_TRANSFERS, senders, key=rank)
        return tuple(_view(sender.start, self._by_sender[sender], now) for sender in first)


def _view(client: int, transfer: _Transfer, now: float) -> TransferView:
    seconds = transfer.advanced - transfer.began
    rate = (transfer.done - transfer.first_done) / seconds if seconds else 0.0
    return TransferView(
        client=client,
        way=transfer.way,
        done_bytes=transfer.done,
        total_bytes=transfer.total,
        bytes_per_second=min(round(rate), MAX_SAFE_INTEGER),
        retries=transfer.retries,
        stalled_since=transfer.advanced_at if transfer.is_stalled(now) else None,
    )
