"""The API server is unavailable, delays events, serves stale data or rejects requests while a job runs."""

import threading

import pytest

from tests.faults.api.campaign import Case, moments
from tests.faults.api.run import ALL, SOME
from tests.support.cluster.jobs import hold, release
from tests.support.cluster.proxy import CALL

AWAY_SECONDS = 30.0
SHORT_SECONDS = 3.0
"""A short outage, tested at more moments. Requests are retried and the operator keeps its Lease."""
STALE_SECONDS = 4.0
BURST = 8
"""Number of consecutive rejected requests."""


def later(seconds, act):
    """Run an action in the background after a delay."""
    threading.Timer(seconds, act).start()


def case_at(fault_class, moment, act, *, job, waits=False):
    """Build a case whose action receives the run."""
    return Case(
        fault_class=fault_class,
        job=job,
        name=str(moment),
        arm=lambda run: run.at(moment, lambda: act(run)),
        reach="api-proxy" if moment.of == CALL else "direct",
        waits=waits,
    )


def cases_at(fault_class, act, *, of="write", count=3, jobs=(ALL, SOME), waits=False):
    return [
        case_at(fault_class, moment, act, job=job, waits=waits)
        for job in jobs
        for moment in moments(fault_class, job, of, count)
    ]


# Watches


def freeze(run):
    run.proxy.streams.is_frozen = True
    run.happened.append("watches deliver no more events")


def cut(run):
    cut_off = run.proxy.drop_watches()
    run.happened.append(f"{cut_off} watches were cut off")


def expire(in_stream):
    def act(run):
        run.proxy.expire_watches(8, in_stream=in_stream)  # each watch twice
        cut(run)

    return act


def repeat(run):
    run.proxy.streams.repeats = 3
    run.happened.append("each event comes three times")


def lose(every):
    def arm(run):
        run.proxy.streams.lose_every = every
        run.happened.append(f"one in {every} events is dropped")

    return arm


def freeze_and_delete_a_client(run):
    """Replace a participant while the operator receives no watch events."""
    hold(run.folder, 2)
    run.submit()
    run.until_training(2)
    freeze(run)
    run.delete_pod("j-client-1-0")
    release(run.folder, 2)


WATCHES = [
    *cases_at("watches frozen", freeze, waits=True),
    Case(
        fault_class="watches frozen",
        job=ALL,
        name="a-client-goes",
        arm=freeze_and_delete_a_client,
        waits=True,
    ),
    *cases_at("watches cut", cut),
    *cases_at("watches answered with 410", expire(in_stream=False), count=2),
    *cases_at("watches answered with 410", expire(in_stream=True), count=1, jobs=[ALL]),
    *(Case(fault_class="events repeated", job=job, arm=repeat) for job in (ALL, SOME)),
    *(
        Case(fault_class="events lost", job=job, name=f"one-of-{every}", arm=lose(every), waits=True)
        for job in (ALL, SOME)
        for every in (2, 3)
    ),
]

# Requests


def go_away(seconds):
    def act(run):
        def leave():
            run.proxy.refuse()
            later(seconds, run.proxy.accept)

        later(0, leave)  # the request that provoked it is cut off, too
        run.happened.append(f"the API server is away for {seconds:g} s")

    return act


def burst(code, *, only=lambda _: True, retry_after=None):
    def act(run):
        left = iter(range(BURST))
        run.proxy.retry_after_seconds = retry_after
        run.proxy.spoil = lambda call: code if only(call) and next(left, None) is not None else None
        run.happened.append(f"{BURST} requests are answered with {code}")

    return act


def go_stale(run):
    run.proxy.go_stale()
    later(STALE_SECONDS, run.proxy.catch_up)
    run.happened.append("the API server answers what was true before")


def go_stale_and_restart(run):
    """Restart the operator against stale data."""
    go_stale(run)
    later(STALE_SECONDS / 4, run.restart_operator)


def is_status(call):
    return call.resource == "federatedjobs/status"


def is_write(call):
    return call.is_write and call.resource != "leases"


REQUESTS_FAIL = [
    *cases_at("server away", go_away(SHORT_SECONDS), waits=True),
    *cases_at("server away", go_away(AWAY_SECONDS), count=1, waits=True),
    *cases_at("writes refused with 409", burst(409, only=is_write), count=2),
    *cases_at("writes refused with 409", burst(409, only=is_status), count=1),
    *cases_at("answers 429", burst(429, retry_after=1), waits=True),
    *cases_at("answers 500", burst(500), waits=True),
    *cases_at("stale answers", go_stale, waits=True),
    *cases_at("stale answers", go_stale_and_restart, count=2, of="call", waits=True),
]


@pytest.mark.matrix
@pytest.mark.parametrize("case", [pytest.param(case, id=case.key) for case in WATCHES])
def test_dropped_or_duplicate_watch_events_cause_no_lost_or_repeated_work(judge, case):
    judge(case)


@pytest.mark.matrix
@pytest.mark.parametrize("case", [pytest.param(case, id=case.key) for case in REQUESTS_FAIL])
def test_a_temporary_api_server_failure_causes_no_lost_or_repeated_work(judge, case):
    judge(case)
