"""Count the files of the operator that an event of a running job passes through until the job's status is written.

Everything between kopf's handler and the request to the API server is real; API server and programs are fakes.
"""

import asyncio
import sys
import threading
from pathlib import Path

import kopf
import pytest

import fedjob_operator
from fedjob_operator.adapters.kube.documents import JOBS, PODS
from fedjob_operator.api.types import dump
from fedjob_operator.core import actions
from fedjob_operator.core.observed import PodRole
from fedjob_operator.driver import Dependencies, JobDriver, Supervisor, Watches
from fedjob_protocol.round import RoundState
from tests.support.builders import CLUSTER, UID, a_job, info, seen
from tests.support.ports import FakePrograms
from tests.support.virtual_time import now, run
from tests.unit.controller.kube import pod_documents
from tests.unit.controller.kube.fake_api import FakeApi

MAX_FILES = 16
CLIENTS = 3
PACKAGE = Path(fedjob_operator.__file__).parent


class Trace:
    """The operator's files in the order in which they are reached, with the functions that run in each."""

    def __init__(self):
        self.files = {}

    def start(self):
        threading.setprofile(self._see)
        sys.setprofile(self._see)

    def stop(self):
        sys.setprofile(None)
        threading.setprofile(None)

    def _see(self, frame, event, _):
        path = Path(frame.f_code.co_filename)
        if event == "call" and path.is_relative_to(PACKAGE):
            self.files.setdefault(str(path.relative_to(PACKAGE)), {})[frame.f_code.co_name] = None


class TracedApi(FakeApi):
    """Stops the trace when a status is written that shows the effect of the event."""

    def __init__(self, trace):
        super().__init__()
        self.trace, self.expected, self.written = trace, None, asyncio.Event()

    async def replace_status(self, kind, namespace, name, status, *, version):
        if self.expected is not None and self.expected.items() <= status.get("summary", {}).items():
            self.trace.stop()
            self.written.set()
        return await super().replace_status(kind, namespace, name, status, version=version)


class World:
    """A job in round 1, and the operator that drives it."""

    def __init__(self):
        self.trace = Trace()
        self.api, self.programs = TracedApi(self.trace), FakePrograms(answer)
        self.supervisor = Supervisor(drive=self.drive)
        registry = Watches(pytest.fail, self.supervisor).registry(asyncio.Event())
        self.handlers = {handler.id: handler.fn for handler in registry._watching.get_all_handlers()}

    def drive(self, key):
        shared = Dependencies(
            api=self.api,
            programs=lambda *_: self.programs,
            job_key=lambda uid: f"key of {uid}",
            platform=CLUSTER,
            clock=now,
            on_change=lambda *_: None,
            want_model=pytest.fail,
        )
        return JobDriver(key, shared)

    async def begin(self):
        document = dump(a_job().in_round(1, *range(CLIENTS)).build())
        document["metadata"] |= {"name": "mnist", "namespace": "lab"}
        self.api.put(JOBS, document)
        for role, index in [(PodRole.AGGREGATOR, 0), *((PodRole.CLIENT, index) for index in range(CLIENTS))]:
            self.api.put(PODS, pod(index, role=role))
        await self.supervisor.lead(True)
        await self.send("job", self.api.find(JOBS, "mnist"))
        await asyncio.sleep(30)

    def expect(self, **summary):
        """Trace from now on, until a status with this summary is written."""
        self.api.expected = summary
        self.trace.start()

    async def send(self, handler, document):
        """Call a handler as kopf does."""
        await self.handlers[handler](event=kopf.RawEvent(type="MODIFIED", object=document))


def pod(index, *, role=PodRole.CLIENT, **more):
    return pod_documents.ready(role, index=index, job_uid=UID, uid=f"{role}-{index}", **more)


def answer(action):
    """Respond as programs do during an open round; the round watch blocks."""
    aggregator = seen().aggregator(committed=0, term=2)
    match action:
        case actions.ReadState():
            return aggregator.state
        case actions.FetchInfo():
            return info(action.pod.index)
        case actions.OpenRound():
            return aggregator.round(1, term=2, attempt=action.spec.attempt).view
        case _:
            return None


async def client_becomes_ready(world):
    """Restart a client, and let its pod become ready again."""
    restarted = pod_documents.scheduled(
        index=1, job_uid=UID, uid="client-1", state=pod_documents.RUNNING, restarts=1, ready=False
    )
    await world.send("pod", restarted)
    await asyncio.sleep(30)
    world.expect(clients="3/3")
    await world.send("pod", pod(1, restarts=1))


async def round_is_committed(world):
    """Make the aggregator report the round as committed."""
    [watch] = [call for call in world.programs.calls if isinstance(call, actions.WatchRound)]
    committed = seen().aggregator(committed=0).round(1, RoundState.EVALUATED, term=2, reported=range(CLIENTS))
    world.expect(rounds="1/2")
    world.programs.answer(watch.key, committed.view)


@pytest.mark.parametrize("happen", [client_becomes_ready, round_is_committed])
def test_an_event_passes_through_few_files_until_the_status_is_written(happen):
    async def scenario():
        world = World()
        await world.begin()
        try:
            await happen(world)
            async with asyncio.timeout(10):
                await world.api.written.wait()
        finally:
            world.trace.stop()
            await world.supervisor.lead(False)
        return world.trace.files

    files = run(scenario())
    for index, (file, functions) in enumerate(files.items(), 1):
        print(f"{index:2} {file}: {', '.join(functions)}")
    assert len(files) <= MAX_FILES
