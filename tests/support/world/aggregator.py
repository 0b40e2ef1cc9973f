"""The real aggregator in a simulation: its service, sums, checkpoints and follower.

Only the edges are replaced: the HTTP layer, the writer's thread, fsync, and the connection to the leader.

A copy of the service would drift, and would check only itself.
"""

import asyncio
import shutil
import tempfile
import weakref
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Executor, Future
from contextlib import ExitStack, contextmanager
from functools import cache, partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import numpy as np

from fedjob_aggregator import _app as app
from fedjob_aggregator import _writer as writer
from fedjob_aggregator._metrics import MetricsRecorder
from fedjob_aggregator._replication import follower
from fedjob_aggregator._replication.replica import Replica
from fedjob_aggregator._rounds.admission import TaskReference
from fedjob_aggregator._rounds.events import Committed, Event
from fedjob_aggregator._service import rounds
from fedjob_aggregator._service.leadership import Service
from fedjob_aggregator._storage import checkpoints
from fedjob_aggregator._storage.disk import Disk
from fedjob_aggregator._uploads import reception as uploads
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.tensors import decode, encode, sha256_of, xxh3_of
from fedjob_protocol.aggregator_api import (
    CheckpointInfo,
    EvaluationReport,
    FailureReport,
    Holdings,
    Leadership,
    Progress,
    RoundLog,
    RoundRecord,
    RoundSpec,
    RoundView,
    checkpoint_name,
)
from tests.support.world.invariants import Fence, Invariants
from tests.support.world.network import Network, Reply
from tests.support.world.simulation import Faults, Simulation

WATCH_SECONDS = 5.0
STEP_SECONDS = 0.03
"""Longest step of the writer."""
UPLOAD_SECONDS = 0.1
MAX_CLIENTS = 32
"""Size of the model. Client i adds 1 to value i, so a model shows whose updates it contains."""
MEMORY_FOLDER = "/dev/shm" if Path("/dev/shm").is_dir() else None

_shared_metrics = cache(MetricsRecorder)


class Volume:
    """An aggregator's folder, with the fence that spans its restarts. Removed with this object."""

    def __init__(self, name: str) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="fedjob-world-", dir=MEMORY_FOLDER))
        weakref.finalize(self, shutil.rmtree, self.folder, ignore_errors=True)
        self.fence = Fence(name)
        self.store: checkpoints.CheckpointStore | None = None
        """The store of the last aggregator that opened the folder."""

    def records(self) -> list[RoundRecord]:
        """Return the records of all stored rounds."""
        if self.store is None or self.store.record is None:
            return []
        return [*map(self.store.log.record, range(self.store.last_round)), self.store.record]


class FaultyDisk(Disk):
    """A disk on which any write may fail."""

    def __init__(self) -> None:
        self.is_full: Callable[[], bool] = lambda: False

    def sync(self, descriptor: int) -> None:
        if self.is_full():
            raise OSError("No space left on device")


class Blocked(BaseException):
    """A step of a `VirtualThread` has to wait. It is called again once the future is done."""

    def __init__(self, future: asyncio.Future[Any]) -> None:
        self.future = future


class VirtualThread(Executor):
    """Runs steps on the event loop, in order, each after a random delay and a call of ``at_step``."""

    def __init__(self, simulation: Simulation, at_step: Callable[[], None] = lambda: None) -> None:
        self.longest_seconds = STEP_SECONDS
        self._simulation, self._at_step = simulation, at_step
        self._steps: list[tuple[Future[Any], Callable[[], Any]]] = []
        self._is_stopped = False

    def submit(self, action: Callable[..., Any], *arguments: Any) -> Future[Any]:
        future: Future[Any] = Future()
        self._steps.append((future, partial(action, *arguments)))
        if self._is_stopped:
            self.shutdown()
        elif len(self._steps) == 1:
            self._simulation.soon(self._run, most=self.longest_seconds)
        return future

    def _run(self) -> None:
        self._at_step()
        if self._is_stopped:
            return
        future, action = self._steps[0]
        if not future.cancelled():
            try:
                future.set_result(action())
            except Blocked as blocked:
                blocked.future.add_done_callback(lambda _: self._run())
                return
            except Exception as error:  # noqa: BLE001 - raised where the future is awaited
                future.set_exception(error)
        del self._steps[0]
        if self._steps:
            self._simulation.soon(self._run, most=self.longest_seconds)

    def shutdown(self, **_: bool) -> None:
        self._is_stopped = True
        for future, _action in self._steps:
            future.cancel()


