"""A cluster in memory, around the operator's real process: API server, nodes, and the programs of jobs.

The operator runs as assembled by `fedjob_operator._service.serve`, with its HTTP adapters and aiohttp, on a
`tests.support.memory_network.MemoryLoop`. Three parts that need threads are replaced: watch events are delivered
without kopf, and health and metrics are read without HTTP. Aggregators are real; clients use their task machine.
"""

import asyncio
import contextlib
import json
from collections.abc import Callable, Coroutine, Iterator
from datetime import datetime
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, MagicMock, patch

from fedjob_operator import _service as service
from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import JOBS, PODS, Kind, label, meta, name_of, uid_of
from fedjob_operator._api.packed_status import unpack
from fedjob_operator._api.types import Document, entries
from fedjob_operator._api.v1alpha1 import INDEX_LABEL, JOB_UID_LABEL, ROLE_LABEL, FederatedJob
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._driver import Supervisor
from fedjob_operator._service import OperatorSettings
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._codes.routes import AGGREGATOR_PORT, CLIENT_PORT
from fedjob_protocol._kubernetes.errors import ApiRefusedError
from fedjob_protocol._kubernetes.login import Login
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.aggregator_api import EvaluationReport, FailureReport, ReplacedClients, RoundSpec
from tests.support.builders import JobBuilder
from tests.support.memory_network import Answer, MemoryLoop, NetworkFaults, Request, Server
from tests.support.virtual_time import now
from tests.support.world.aggregator import SimulatedAggregator, Volume, simulated_edges
from tests.support.world.clients import Behaviour, SimulatedClient, SimulatedEvaluator
from tests.support.world.invariants import Invariants, first_violation_raised
from tests.support.world.network import Network
from tests.support.world.simulation import Simulation, no_faults
from tests.unit.operator.adapters.kube.fake_api import FakeApi

API_SERVER = ("10.96.0.1", 443)
NAMESPACE = "lab"
START_SECONDS = 3.0
"""Longest time that a pod takes to become ready, and to end."""
EVENT_SECONDS = 0.05
AFTERMATH_SECONDS = 0.5
"""Extra time for them to finish: aiohttp does not wait for the cancelled task that writes a body."""
OWN_TASKS = frozenset({"operator", "heart", "events", "lease", "key", "crds"})
AGGREGATOR_TASKS = ("RoundService.", "Service.", "SimulatedAggregator.")
"""Prefixes of the names of coroutines that belong to aggregators."""
"""Tasks that may run while the Lease is not held."""


class ApiServer(FakeApi):
    """Serves objects over HTTP and notifies watchers of each change."""

    _copy = staticmethod(lambda document: document)  # objects are replaced, never changed

    def __init__(self, changed: Callable[[Kind, Document, bool], None]) -> None:
        super().__init__()
        self._changed = changed

    def serve(self, request: Request, answer: Answer) -> None:
        """Answer a request."""
        try:
            answer(200, _at_once(self._perform(request)))
        except ApiRefusedError as error:
            body = {"kind": "Status", "reason": error.reason, "message": str(error), "code": error.status}
            answer(error.status, body)

    async def _perform(self, request: Request) -> Any:
        prefix, _, rest = request.path.removeprefix("/").partition("/namespaces/")
        if not rest:  # a list of the whole cluster
            prefix, _, plural = prefix.rpartition("/")
            return {"items": await self.list(Kind(prefix, plural), None, labels=request.query.get("labelSelector", ""))}
        namespace, plural, name, *_ = [*rest.split("/"), "", ""]
        kind, query = Kind(prefix, plural), request.query
        body = json.loads(request.body or b"{}")
        match request.method:
            case "GET" if name:
                return self._held(kind, namespace, name)
            case "GET":
                labels, fields = query.get("labelSelector", ""), query.get("fieldSelector", "")
                return {"items": await self.list(kind, namespace, labels=labels, fields=fields)}
            case "POST":
                return await self.create(kind, namespace, body, dry_run="dryRun" in query)
            case "PUT":
                return await self.replace(kind, namespace, body)
            case "PATCH" if isinstance(body, dict):
                return await self.patch(kind, namespace, name, body)
            case "PATCH":
                version, status = (operation["value"] for operation in body)
                return await self.replace_status(kind, namespace, name, status, version=version)
            case _:
                return await self.delete(kind, namespace, name, uid=body["preconditions"]["uid"])

    def _called(self, verb: str, kind: Kind, what: str) -> None:
        """Remember nothing: simulations are long."""

    def _store(self, kind: Kind, document: Document, uid: str | None = None) -> Document:
        stored: Document = super()._store(kind, document, uid)
        if kind.plural == "events" and stored["involvedObject"].get("kind") == "FederatedJob":
            self.objects.pop(("events", meta(stored)["namespace"], name_of(stored)))
        self._changed(kind, stored, False)
        return stored

    async def delete(
        self, kind: Kind, namespace: str, name: str, *, uid: str, grace_seconds: int | None = None
    ) -> Document:
        """Delete an object and its dependents. A pod terminates first."""
        held: Document = self._held(kind, namespace, name)
        if uid_of(held) != uid:
            raise ApiRefusedError("the UID in the precondition does not match", status=409, reason="Conflict")
        if kind.plural != "pods":
            self.drop(kind, held)
        elif not meta(held).get("deletionTimestamp"):
            grace = {"deletionTimestamp": now().isoformat(), "deletionGracePeriodSeconds": 5}
            held = self._store(kind, {**held, "metadata": {**meta(held), **grace}}, uid)
        return held

    def drop(self, kind: Kind, document: Document) -> None:
        """Remove an object and schedule the deletion of its dependents."""
        if self.objects.pop((kind.plural, meta(document)["namespace"], name_of(document)), None) is None:
            return
        self._changed(kind, document, True)
        for (plural, namespace, name), owned in list(self.objects.items()):
            if any(owner.get("uid") == uid_of(document) for owner in entries(meta(owned).get("ownerReferences"))):
                _at_once(self.delete(Kind("", plural), namespace, name, uid=uid_of(owned)))


