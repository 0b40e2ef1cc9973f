"""Limit the rate of requests to a federation's hub, with a token bucket for each caller."""

from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from fedjob_protocol._codes.errors import ErrorCode, Refusal

REQUESTS_PER_SECOND: Final = 50
BURST: Final = 500
"""The size of a bucket. It is large because, behind a proxy, all sites log in from one address."""
MAX_CALLERS: Final = 4096


class RateLimit:
    """Counts the requests of the latest callers."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._buckets: OrderedDict[str, tuple[float, float]] = OrderedDict()
        """Each caller's tokens and the time of its last request, with the most recent caller last."""

    def count(self, caller: str) -> None:
        """Count a request, or raise `Refusal`."""
        now = self._clock()
        tokens, counted_at = self._buckets.pop(caller, (BURST, now))
        tokens = min(tokens + (now - counted_at) * REQUESTS_PER_SECOND, BURST)
        is_allowed = tokens >= 1
        if is_allowed:
            tokens -= 1
        self._buckets[caller] = (tokens, now)
        if len(self._buckets) > MAX_CALLERS:
            self._buckets.popitem(last=False)
        if not is_allowed:
            problem = f"{caller} sends more than {REQUESTS_PER_SECOND} requests per second"
            raise Refusal(ErrorCode.UNAVAILABLE, f"{problem}; try again later")
