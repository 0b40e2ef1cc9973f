"""Health probe responses, which a separate thread serves."""

import asyncio
import http.client
import json

import pytest

from fedjob_operator._health import (
    LEASE_SECONDS,
    LOOP_SECONDS,
    WATCHES_SECONDS,
    HealthServer,
    Heart,
    ProbeResult,
)


class Clock:
    seconds = 100.0

    def __call__(self):
        return self.seconds


def ask(port, path):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request("GET", path)
        answer = connection.getresponse()
        return answer.status, json.loads(answer.read())
    finally:
        connection.close()


@pytest.fixture
def served():
    verdicts = {"alive": ProbeResult(ok=True, message="yes"), "ready": ProbeResult(ok=False, message="not yet")}
    server = HealthServer("127.0.0.1", 0, alive=lambda: verdicts["alive"], ready=lambda: verdicts["ready"])
    yield server.server_port, verdicts
    server.close()


def test_probes_are_answered(served):
    port, verdicts = served
    assert ask(port, "/healthz") == (200, {"ok": True, "message": "yes"})
    assert ask(port, "/readyz?verbose") == (500, {"ok": False, "message": "not yet"})
    verdicts["ready"] = ProbeResult(ok=True, message="holding")
    assert ask(port, "/readyz")[0] == 200
    assert ask(port, "/metrics") == (404, {"paths": ["/healthz", "/readyz"]})


def heart(clock, unsettled=0.0, deaf=0.0):
    return Heart(unsettled=lambda: unsettled, deaf=lambda: deaf, monotonic=clock)


def test_liveness_depends_on_a_running_event_loop():
    clock = Clock()
    beating = heart(clock)
    clock.seconds += LOOP_SECONDS
    assert beating.verdict().ok
    clock.seconds += 1
    assert beating.verdict() == ProbeResult(ok=False, message="the event loop has been blocked for 31 s")


async def test_the_heartbeat_continues_while_the_loop_runs():
    clock = Clock()
    beating = heart(clock)
    clock.seconds += 1000
    task = asyncio.get_running_loop().create_task(beating.run())
    await asyncio.sleep(0)
    assert beating.verdict().ok
    task.cancel()
    await asyncio.wait({task})


async def test_a_probe_detects_a_blocked_loop():
    clock = Clock()
    beating = heart(clock)
    server = HealthServer("127.0.0.1", 0, alive=beating.verdict, ready=beating.verdict)
    try:
        clock.seconds += LOOP_SECONDS + 1
        status, body = ask(server.server_port, "/healthz")  # blocks the loop until the answer is there
        assert (status, body["ok"]) == (500, False)
    finally:
        server.close()


@pytest.mark.parametrize(
    ("part", "limit", "problem"),
    [
        ("unsettled", LEASE_SECONDS, "no holder of the Lease for 31 s"),
        ("deaf", WATCHES_SECONDS, "the watches have failed for 61 s"),
    ],
)
def test_neither_the_lease_nor_the_watches_may_fail_for_long(part, limit, problem):
    assert heart(Clock(), **{part: limit}).verdict().ok
    verdict = heart(Clock(), **{part: limit + 1}).verdict()
    assert verdict == ProbeResult(ok=False, message=f"{problem}, though the API server answers")
