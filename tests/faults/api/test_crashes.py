"""The operator is killed right before and right after each of its writes, and each of its calls to pods."""

import pytest

from tests.faults.api.campaign import REQUESTS, UNDISTURBED, Case
from tests.faults.api.run import ALL, SOME, Moment

MORE = 3
"""Margin for requests beyond the usual count of an undisturbed run."""


def killed(job, moment):
    return Case(
        fault_class=f"operator killed at a {moment.of}",
        job=job,
        name=str(moment),
        arm=lambda run: run.at(moment, run.restart_operator, cuts=True),
        reach="api-proxy" if moment.of == "call" else "direct",
    )


CRASH_POINTS = [
    pytest.param(side, case := killed(job, Moment(of, nth, side)), nth, id=case.key)
    for side in ("before", "after")
    for (job, of), count in REQUESTS.items()
    for nth in range(1, count + MORE + 1)
]


@pytest.mark.matrix
@pytest.mark.parametrize(("side", "case", "nth"), CRASH_POINTS)
def test_an_operator_that_dies_before_or_after_a_request_loses_and_repeats_nothing(judge, side, case, nth):
    judge(case)


@pytest.mark.parametrize("job", [ALL, SOME])
def test_every_request_of_an_undisturbed_run_is_covered(campaign, job):
    outcome = campaign.outcome(UNDISTURBED[job])
    assert outcome.writes <= REQUESTS[job, "write"] + MORE
    assert outcome.calls <= REQUESTS[job, "call"] + MORE
