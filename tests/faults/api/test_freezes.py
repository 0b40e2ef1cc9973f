"""The API server freezes repeatedly while the operator has 50 jobs and half a core."""

import random
import threading
import time
from contextlib import contextmanager, suppress

import psutil
import pytest

from tests.support.cluster.access import Api
from tests.support.cluster.apiserver import ApiServer, find_assets
from tests.support.cluster.hurried_operator import FACTOR, HURRIED
from tests.support.cluster.jobs import a_job
from tests.support.cluster.operators import MODULE, OperatorProcess
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

JOBS = 50
FREEZES = {MODULE: 10, HURRIED: 200}
SUBSET = {MODULE: 1, HURRIED: 8}
FREEZE_SECONDS = (1.0, 40.0)
SLICE_SECONDS = 0.01
MAX_EXITS = 1


class Frozen:
    """An API server that freezes periodically, and an operator that runs against it."""

    def __init__(self, server, folder):
        self.server = server
        self.folder = folder
        self.api = Api(server.access)
        self.exits = 0

    def apply(self, name, **spec):
        self.api.create("federatedjobs", "lab", a_job(name, **spec))

    def finish(self, name):
        """Mark a job as completed long ago."""
        ended = {"lastTransitionTime": "2026-01-01T00:00:00Z", "reason": "RoundsCompleted", "message": "2 rounds"}
        conditions = [{"type": "Complete", "status": "True", **ended}]
        status = {"phase": "Complete", "conditions": conditions, "rounds": {"committed": 2, "total": 2}}
        self.api.patch("federatedjobs", "lab", name, {"status": status}, "status")

    def phase(self, name):
        return self.api.get("federatedjobs", "lab", name).get("status", {}).get("phase")

    def freeze(self, seconds):
        process = psutil.Process(self.server.programs["kube-apiserver"].process.pid)
        process.suspend()
        try:
            time.sleep(seconds)
        finally:
            process.resume()

    def freeze_briefly(self, operator, seconds):
        """Freeze long enough for the shortened timeouts, and check that Lease renewal resumes."""
        self.freeze(seconds / FACTOR)
        before = self.renewed()
        self.until(operator, lambda: self.renewed() != before, "a new renewal of the Lease")

    def freeze_really(self, operator, seconds, name):
        """Freeze, then check that a new job gets its first status."""
        self.freeze(seconds)
        self.apply(name)
        self.until(operator, lambda: self.phase(name), f"a status of {name}")

    def renewed(self):
        lease = self.api.find("leases", "default", "fedjob-operator") or {"spec": {}}
        return lease["spec"].get("renewTime")

    def until(self, operator, look, what):
        """Wait for a condition, restarting the operator if it exits, as a kubelet would."""

        def kept():
            if not operator.is_running:
                self.exits += 1
                operator.start(wait=False)
            return look()

        wait_until(kept, what)


@contextmanager
def half_a_core(operator):
    """Throttle a process by pausing it half of the time, which needs no privileges."""
    is_over = threading.Event()

    def alternate():
        while not is_over.wait(SLICE_SECONDS):
            with suppress(psutil.NoSuchProcess):
                process = operator.process
                process.suspend()
                is_over.wait(SLICE_SECONDS)
                process.resume()

    thread = threading.Thread(target=alternate)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


@pytest.fixture
def frozen(tmp_path):
    with ApiServer.start(tmp_path / "server", find_assets()) as server:
        server.apply(ROOT / "crds")
        server.start_controllers()
        server.create_namespace("lab")
        yield Frozen(server, tmp_path)


@pytest.mark.timeout(1200)
def test_the_operator_recovers_after_every_freeze(frozen, request):
    rng = random.Random(5)
    jobs = [f"job-{number}" for number in range(JOBS)]
    for number, name in enumerate(jobs):
        frozen.apply(name)  # there is no node: it waits for its pods
        if number % 2:
            frozen.finish(name)
    for program, count in (FREEZES if request.config.getoption("--whole") else SUBSET).items():
        operator = OperatorProcess(
            frozen.server.access,
            "default",
            frozen.folder / program[-1],
            namespaces=["lab"],
            variables={"PYTHONPATH": str(ROOT)},
            arguments=program,
        )
        operator.start()
        try:
            with half_a_core(operator):
                frozen.until(operator, lambda: all(map(frozen.phase, jobs)), "all statuses")
                for number in range(count):
                    seconds = rng.uniform(*FREEZE_SECONDS)
                    if program is HURRIED:
                        frozen.freeze_briefly(operator, seconds)
                    else:
                        frozen.freeze_really(operator, seconds, f"new-{number}")
        except AssertionError as error:
            raise AssertionError(f"{error}, after {number} freezes\n{operator.report()}") from None
        finally:
            operator.stop()
    assert frozen.exits <= MAX_EXITS