class SimulatedCluster:
    """The cluster.

    Args:
        loop: The running event loop.
        rng: Source of all random choices.
    """

    def __init__(self, loop: MemoryLoop, rng: Random) -> None:
        self.loop = loop
        self.rng = rng
        self.api = ApiServer(self._changed)
        self.api_server = Server(rng, self.api.serve)
        loop.servers[API_SERVER] = self.api_server
        self.watches: _Watches | None = None
        self.health: Any = None
        self.problems: list[str] = []
        """Invariant violations."""
        self.losses = 0
        """Number of times the operator lost its Lease."""
        loop.set_exception_handler(lambda _, context: self.problems.append(repr(context)))
        self._simulation = Simulation(rng.getrandbits(32))
        self._network = Network(self._simulation, no_faults(rng))
        self._volumes: dict[str, tuple[Volume, Invariants]] = {}
        self._pods: dict[str, tuple[tuple[str, int], Any]] = {}
        """Address and program of each pod that runs, by unique id."""
        self._boots = 0
        self._main = asyncio.current_task(loop)

    # Jobs

    def apply(self, name: str, job: JobBuilder) -> None:
        """Create a job."""
        metadata = {"name": name, "namespace": NAMESPACE, "generation": 1}
        document = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": metadata}
        self.api.put(JOBS, {**document, "spec": json.loads(json.dumps(job.spec))})

    def label_all(self) -> None:
        """Change something about all jobs, so that the operator reads them again."""
        for job in [job for (plural, *_), job in self.api.objects.items() if plural == JOBS.plural]:
            self.api._store(JOBS, {**job}, uid_of(job))

    def delete(self, name: str) -> None:
        """Delete a job."""
        self.api.drop(JOBS, self.api.find(JOBS, name))

    def statuses(self) -> dict[str, Document]:
        """Return the whole status of each job by name."""
        found = self.api.objects.items()
        return {name: unpack(job.get("status", {})) for (plural, _, name), job in found if plural == JOBS.plural}

    # Fault injection

    def change(self, faults: NetworkFaults) -> None:
        """Replace the API server's fault settings. Disconnected watchers relist."""
        was_away = self.api_server.faults.away
        self.api_server.change(faults)
        if self.watches is not None and not faults.away and not faults.frozen:
            if was_away:
                self.watches.list()
            self.watches.tell()

    def change_pods(self, faults: NetworkFaults) -> None:
        """Replace the fault settings of the running programs."""
        for address, _ in self._pods.values():
            self.loop.servers[address].change(faults)

    # Watch events and node behaviour

    def _changed(self, kind: Kind, document: Document, is_gone: bool) -> None:
        if kind.plural == PODS.plural:
            self._see(document, is_gone)
        elif is_gone:
            self._volumes.pop(uid_of(document), None)
        if kind.plural in (PODS.plural, JOBS.plural) and self.watches is not None:
            self.watches.hear(kind, document, is_gone)

    def _see(self, pod: Document, is_gone: bool) -> None:
        seconds = self.rng.random() * START_SECONDS
        if is_gone:
            self._end(uid_of(pod))
        elif meta(pod).get("deletionTimestamp"):
            self.loop.call_later(seconds, self.api.drop, PODS, pod)
        elif "status" not in pod:
            self.loop.call_later(seconds, self._begin, pod)

    def _begin(self, pod: Document) -> None:
        """Run the program of a pod."""
        held = self.api.objects.get((PODS.plural, NAMESPACE, name_of(pod)), {})
        if uid_of(held) != uid_of(pod) or meta(held).get("deletionTimestamp"):
            return
        self._boots += 1
        role, index = PodRole(label(pod, ROLE_LABEL)), int(label(pod, INDEX_LABEL))
        address = (
            f"10.{self._boots >> 16}.{self._boots >> 8 & 255}.{self._boots & 255}",
            AGGREGATOR_PORT if role is PodRole.AGGREGATOR else CLIENT_PORT,
        )
        program = self._program(role, index, label(pod, JOB_UID_LABEL))
        self._pods[uid_of(pod)] = address, program
        self._network.attach(f"{address[0]}:{address[1]}", program)
        self.loop.servers[address] = Server(self.rng, lambda request, answer: serve(program, request, answer))
        self.api._store(PODS, {**held, "status": ready_status(held, address[0], now())}, uid_of(pod))

    def _end(self, uid: str) -> None:
        if uid in self._pods:
            address, program = self._pods.pop(uid)
            program.kill()
            self._network.detach(f"{address[0]}:{address[1]}")
            self.loop.servers.pop(address).close()

    def _program(self, role: PodRole, index: int, job_uid: str) -> Any:
        behaviour = Behaviour(train_seconds=8.0)
        if role is PodRole.EVALUATOR:
            return SimulatedEvaluator(self._simulation, behaviour)
        if role is PodRole.CLIENT:
            return SimulatedClient(
                self._simulation,
                self._network,
                index=index,
                behaviour=behaviour,
                trained=lambda _: None,
                raises=lambda: False,
            )
        if job_uid not in self._volumes:
            job = next(job for job in self.api.objects.values() if uid_of(job) == job_uid)
            parsed = FederatedJob.from_document(job)
            num_clients = parsed.spec.client_groups[0].replicas or 0
            self._volumes[job_uid] = Volume("the aggregator"), Invariants(parsed, num_clients=num_clients)
        volume, invariants = self._volumes[job_uid]
        return SimulatedAggregator(
            self._simulation, no_faults(self.rng), volume, boot_id=f"boot-{self._boots}", invariants=invariants
        )

    # The operator

    async def operate(self) -> None:
        """Run the operator's process."""
        settings = OperatorSettings(
            namespace="system",
            identity="operator",
            key_secret="key",
            lease="operator",
            host="localhost",
            health_port=0,
            metrics_port=0,
        )
        with self._stand_ins():
            try:
                await service.serve(settings)
            except Exception as error:  # noqa: BLE001 - whatever it is, the process would have ended by it
                self.problems.append(f"the operator ended by {error!r}")

    @contextlib.contextmanager
    def _stand_ins(self) -> Iterator[None]:
        """Give the operator this cluster's time, API server and watches."""
        cluster = self

        class Watched(Supervisor):
            async def lead(self, leads: bool) -> list[str]:
                cluster.losses += not leads
                left = await super().lead(leads)
                if not leads:
                    cluster.loop.call_later(AFTERMATH_SECONDS, cluster.check_ended, cluster.job_tasks())
                return left

        async def log_in(*_: Any) -> Login:
            login = Login(f"http://{API_SERVER[0]}:{API_SERVER[1]}")
            login.credentials()  # not in a thread, which virtual time does not wait for
            return login

        def health(*_: Any, alive: Any, ready: Any) -> Any:
            self.health = SimpleNamespace(server_port=0, server_name="", close=lambda: None, alive=alive, ready=ready)
            return self.health

        def watches(_login: Any, supervisor: Supervisor, **_: Any) -> _Watches:
            self.watches = _Watches(self, supervisor)
            return self.watches

        with (
            patch.object(service, "Supervisor", Watched),
            patch.object(service, "log_in", log_in),
            patch.object(service, "HealthServer", health),
            patch.object(service, "Watches", watches),
            patch.object(service, "utc_now", now),
            patch.object(service, "time", SimpleNamespace(monotonic=self.loop.time)),
            patch.object(service, "serve_metrics", MagicMock()),
            patch.object(KubeClient, "read", AsyncMock(return_value={})),  # no OpenAPI
            patch("os._exit", lambda code: self.problems.append(f"the operator exited with code {code}")),
            patch("aiohttp.connector.monotonic", self.loop.time),
            simulated_edges(self._network),
            first_violation_raised(),
        ):
            yield

    def job_tasks(self) -> list[asyncio.Task[Any]]:
        """Tasks that drive jobs."""
        tasks = asyncio.all_tasks(self.loop) - {self._main}
        others = (task for task in tasks if task.get_name() not in OWN_TASKS)
        return [task for task in others if not task.get_coro().__qualname__.startswith(AGGREGATOR_TASKS)]

    def check_ended(self, tasks: list[asyncio.Task[Any]]) -> None:
        """Report tasks that continue without the Lease."""
        if left := sorted(task.get_name() for task in tasks if not task.done()):
            self.problems.append(f"these outlived the loss of the Lease: {', '.join(left)}")


