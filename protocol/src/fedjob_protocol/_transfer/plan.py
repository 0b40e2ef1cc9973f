"""Choose the ranges of a transfer: which bytes come next, how many at a time, and how long to wait for them. Pure."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Final, Self, TypeAlias

Span: TypeAlias = tuple[int, int]
"""The offset of a first byte, and that after the last one."""
Spans: TypeAlias = tuple[Span, ...]
"""Spans in rising order, with a gap between any two."""

UNBOUNDED: Final = 1 << 63
"""The end of a range that reaches to the end of any file."""
LEAST_BYTES: Final = 32 << 10
"""Ranges shrink no further."""
TAIL_BYTES: Final = 512 << 10
"""The last bytes of a file are shared among the connections, in ranges of at least this size."""
MAX_PARALLEL: Final = 8
"""So many ranges of 1 MB fill 1 Gbit/s at 50 ms."""
QUICK_SECONDS: Final = 2.5
"""After a range that took less, ranges grow."""
SLOW_SECONDS: Final = 20.0
"""After a range that took more, ranges shrink, since a proxy that buffers is silent for all that time."""
LEAST_PATIENCE_SECONDS: Final = 5.0
MOST_PATIENCE_SECONDS: Final = 60.0


def joined(spans: Iterable[Span]) -> Spans:
    """Return the bytes of any spans: ``(4, 6), (0, 2), (2, 3)`` gives ``(0, 3), (4, 6)``."""
    result: list[Span] = []
    for begin, end in sorted(spans):
        if result and begin <= result[-1][1]:
            result[-1] = (result[-1][0], max(result[-1][1], end))
        elif begin < end:
            result.append((begin, end))
    return tuple(result)


def gaps(spans: Spans, begin: int, end: int) -> Spans:
    """Return the bytes between two offsets that are in none of the spans."""
    result = []
    for first, last in (*spans, (end, end)):
        if begin < min(first, end):
            result.append((begin, min(first, end)))
        begin = max(begin, last)
    return tuple(result)


def size_of(spans: Spans) -> int:
    """Return the number of bytes in spans."""
    return sum(end - begin for begin, end in spans)


@dataclass(frozen=True, slots=True, kw_only=True)
class Pace:
    """The range size, parallelism and timeout of a transfer, adapted to its link."""

    range_bytes: int
    most_bytes: int
    """Ranges grow no further."""
    parallel: int = MAX_PARALLEL // 2
    patience_seconds: float = SLOW_SECONDS
    """A request that is silent for longer is given up. It follows the time that the other ranges have taken."""
    growth: float = 2.0

    def next_range(self, taken: Iterable[Span], total: int) -> Span | None:
        """Return the first range that is neither kept nor on its way."""
        free = gaps(joined(taken), 0, total)
        if not free:
            return None
        begin, end = free[0]
        share = max(size_of(free) // self.parallel, TAIL_BYTES)
        return begin, min(end, begin + min(self.range_bytes, share))

    def after_success(self, size: int, seconds: float) -> Self:
        """Return the pace after a range has arrived."""
        patience = max(5 * seconds, 0.7 * self.patience_seconds, LEAST_PATIENCE_SECONDS)
        paced = replace(self, patience_seconds=min(patience, MOST_PATIENCE_SECONDS))
        if seconds > SLOW_SECONDS:
            return replace(paced, range_bytes=self._below(size))
        if seconds < QUICK_SECONDS:
            grown = max(self.range_bytes, int(size * self.growth))
            paced = replace(paced, range_bytes=min(grown, self.most_bytes))
        return replace(paced, parallel=min(self.parallel + 1, MAX_PARALLEL))

    def after_break(self, size: int) -> Self:
        """Return the pace after a range has failed. From then on, ranges grow with more care."""
        return replace(self, range_bytes=self._below(size), growth=1.25)

    def after_silence(self, size: int, seconds: float) -> Self:
        """Return the pace after a silent range was given up. The link may only be slower than it seemed."""
        patience = min(max(self.patience_seconds, 2 * seconds), MOST_PATIENCE_SECONDS)
        return replace(self.after_break(size), patience_seconds=patience, parallel=max(self.parallel // 2, 1))

    def after_refusal(self, size: int) -> Self:
        """Return the pace after a proxy has refused a range, as it would refuse any of that size."""
        most_bytes = min(self.most_bytes, max(size // 2, LEAST_BYTES))
        return replace(self, range_bytes=self._below(size), most_bytes=most_bytes)

    def _below(self, size: int) -> int:
        if size == UNBOUNDED:  # that tells nothing about ranges
            return self.range_bytes
        return min(self.range_bytes, max(size // 2, LEAST_BYTES))
