"""`fedjob run` is killed right before and right after each write of the status and each call to a program."""

import pytest

from tests.support.faults.local import ALL_OF_THREE, JOBS, THREE_OF_SIX
from tests.support.faults.points import Fault

MOST = {
    "status write": 18,
    "status rename": {ALL_OF_THREE.name: 27, THREE_OF_SIX.name: 33},  # also the records of the clients' copies
    "call": 40,
    "pod create": {ALL_OF_THREE.name: 5, THREE_OF_SIX.name: 7},
    "pod delete": {ALL_OF_THREE.name: 4, THREE_OF_SIX.name: 6},
}
"""Upper bound on the calls in an undisturbed run."""
CERTAIN = 0.6
"""Share of the calls that every run makes. The number of progress polls and reports depends on timing."""


def most(point, job):
    """Return the number of calls to inject faults into."""
    found = MOST[point]
    return found if isinstance(found, int) else found[job]


KILL_POINTS = [
    pytest.param(job, point, when, nth, id=f"{job}-{when}-{point}-{nth}".replace(" ", "-"))
    for job in (ALL_OF_THREE.name, THREE_OF_SIX.name)
    for point in MOST
    for when in ("before", "after")
    for nth in range(1, most(point, job) + 1)
    if (point, when) != ("status rename", "after")  # which is right before the end of the write
]


@pytest.mark.matrix
@pytest.mark.parametrize(("job", "point", "when", "nth"), KILL_POINTS)
def test_a_job_whose_operator_is_killed_is_resumed_as_if_nothing_had_happened(
    disturbed, undisturbed, job, point, when, nth
):
    fault = Fault(program="fedjob", point=point, when=when, nth=nth)
    disturbed("operator killed", JOBS[job], fault, may_miss=nth > CERTAIN * undisturbed(JOBS[job]).count(point))


@pytest.mark.parametrize("job", [ALL_OF_THREE.name, THREE_OF_SIX.name])
def test_every_call_of_an_undisturbed_run_is_covered(undisturbed, job):
    baseline = undisturbed(JOBS[job])
    assert {point: baseline.count(point) for point in MOST if baseline.count(point) > most(point, job)} == {}
