"""The deal of a round's participants to the workers of a group."""

from collections import Counter
from random import Random

import pytest

from fedjob_operator._core.scheduling.deal import TOLERANCE, deal
from fedjob_operator._core.scheduling.selection import select


def at_home(work, workers, size):
    return {
        first: {at: work[at] for at in work if first <= at < first + size} for first in range(0, workers * size, size)
    }


def loads(own):
    """Return each worker's work after the deal."""
    places = {client: worker for worker, clients in own.items() for client in clients}
    guests = [(client, worker) for worker, clients in deal(own).items() for client in clients]
    assert len(dict(guests)) == len(guests), "a client is the guest of one worker"
    assert all(places[client] != worker for client, worker in guests)
    found = Counter(dict.fromkeys(own, 0))
    for client, home in places.items():
        found[dict(guests).get(client, home)] += own[home][client]
    return list(found.values())


@pytest.mark.parametrize(("count", "workers"), [(16, 8), (64, 8), (10, 2), (7, 4), (1, 8)])
def test_equal_clients_are_shared_evenly_with_the_fewest_moves(count, workers):
    most = -(-count // workers)
    for number in range(50):
        selected = select(seed=0, round_number=number, resample=0, candidates=range(1000), count=count)
        own = at_home(dict.fromkeys(selected, 60), workers, 1000 // workers)
        assert max(loads(own)) == 60 * most
        assert sum(map(len, deal(own).values())) == sum(max(len(clients) - most, 0) for clients in own.values())


def test_even_means_by_work():
    assert deal({0: {0: 900, 1: 100}, 2: {2: 100, 3: 100}}) == {2: (1,)}
    assert sorted(loads({0: {0: 50, 1: 50}, 2: {2: 30, 3: 30}})) == [80, 80], "only an exchange helps"


def test_unequal_clients_come_close_to_the_shortest_round():
    rng = Random(0)
    excess = []
    for _ in range(200):
        work = {client: int(rng.lognormvariate(4, 1)) + 1 for client in rng.sample(range(1000), 32)}
        own = at_home(work, 8, 125)
        longest = max(loads(own))
        assert longest <= max(sum(clients.values()) for clients in own.values())
        excess.append(longest / max(*work.values(), sum(work.values()) / 8))
    assert sum(excess) / len(excess) < 1.05


def test_the_deal_does_not_depend_on_the_order_of_its_input():
    own = at_home({client: client % 7 + 1 for client in Random(1).sample(range(300), 40)}, 4, 100)
    assert deal(own) == deal({worker: dict(reversed(own[worker].items())) for worker in reversed(own)}) != {}


def test_a_nearly_even_round_moves_nobody():
    assert deal({0: {0: 1000, 1: int(1000 * TOLERANCE)}, 2: {2: 995}}) == deal({0: {}, 5: {}}) == deal({}) == {}
