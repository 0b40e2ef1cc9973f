"""The targets of a sharded client follow from the figures of its ranks."""

from bench.sharded.sharded_round import results


def test_the_worst_rank_and_the_quicker_move_count():
    alone = [{"peak": peak, "stateDict": [8, 8], "tensors": [2, 4]} for peak in (900e6, 700e6)]
    first = {"trainings": [(0, 10), (14, 20), (28, 30)], "largestBytes": 50e6, "modelBytes": 800e6, "parentGrowth": 3e8}
    _, checks = results(alone, [first | {"peak": 910e6}, {"peak": 800e6}])
    assert [(check.value, check.goal, check.is_met) for check in checks] == [
        (100, 200, True),
        (300, 200, False),
        (2, 2, True),
    ]