class SimulatedPeer:
    """A follower's connection to its leader. Reports pass through the network; files are read directly."""

    def __init__(self, network: Network, url: str, _token: str | None, _authority: str | None) -> None:
        self._network, self._url = network, url
        self._answer: asyncio.Future[Holdings | str] | None = None

    def report(self, name: str, progress: Progress, wait_seconds: float) -> Holdings:
        if self._answer is None:
            self._answer = asyncio.get_running_loop().create_future()
            self._network.call(
                self._url,
                lambda leader, reply: leader.report_standby(name, progress, wait_seconds, reply),
                answered=self._resolve,
                failed=lambda _, message: self._resolve(message),
            )
            raise Blocked(self._answer)
        answer, self._answer = self._answer.result(), None
        if isinstance(answer, str):
            raise follower.PeerError(answer)
        return answer

    @contextmanager
    def repeating(self, _name: str, _progress: Progress) -> Iterator[None]:
        yield  # a copy takes no time here

    def _resolve(self, answer: Holdings | str) -> None:
        if self._answer is not None and not self._answer.done():
            self._answer.set_result(answer)

    def records(self, since: int) -> RoundLog:
        lines, more = self._leader().records(since, follower.PAGE_ROUNDS)
        return RoundLog(rounds=[RoundRecord.model_validate_json(line) for line in lines], more=more)

    def file(self, name: str, info: CheckpointInfo) -> Iterator[bytes]:
        content = (self._leader().store.folder / name).read_bytes()
        if sha256_of(content) != info.digest:
            raise follower.PeerError(f"{name} has another digest")
        yield content

    def close(self) -> None:
        self._resolve("closed")

    def _leader(self) -> Service:
        leader = self._network.program_at(self._url)
        if leader is None:
            raise follower.PeerError("connection refused")
        return leader.service


@contextmanager
def simulated_edges(network: Network) -> Iterator[None]:
    """Give all aggregators the time of the event loop, and a network."""
    clock = SimpleNamespace(monotonic=lambda: asyncio.get_running_loop().time())
    with ExitStack() as stack:
        for module in (rounds, uploads, writer):
            stack.enter_context(patch.object(module, "time", clock))
        stack.enter_context(patch.object(writer, "SMALL_MODEL_BYTES", 0))  # folding takes time
        stack.enter_context(patch.object(checkpoints, "LOCK_SECONDS", 0))  # two writers on one volume are an error
        stack.enter_context(patch.object(follower, "Peer", partial(SimulatedPeer, network)))
        yield


class ObservedService(Service):
    """Reports each event that the machine accepts, and whether it had an effect."""

    observe: Callable[[Event, bool], None]

    def _apply(self, event: Event) -> list[asyncio.Future[Any]]:
        before = self.state
        futures = super()._apply(event)
        self.observe(event, bool(futures) or self.state != before)
        return futures


