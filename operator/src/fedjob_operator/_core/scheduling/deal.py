"""Deal the participants of a round to the workers of one group, so that all finish at about the same time.

Each client starts at its own worker, which may have its data and its trainer in memory. Clients then move from the
fullest worker to the emptiest, or change places, as long as that shortens the round.
"""

from bisect import bisect_left, insort
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

TOLERANCE: Final = 0.01
"""The excess over an even share that is not worth another move."""


class _Client(NamedTuple):
    work: int
    number: int


_NOBODY: Final = _Client(work=0, number=-1)
"""The partner in an exchange that is a plain move."""


def deal(own: Mapping[int, Mapping[int, int]]) -> dict[int, tuple[int, ...]]:
    """Return the clients that each worker takes from others; workers that take none are left out.

    Args:
        own: For each worker, the work of each of its own participants, as a positive number.
    """
    hands = {worker: sorted(_Client(work, number) for number, work in own[worker].items()) for worker in sorted(own)}
    loads = {worker: sum(own[worker].values()) for worker in hands}
    enough = (1 + TOLERANCE) * sum(loads.values()) / max(len(loads), 1)
    while loads and max(loads.values()) > enough:
        fullest = max(loads, key=loads.__getitem__)
        emptiest = min(loads, key=loads.__getitem__)
        exchange = _best_exchange(hands[fullest], hands[emptiest], gap=loads[fullest] - loads[emptiest])
        if exchange is None:
            break
        for client, source, target in zip(exchange, (fullest, emptiest), (emptiest, fullest), strict=True):
            if client is not _NOBODY:
                del hands[source][bisect_left(hands[source], client)]
                insort(hands[target], client)
                loads[source] -= client.work
                loads[target] += client.work
    guests = {worker: {client.number for client in hand} - own[worker].keys() for worker, hand in hands.items()}
    return {worker: tuple(sorted(clients)) for worker, clients in guests.items() if clients}


def _best_exchange(full: list[_Client], empty: list[_Client], gap: int) -> tuple[_Client, _Client] | None:
    """Return a client of each hand whose exchange narrows the gap most. A plain move comes first."""
    for partners in ([_NOBODY], empty):
        pairs = [pair for partner in partners for pair in _narrowing(full, partner, gap)]
        if pairs:
            return min(pairs, key=lambda pair: abs(2 * (pair[0].work - pair[1].work) - gap))
    return None


def _narrowing(full: list[_Client], partner: _Client, gap: int) -> Iterator[tuple[_Client, _Client]]:
    """Yield the exchanges with one partner that come closest to closing the gap, from below and from above."""
    position = bisect_left(full, partner.work + gap / 2, key=lambda client: client.work)
    for client in full[max(position - 1, 0) : position + 1]:
        if 0 < client.work - partner.work < gap:
            yield client, partner