class _Watches:
    """Delivers watch events to the operator in place of kopf.

    Args:
        cluster: Source of the events.
        supervisor: The operator's supervisor.
    """

    is_ready = True

    def __init__(self, cluster: SimulatedCluster, supervisor: Supervisor) -> None:
        self._cluster = cluster
        self._supervisor = supervisor
        self._waiting: list[tuple[Kind, Document, bool]] = []
        self._is_stopped = False

    def start(self) -> None:
        """Start watching."""
        self.list()

    def stop(self) -> None:
        """Stop watching."""
        self._is_stopped = True

    def failing_seconds(self) -> float:
        """Return the time spent failing. These watches never fail."""
        return 0.0

    def list(self) -> None:
        """Relist: drop undelivered events and report all existing objects."""
        self._waiting.clear()
        for (plural, *_), document in list(self._cluster.api.objects.items()):
            if plural == PODS.plural:
                self._supervisor.listed_again()
            if plural in (PODS.plural, JOBS.plural):
                self.hear(Kind("", plural), document, False)

    def hear(self, kind: Kind, document: Document, is_gone: bool) -> None:
        """Deliver a change to the operator after a short delay, in order."""
        self._waiting.append((kind, document, is_gone))
        self._cluster.loop.call_later(self._cluster.rng.random() * EVENT_SECONDS, self.tell)

    def tell(self) -> None:
        """Deliver pending events unless the API server withholds them."""
        faults = self._cluster.api_server.faults
        if self._is_stopped or faults.frozen or faults.away:
            return
        waiting, self._waiting = self._waiting, []
        for kind, document, is_gone in waiting:
            supervisor = self._supervisor
            (supervisor.on_pod if kind.plural == PODS.plural else supervisor.on_event)(document, is_gone)


