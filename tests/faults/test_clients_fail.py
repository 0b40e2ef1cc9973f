"""Clients are killed in each phase, stop, are slow, send invalid uploads, or crash repeatedly."""

import random

import pytest

from tests.support.cluster.jobs import hold, release
from tests.support.faults.local import ALL_OF_TEN, ALL_OF_THREE, LARGE_UPDATES
from tests.support.faults.points import Fault

PHASES = {
    "starting": ("start", "before", 1),
    "fetching the model": ("fetch", "after", 2),
    "training": ("epoch", "before", 3),
    "trained": ("train", "after", 2),
    "uploaded": ("upload", "after", 2),
}
"""Point, side and call by phase. All but the first are in round 2."""
SHARES = (0.1, 0.3, 0.5)
SECONDS_TO_WAIT = 5
"""Deadline of rounds that close without one of the clients."""
IMPATIENT = ALL_OF_THREE.policy(deadlineSeconds=SECONDS_TO_WAIT, minReports=2)
"""A job that continues without its third client at the deadline."""


def victims(share, phase):
    """Pick some of ten clients. The first creates the initial model, so its uploads count differently."""
    return random.Random(f"{phase}/{share}").sample(range(1, 10), k=round(share * 10))


@pytest.mark.matrix
@pytest.mark.parametrize("share", SHARES)
@pytest.mark.parametrize("phase", PHASES)
def test_killed_clients_restart_without_affecting_the_result(disturbed, phase, share):
    point, when, nth = PHASES[phase]
    killed = victims(share, phase)
    faults = [Fault(program=f"client-{index}", point=point, when=when, nth=nth) for index in killed]
    assert disturbed("client killed", ALL_OF_TEN, *faults).happened == len(killed)


@pytest.mark.parametrize("client", [0, 1])
def test_a_client_that_is_killed_in_the_middle_of_its_upload_sends_it_again(disturbed, client):
    fault = Fault(program=f"client-{client}", point="upload body", when="half", nth=2)
    assert disturbed("client killed", LARGE_UPDATES, fault).happened == 1


@pytest.mark.parametrize("phase", ["training", "trained"])
def test_a_crash_looping_client_is_lost_and_the_others_continue(disturbed, phase):
    job = ALL_OF_TEN.policy(minReports=9).group(backoffLimit=2).having(minClients=9)
    point, when, _ = PHASES[phase]
    fault = Fault(program="client-3", point=point, when=when, times=100)
    outcome = disturbed("client lost", job, fault, baseline=ALL_OF_TEN)
    assert outcome.happened == 3
    assert outcome.evidence.status.clients.lost_indices == (3,)


def test_a_client_that_is_stopped_is_not_waited_for_beyond_the_deadline(disturbed):
    def resume(live):
        live.until(lambda: live.folder.committed() >= 2, "the commit of the round without it")
        (stopped,) = live.living("client-1")
        stopped.resume()

    fault = Fault(program="client-1", point="train", nth=2, action="stop")
    outcome = disturbed("client stopped or slow", IMPATIENT, fault, baseline=ALL_OF_THREE, meanwhile=resume)
    assert outcome.happened == 1
    without = outcome.evidence.rounds[2]
    assert (without.close_reason, [item.client for item in without.contributors]) == ("Deadline", [0, 2])


def test_a_client_that_is_slow_is_not_waited_for_beyond_the_deadline(disturbed):
    def slow_down(live):
        hold(live.root, "2-2")
        live.until(lambda: live.folder.committed() >= 2, "the commit of the round without it")
        release(live.root, "2-2")

    outcome = disturbed("client stopped or slow", IMPATIENT, baseline=ALL_OF_THREE, meanwhile=slow_down)
    without = outcome.evidence.rounds[2]
    assert (without.close_reason, [item.client for item in without.contributors]) == ("Deadline", [0, 1])


def test_a_late_update_is_rejected_and_never_aggregated(disturbed):
    fault = Fault(program="client-1", point="upload", when="late", nth=2)
    outcome = disturbed("upload sent late", IMPATIENT, fault, baseline=ALL_OF_THREE)
    (answer,) = outcome.answers("upload when the round was closed")
    # The client also reports its own timeout, so the reason depends on which the aggregator sees first.
    assert answer in ("round-closed", "already-reported")
    assert [item.client for item in outcome.evidence.rounds[2].contributors] == [0, 2]


@pytest.mark.matrix
@pytest.mark.parametrize("nth", [1, 2, 3])
def test_an_update_that_is_sent_twice_counts_once(disturbed, nth):
    fault = Fault(program="client-1", point="upload", when="twice", nth=nth)
    (answer,) = disturbed("upload sent wrongly", ALL_OF_THREE, fault).answers("upload again")
    # A duplicate has no effect on an open round, but the round may already be committed.
    assert answer in (None, "round-closed")


def test_an_update_for_an_older_attempt_is_rejected_and_never_aggregated(disturbed):
    faults = [
        Fault(program="aggregator", point="fold", nth=11),  # the first of round 2
        Fault(program="client-1", point="upload", when="older", calls=100),
    ]
    outcome = disturbed("upload sent wrongly", ALL_OF_TEN, *faults)  # no head start, which would use up no attempt
    assert outcome.evidence.rounds[2].attempt == 2
    assert outcome.answers("upload for the attempt before") == ["stale-attempt"]
