"""Limit the rate of requests, with a token bucket for each caller."""

from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from fedjob_protocol._codes.errors import ErrorCode, Refusal

REQUESTS_PER_SECOND: Final = 50
BURST: Final = 500
"""Behind a proxy, all sites log in from one address."""
MAX_CALLERS: Final = 4096


class RateLimit:
    """Counts the requests of the latest callers."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._buckets: OrderedDict[str, tuple[float, float]] = OrderedDict()

    def count(self, caller: str) -> None:
        """Count a request, or raise `Refusal`."""
        now = self._clock()
        left, counted_at = self._buckets.pop(caller, (BURST, now))
        left = min(left + (now - counted_at) * REQUESTS_PER_SECOND, BURST)
        self._buckets[caller] = (left - 1 if left >= 1 else left), now
        if len(self._buckets) > MAX_CALLERS:
            self._buckets.popitem(last=False)
        if left < 1:
            problem = f"{caller} sends more than {REQUESTS_PER_SECOND} requests per second"
            raise Refusal(ErrorCode.UNAVAILABLE, f"{problem}; try again later")