def _at_once(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Run a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        return done.value
    raise AssertionError("the coroutine suspended unexpectedly")


def ready_status(pod: Document, ip: str, now: datetime) -> Document:
    """Return the status of a pod that has begun to run."""
    since = now.isoformat(timespec="seconds")
    conditions = [
        {"type": kind, "status": "True", "lastTransitionTime": since}
        for kind in ("PodScheduled", "Initialized", "ContainersReady", "Ready")
    ]
    name = pod["spec"]["containers"][0]["name"]
    container = {"name": name, "restartCount": 0, "state": {"running": {"startedAt": since}}}
    return {"phase": "Running", "podIP": ip, "conditions": conditions, "containerStatuses": [container]}


def serve(program: Any, request: Request, answer: Answer) -> None:
    """Dispatch an HTTP request to a program. A response without a status resets the connection."""

    def reply(value: Any) -> None:
        if value is None or not program.alive:
            answer(0, None)
        elif isinstance(value, Refusal):
            answer(value.code.status, value.problem().model_dump(mode="json"))
        else:
            answer(200, value.model_dump(mode="json", by_alias=True))

    body = request.body
    match [request.method, *request.path.split("/")[2:]]:
        case ["GET", "state"]:
            program.read_state(reply)
        case ["GET", "clients"]:
            reply(ReplacedClients(clients=[]))
        case ["GET", "info"]:
            program.read_info(reply)
        case ["GET", "rounds", number] if isinstance(program, SimulatedClient):
            program.read_task(int(number), reply)
        case ["GET", "rounds", number]:
            settled = request.query.get("settled")
            program.watch_round(int(number), None if settled is None else int(settled), reply)
        case ["PUT", "rounds", number]:
            program.open_round(int(number), RoundSpec.model_validate_json(body), reply)
        case ["PUT", "rounds", number, "failures", client]:
            program.report_failure(int(number), int(client), FailureReport.model_validate_json(body), reply)
        case ["PUT", "rounds", number, "evaluation"]:
            program.record_evaluation(int(number), EvaluationReport.model_validate_json(body), reply)
        case ["POST", "steps"]:
            program.post(StepTask.model_validate_json(body), reply)
        case other:
            raise AssertionError(f"no program of a simulation answers {other}")
