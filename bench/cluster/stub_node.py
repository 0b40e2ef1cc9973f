"""A node that serves all its pods from one process, so that one machine can host a thousand jobs.

Aggregators and clients are those of the simulation in the tests; nothing is trained.
"""

import asyncio
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from aiohttp import web
from typing_extensions import override

from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.routes import AGGREGATOR_PORT, CLIENT_PORT
from tests.support.cluster.access import Access, path
from tests.support.cluster.kubelet import Kubelet
from tests.support.memory_network import Request
from tests.support.world.aggregator import SimulatedAggregator, Volume
from tests.support.world.clients import Behaviour, SimulatedClient
from tests.support.world.cluster import ready_status, serve
from tests.support.world.network import Network
from tests.support.world.simulation import Simulation, no_faults

Document = dict[str, Any]
SEED = 7


class StubNode(Kubelet):
    """The node.

    Args:
        access: Credentials with full permissions.
        folder: Not used.
    """

    def __init__(self, access: Access, folder: Path, **_: Any) -> None:
        super().__init__(access, folder)
        self._time = _Now(SEED)
        self._network = Network(self._time, no_faults(self._time.rng))
        self._volumes: dict[str, Volume] = {}
        self._pods: dict[str, tuple[str, Any]] = {}
        """Address and program of each pod, by unique id."""
        self._programs: dict[tuple[str, int], Any] = {}
        self._runner: web.ServerRunner | None = None

    @override
    async def start(self) -> None:
        await super().start()
        self._runner = web.ServerRunner(web.Server(self._answer))
        await self._runner.setup()
        for port in (AGGREGATOR_PORT, CLIENT_PORT):
            # All of 127/8 routes here; the destination address identifies the pod.
            await web.TCPSite(self._runner, "0.0.0.0", port, backlog=1024).start()

    @override
    async def stop(self) -> None:
        if self._runner is not None:
            await self._runner.cleanup()
        await super().stop()

    @override
    def _see(self, pod: Document) -> None:
        uid = pod["metadata"]["uid"]
        if pod["metadata"].get("deletionTimestamp"):
            self._forget(uid)
            self._do(self.call("DELETE", f"{_path(pod)}?gracePeriodSeconds=0", fine=404))
        elif uid not in self._pods:
            ip = self.addresses.next()
            labels = pod["metadata"]["labels"]
            role, index = PodRole(labels["fedjob.dev/role"]), int(labels["fedjob.dev/index"])
            port = AGGREGATOR_PORT if role is PodRole.AGGREGATOR else CLIENT_PORT
            program = self._program(role, index, labels["fedjob.dev/job-uid"], uid)
            self._pods[uid] = (ip, program)
            self._programs[ip, port] = program
            self._network.attach(f"{ip}:{port}", program)
            self._do(
                self.call("PATCH", _path(pod) + "/status", {"status": ready_status(pod, ip, self._time.now)}, fine=404)
            )

    @override
    def _forget(self, uid: str) -> None:
        ip, program = self._pods.pop(uid, ("", None))
        if program is not None:
            program.kill()
            for port in (AGGREGATOR_PORT, CLIENT_PORT):
                self._programs.pop((ip, port), None)
                self._network.detach(f"{ip}:{port}")

    def _program(self, role: PodRole, index: int, job_uid: str, pod_uid: str) -> Any:
        if role is PodRole.CLIENT:
            behaviour = Behaviour(train_seconds=0.0)
            return SimulatedClient(
                self._time,
                self._network,
                index=index,
                behaviour=behaviour,
                trained=lambda _: None,
                raises=lambda: False,
            )
        if job_uid not in self._volumes:
            self._volumes[job_uid] = Volume(job_uid)
        return SimulatedAggregator(self._time, no_faults(self._time.rng), self._volumes[job_uid], boot_id=pod_uid)

    def _do(self, work: Any) -> None:
        asyncio.get_running_loop().create_task(work).add_done_callback(self._ended)

    async def _answer(self, request: web.BaseRequest) -> web.Response:
        assert request.transport is not None
        program = self._programs.get(request.transport.get_extra_info("sockname")[:2])
        if program is None:
            return web.Response(status=503)
        answered: asyncio.Future[tuple[int, Any]] = asyncio.get_running_loop().create_future()
        asked = Request(method=request.method, path=request.path, query=dict(request.query), body=await request.read())
        serve(program, asked, lambda *found: answered.set_result(found))
        status, document = await answered
        return web.json_response(document, status=status or 503)


class _Now(Simulation):
    """The real time."""

    @property
    @override
    def now(self) -> datetime:
        return datetime.now(UTC)


def _path(pod: Document) -> str:
    return path("pods", pod["metadata"]["namespace"], pod["metadata"]["name"])
