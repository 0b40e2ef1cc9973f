"""Multiple operators: running concurrently, failing over, and waking up after a takeover."""

import asyncio
import time

import pytest

from fedjob_operator._core.decide import RIVAL_SECONDS
from tests.faults.api.campaign import Case, moments
from tests.faults.api.run import ALL, SOME
from tests.support.cluster.jobs import hold, release
from tests.support.cluster.proxy import CALL
from tests.support.waiting import wait_until


def patches(proxy, *, since=0.0):
    """Return the statuses that were written through a proxy."""
    return [
        call for call in proxy.calls if call.resource == "federatedjobs/status" and call.code == 200 and call.at > since
    ]


def kill_for_good(run):
    """A second operator waits for the Lease of the first, which dies."""
    hold(run.folder, 2)
    run.start_operator(beside=run.operator)
    run.submit()
    run.until_training(2)
    run.operator.kill()
    run.happened.append("the operator was killed for good")
    release(run.folder, 2)


def two_that_share(run):
    run.start_operator(beside=run.operator)
    run.happened.append("there are two operators with one Lease")


def two_apart(run):
    run.start_operator()
    run.happened.append("there are two operators with a Lease each")


def late_rival(run):
    """The operator of the pods returns from its pause late, as on a busy machine."""
    hold(run.folder, 2)
    run.submit()
    run.until_training(2)
    run.operator.process.suspend()
    two_apart(run)
    wait_until(lambda: patches(run.proxies[1]), "the rival's claim")
    release(run.folder, 2)
    time.sleep(RIVAL_SECONDS + 2)  # the length of the fault
    run.operator.process.resume()
    run.at_end(lambda: [f"the rival sent {call}" for call in run.proxies[1].calls if call.verb == "delete"])


def creates_pod(call, role=""):
    return call.is_write and (call.verb, call.resource) == ("create", "pods") and role in call.name


def split_pods(run):
    """The first operator's request for the aggregator arrives after the second one has decided to create all pods."""
    run.start_operator()
    first, second = run.proxies
    asked, decided, created = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def before_first(call):
        if creates_pod(call) and not decided.is_set():
            asked.set()
            await decided.wait()
            return creates_pod(call, "aggregator")
        return True

    async def after_first(call):
        if creates_pod(call) and call.code == 201 and not created.is_set():
            run.happened.append("each of two operators created some of the pods")
            created.set()
        return True

    async def before_second(call):
        if call.resource == "federatedjobs/status":
            await asked.wait()
        elif creates_pod(call):
            decided.set()
            await created.wait()
        return True

    first.before, first.after, second.before = before_first, after_first, before_second


def pause_at(moment):
    """Pause the operator with a request in flight until another one has taken over."""

    def arm(run):
        def pause():
            run.operator.process.suspend()
            run.happened.append("the operator stood still, and woke up when another had taken over")
            second = run.start_operator(beside=run.operator)
            wait_until(lambda: patches(run.proxies[1]), f"a status of {second}")
            woken = time.monotonic()
            run.operator.process.resume()
            run.at_end(lambda: no_effect(run, woken))

        run.at(moment, pause)

    return arm


def no_effect(run, since):
    """Check that no write of the paused operator is accepted after it loses the Lease."""
    return [f"{call} of the operator that was paused was taken" for call in patches(run.proxy, since=since)]


CASES = [
    *(
        Case(fault_class="operator killed beside a second one", job=job, arm=kill_for_good, waits=True)
        for job in (ALL, SOME)
    ),
    *(Case(fault_class="two operators with one Lease", job=job, arm=two_that_share, waits=True) for job in (ALL, SOME)),
    *(
        Case(fault_class="two operators with a Lease each", job=job, arm=two_apart, waits=True, has_rivals=True)
        for job in (ALL, SOME)
    ),
    Case(fault_class="two operators split the pods", job=SOME, arm=split_pods, waits=True, has_rivals=True),
    Case(
        fault_class="two operators with a Lease each", job=ALL, name="late", arm=late_rival, waits=True, has_rivals=True
    ),
    *(
        Case(
            fault_class="paused operator wakes up",
            job=job,
            name=str(moment),
            arm=pause_at(moment),
            reach="api-proxy" if of == CALL else "direct",
            waits=True,
        )
        for job in (ALL, SOME)
        for of in ("write", "call")
        for moment in moments("paused", job, of, 3)
    ),
]


@pytest.mark.matrix
@pytest.mark.parametrize("case", [pytest.param(case, id=case.key) for case in CASES])
def test_two_operators_lose_and_repeat_nothing(judge, case):
    judge(case)
