"""Participant selection depends only on the seed, round, resample count and lost clients."""

from collections import Counter
from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from fedjob_operator._core.scheduling.selection import select
from fedjob_protocol._numerics.seeds import init_seed, training_seed

SEEDS = st.integers(min_value=0, max_value=2**53)


def chosen(*, seed: int = 7, round_number: int = 1, resample: int = 0, lost: frozenset[int] = frozenset()):
    candidates = [index for index in range(20) if index not in lost]
    return select(seed=seed, round_number=round_number, resample=resample, candidates=candidates, count=10)


def test_ten_of_twenty_are_the_same_in_every_release():
    """Pinned: a job that is resumed with a newer version must draw the same participants."""
    assert chosen(round_number=1) == (2, 4, 5, 8, 9, 10, 14, 15, 16, 18)
    assert chosen(round_number=2) == (4, 5, 6, 7, 9, 10, 13, 15, 16, 17)
    assert chosen(round_number=1, resample=1) == (0, 1, 3, 4, 5, 7, 10, 13, 16, 18)
    assert chosen(seed=8, round_number=1) == (0, 1, 4, 5, 6, 7, 9, 11, 13, 16)


def test_seeds_are_the_same_in_every_release():
    assert training_seed(seed=7, round_number=3, index=4) == 359377729866578362
    assert init_seed(seed=7) == 4822210330689058028


@given(seed=SEEDS, round_number=st.integers(1, 1000), resample=st.integers(0, 5))
def test_the_order_of_the_candidates_does_not_matter(seed, round_number, resample):
    def drawn(candidates):
        return select(seed=seed, round_number=round_number, resample=resample, candidates=candidates, count=4)

    assert drawn(range(9)) == drawn(reversed(range(9)))


@given(seed=SEEDS, lost=st.integers(0, 19))
def test_losing_one_client_moves_no_other(seed, lost):
    before, after = set(chosen(seed=seed)), set(chosen(seed=seed, lost=frozenset({lost})))
    if lost in before:
        assert before - {lost} < after
        assert len(after - before) == 1
    else:
        assert after == before


@given(seed=SEEDS, count=st.integers(0, 30))
def test_the_requested_number_is_selected_if_available(seed, count):
    drawn = select(seed=seed, round_number=1, resample=0, candidates=range(20), count=count)
    assert len(set(drawn)) == len(drawn) == min(count, 20)
    assert list(drawn) == sorted(drawn)


def test_all_clients_are_selected_about_equally_often():
    """2,000 rounds of 10 in 20: the mean is 1,000 with a standard deviation of 22; six sigma is an outlier."""
    counts = Counter(index for number in range(2000) for index in chosen(round_number=number))
    assert all(abs(counts[index] - 1000) < 134 for index in range(20))


def test_rounds_are_independent_of_one_another():
    """Two rounds share five of ten on average, with a standard deviation of the mean of 0.03 over 2,000 pairs."""
    rounds = [set(chosen(round_number=number)) for number in range(2001)]
    shared = [len(one & other) for one, other in pairwise(rounds)]
    assert abs(sum(shared) / len(shared) - 5) < 0.2


@given(seed=SEEDS, round_number=st.integers(0, 10**9), index=st.integers(0, 10**6))
def test_seeds_fit_a_signed_64_bit_integer(seed, round_number, index):
    assert 0 <= training_seed(seed=seed, round_number=round_number, index=index) < 2**63
    assert 0 <= init_seed(seed=seed) < 2**63


def test_every_client_and_round_has_a_seed_of_its_own():
    seeds = {training_seed(seed=7, round_number=number, index=index) for number in range(50) for index in range(50)}
    assert len(seeds) == 2500
