"""Hide small counts, and the counts from which a total would give them away."""

from collections.abc import Callable, Collection, Mapping, Sequence

from fedjob_protocol.scores import Bin


def suppressed(counts: Sequence[int | None], least: int) -> list[int | None]:
    """Hide the small ones among counts whose sum is known; ``None`` is a count that is hidden already.

    Zeros and the smallest large count are hidden with them. The hidden counts could then stand in any order, so even
    a reader who knows this rule cannot work one out.
    """
    if all(count is not None and not 0 < count < least for count in counts):
        return list(counts)
    limit = min((count for count in counts if count is not None and count >= least), default=least)
    return [count if count is not None and count > limit else None for count in counts]


def with_cover(hidden: Collection[str], sizes: Mapping[str, int]) -> set[str]:
    """Add the smallest other site to hidden ones: a total less all other sites would give them away."""
    others = sorted((name for name in sizes if name not in hidden), key=sizes.__getitem__)
    return {*hidden, *others[:1]} if hidden else set()


def merged(ascending: Sequence[Bin], is_enough: Callable[[Bin], bool]) -> list[Bin]:
    """Join neighbouring bins until each is large enough; return none if even all together are not."""
    groups: list[Bin] = []
    for item in ascending:
        groups.append(_joined(groups.pop(), item) if groups and not is_enough(groups[-1]) else item)
    while len(groups) > 1 and not is_enough(groups[-1]):
        groups.append(_joined(groups.pop(), groups.pop()))
    return list(filter(is_enough, groups))


def _joined(one: Bin, other: Bin) -> Bin:
    return Bin(one.rows + other.rows, one.yes + other.yes, one.expected + other.expected)