class SimulatedAggregator:
    """One run of the program.

    Args:
        simulation: The virtual clock.
        faults: Faults to inject.
        volume: State persisted by earlier runs.
        boot_id: Identity of this run.
        invariants: Check every committed round.
        replica: Its name, if the job has several aggregators.
        algorithm: The name of the job's algorithm.
    """

    def __init__(
        self,
        simulation: Simulation,
        faults: Faults,
        volume: Volume,
        *,
        boot_id: str,
        invariants: Invariants | None = None,
        replica: str | None = None,
        algorithm: str | None = None,
    ) -> None:
        self.alive = True
        self.at_step: Callable[[], None] = lambda: None
        """May kill it."""
        self._simulation = simulation
        self._volume = volume
        self._invariants = invariants
        self._requests: dict[asyncio.Task[None], Reply] = {}
        disk, clock = FaultyDisk(), lambda: simulation.seconds
        with (
            patch.multiple(app, Service=ObservedService, Replica=partial(Replica, clock=clock)),
            patch.object(writer, "ThreadPoolExecutor", lambda **_: VirtualThread(simulation, self._step)),
            patch.object(checkpoints, "Disk", lambda: disk),
        ):
            settings = app.Settings(folder=volume.folder, replica=replica, algorithm=algorithm)
            self.service = app.create_service(
                settings, boot_id=boot_id, wall_clock=lambda: simulation.now, metrics=_shared_metrics()
            )
        self.service.observe = self._observe
        volume.store = store = self.service.store
        disk.is_full = partial(faults.strikes, "storage full")
        if replica is None and invariants is not None and store.last_round == len(invariants.records):
            self._committed(store.record)  # the previous run ended before it noticed

    def _step(self) -> None:
        self.at_step()

    def _observe(self, event: Event, has_effect: bool) -> None:
        self._volume.fence.applied(event, has_effect=has_effect)
        if isinstance(event, Committed) and self.alive:
            self._committed(event.record)

    def _committed(self, record: RoundRecord) -> None:
        if self._invariants is not None:
            arrays, _ = decode((self._volume.folder / checkpoint_name(record.round)).read_bytes())
            self._invariants.committed(record, arrays)

    # Endpoints

    def read_state(self, reply: Reply) -> None:
        """``GET /v1/state``."""
        reply(self.service.overview())

    def open_round(self, number: int, spec: RoundSpec, reply: Reply) -> None:
        """``PUT /v1/rounds/{r}``."""
        self._serve(self.service.open_round(number, spec), reply)

    def watch_round(self, number: int, settled: int | None, reply: Reply) -> None:
        """``GET /v1/rounds/{r}?wait=…``."""
        self._serve(self.service.wait(number, WATCH_SECONDS, settled), reply)

    def record_evaluation(self, number: int, evaluation: EvaluationReport, reply: Reply) -> None:
        """``PUT /v1/rounds/{r}/evaluation``."""
        self._serve(self.service.evaluate(number, evaluation), reply)

    def appoint(self, leadership: Leadership, reply: Reply) -> None:
        """``PUT /v1/leadership``."""
        self._serve(self.service.appoint(leadership), reply)

    def report_standby(self, name: str, progress: Progress, wait_seconds: float, reply: Reply) -> None:
        """``PUT /v1/replication/standbys/{name}?wait=…``."""
        self._serve(self.service.report_standby(name, progress, wait_seconds), reply)

    def report_failure(self, number: int, client: int, report: FailureReport, reply: Reply) -> None:
        """``PUT /v1/rounds/{r}/failures/{client}``."""

        async def perform() -> RoundView:
            self.service.report_failure(number, client, report)
            return self.service.view(number)

        self._serve(perform(), reply)

    def serve_model(self, number: int, reply: Reply) -> None:
        """``GET /v1/models/{r}``; the reply is the model's digest."""
        info = self.service.find(str(number))
        reply(Refusal(ErrorCode.NOT_FOUND, f"there is no model {number}") if info is None else info.digest)

    def upload(self, number: int, client: int, task: TaskReference, value: float, reply: Reply) -> None:
        """``PUT /v1/rounds/{r}/updates/{client}``, with an update that changes the client's own value."""
        counts = np.zeros(MAX_CLIENTS, dtype=np.float32)
        counts[client] = value if number else 0 * value
        body = encode({"counts": counts})
        fields = {"job-uid": task.job_uid, "term": task.term, "attempt": task.attempt, "boot-id": task.boot_id}
        fields |= {"digest": xxh3_of(body), "examples": 100}
        headers = {f"fedjob-{name}": str(text) for name, text in fields.items()} | {"content-length": str(len(body))}

        async def read() -> bytes:
            self._volume.fence.taken("an upload", task.term, has_effect=True)
            return await asyncio.sleep(self._simulation.rng.random() * UPLOAD_SECONDS, body)

        request = uploads.RequestBody(read=read, move=None)
        self._serve(self.service.upload(number, client, uploads.UploadHeaders.model_validate(headers), request), reply)

    def _serve(self, request: Coroutine[Any, Any, Any], reply: Reply) -> None:
        task = asyncio.create_task(request)
        self._requests[task] = reply
        task.add_done_callback(self._answer)

    def _answer(self, task: asyncio.Task[Any]) -> None:
        """Reply to a request. Unexpected errors go to the event loop's exception handler."""
        reply = self._requests.pop(task)
        try:
            reply(None if task.cancelled() else task.result())
        except Refusal as refusal:
            reply(refusal)

    def kill(self) -> None:
        """Simulate SIGKILL: memory is lost, and pending requests get no response."""
        self.alive = False
        self.service.stop()
        self.service.store.close()
        for task in self._requests:
            task.cancel()
