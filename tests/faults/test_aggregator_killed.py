"""The aggregator is killed at each step of a round: opening, receiving, folding, making durable, answering."""

import pytest

from tests.support.faults.local import ALL_OF_THREE, JOBS, LARGE_UPDATES, SERVER_ADAM, SPOOLED, THREE_OF_SIX
from tests.support.faults.points import Fault

BEFORE_AND_AFTER = ("before", "after")
STEPS = {
    ALL_OF_THREE.name: {
        "start": (("before",), 1),
        "open": (BEFORE_AND_AFTER, 6),
        "claim": (BEFORE_AND_AFTER, 1),
        "receive": (BEFORE_AND_AFTER, 10),
        "fold": (BEFORE_AND_AFTER, 9),
        "checkpoint write": (("half",), 17),
        "fsync": (BEFORE_AND_AFTER, 28),
        "rename": (BEFORE_AND_AFTER, 12),
        "remove": (("before",), 3),
        "log write": (("half",), 4),
        "answer": (BEFORE_AND_AFTER, 22),
    },
    THREE_OF_SIX.name: {
        "receive": (BEFORE_AND_AFTER, 10),
        "fold": (BEFORE_AND_AFTER, 9),
        "fsync": (BEFORE_AND_AFTER, 22),
        "rename": (BEFORE_AND_AFTER, 9),
    },
    LARGE_UPDATES.name: {
        "piece": (("before",), 12),
        "fold": (BEFORE_AND_AFTER, 4),
        "checkpoint write": (("half",), 14),
        "fsync": (BEFORE_AND_AFTER, 17),
    },
    SERVER_ADAM.name: {
        "checkpoint write": (("half",), 20),
        "fsync": (BEFORE_AND_AFTER, 28),
        "rename": (BEFORE_AND_AFTER, 12),
        "remove": (("before",), 4),
    },
    SPOOLED.name: {
        "open": (BEFORE_AND_AFTER, 3),
        "fold": (BEFORE_AND_AFTER, 10),
        "commit": (BEFORE_AND_AFTER, 3),
    },
}
"""By job and point: the side of the call, and the call count of an undisturbed run. Pieces and answers vary."""

KILL_POINTS = [
    pytest.param(job, point, when, nth, id=f"{job}-{when}-{point}-{nth}".replace(" ", "-"))
    for job, points in STEPS.items()
    for point, (sides, count) in points.items()
    for when in sides
    for nth in range(1, count + 1)
]


@pytest.mark.matrix
@pytest.mark.parametrize(("job", "point", "when", "nth"), KILL_POINTS)
def test_a_round_whose_aggregator_is_killed_is_retried_and_committed_once(
    disturbed, undisturbed, job, point, when, nth
):
    fault = Fault(program="aggregator", point=point, when=when, nth=nth)
    # An upload has as many pieces as reads of its socket, so only one of them is certain.
    calls = undisturbed(JOBS[job]).count("receive" if point == "piece" else point, program="aggregator")
    if point == "open":  # a round is opened twice if the evaluator is slow enough for a head start
        calls = JOBS[job].spec["rounds"] + 1
    disturbed("aggregator killed", JOBS[job], fault, may_miss=nth > calls or point == "answer")


@pytest.mark.parametrize("job", STEPS)
def test_every_step_of_an_undisturbed_round_is_covered(undisturbed, job):
    base = undisturbed(JOBS[job])
    seen = {point: base.count(point, program="aggregator") for point in STEPS[job] if point not in ("piece", "answer")}
    if "open" in seen:
        assert JOBS[job].spec["rounds"] < seen.pop("open") <= STEPS[job]["open"][1]
    assert seen == {point: STEPS[job][point][1] for point in seen}
