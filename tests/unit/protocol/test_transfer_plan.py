"""The choice of ranges."""

import random

from fedjob_protocol._transfer.plan import (
    LEAST_BYTES,
    LEAST_PATIENCE_SECONDS,
    MAX_PARALLEL,
    MOST_PATIENCE_SECONDS,
    Pace,
    gaps,
    joined,
)

MIB = 1 << 20
PACE = Pace(range_bytes=MIB, most_bytes=8 * MIB)


def offsets(spans):
    return [offset for begin, end in spans for offset in range(begin, end)]


def after_successes(pace, seconds):
    for _ in range(30):
        pace = pace.after_success(pace.range_bytes, seconds(pace.range_bytes))
    return pace


def test_spans_and_gaps_behave_like_sets():
    draw = random.Random(0).randrange
    for _ in range(300):
        spans = [(draw(30), draw(30)) for _ in range(draw(5))]
        begin, end = draw(30), draw(30)
        assert offsets(joined(spans)) == sorted(set(offsets(spans)))
        assert offsets(gaps(joined(spans), begin, end)) == sorted(set(range(begin, end)) - set(offsets(spans)))


def test_the_first_gap_comes_first_and_the_last_bytes_are_shared():
    assert PACE.next_range([(0, 10), (20, MIB)], 100 * MIB) == (10, 20)
    assert PACE.next_range([(0, 10)], 100 * MIB) == (10, 10 + MIB)
    assert PACE.next_range([], 3 * MIB) == (0, 3 * MIB // PACE.parallel)
    assert PACE.next_range([(5, 10), (0, 5)], 10) is None


def test_a_fast_link_gets_large_ranges_and_little_patience():
    pace = after_successes(PACE, lambda _: 0.1)
    assert (pace.range_bytes, pace.parallel, pace.patience_seconds) == (8 * MIB, MAX_PARALLEL, LEAST_PATIENCE_SECONDS)


def test_a_slow_proxy_gets_ranges_that_pass_within_the_patience():
    pace = after_successes(PACE, lambda size: size / 20_000)
    assert pace.range_bytes / 20_000 < pace.patience_seconds / 2


def test_ranges_shrink_and_patience_grows_within_limits():
    pace = PACE
    for _ in range(10):
        pace = pace.after_silence(pace.range_bytes, pace.patience_seconds)
    assert (pace.range_bytes, pace.parallel, pace.patience_seconds) == (LEAST_BYTES, 1, MOST_PATIENCE_SECONDS)
    assert after_successes(pace, lambda _: 0.1).range_bytes == 8 * MIB


def test_a_refused_size_is_not_tried_again():
    assert after_successes(PACE.after_refusal(MIB), lambda _: 0.1).range_bytes == MIB // 2
