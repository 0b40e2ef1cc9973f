"""Whole programs in a simulation, from their routes down to their files. Each can crash at any of its steps.

A step is the arrival of a request, the departure of a request or a response, or the start of a call in a thread.
Only sockets, credentials and threads are replaced.
"""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager
from contextvars import Context, ContextVar
from functools import cache, partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from fedjob_aggregator._http.clients import clients_routes
from fedjob_aggregator._http.v1 import v1_routes
from fedjob_client._lifecycle import loaded
from fedjob_client._program import hosted
from fedjob_client._program.routes import job_router
from fedjob_client._program.service import Service, load_job
from fedjob_client._tasks import runner, trainer_thread, turns
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._training import training
from fedjob_client.settings import Settings
from fedjob_protocol._http.application import Application
from fedjob_protocol.config import ClientConfig
from tests.support.world.aggregator import SimulatedAggregator, VirtualThread
from tests.support.world.http import Request, Response, Session, respond
from tests.support.world.network import Network, Reply
from tests.support.world.secrecy import Secrecy
from tests.support.world.simulation import Simulation

TURN_SECONDS = 2.0
"""Longest call of a trainer; so a host sends some partial sums before its last client has trained."""

running: ContextVar[Any] = ContextVar("running", default=None)
"""The program that the current task belongs to."""


class _RunningService:
    """Lets all programs of a kind share their routes, which take long to build."""

    def __getattr__(self, name: str) -> Any:
        return getattr(running.get().service, name)


@cache
def _application(*, is_client: bool) -> Application:
    service = _RunningService()
    routers = [job_router] if is_client else [v1_routes(service), clients_routes(service)]
    app = Application("simulated", routers, lambda *_: None, is_documented=False)
    app.state.service = service
    return app


_shared_metrics = cache(MetricsRecorder)


class WholeAggregator(SimulatedAggregator):
    """An aggregator behind its routes. ``at_step`` may kill it."""

    def serve(self, request: Request, reply: Reply) -> None:
        """Answer a request."""
        self._serve(self._respond(request), reply)

    async def _respond(self, request: Request) -> Response | None:
        running.set(self)
        self.at_step()
        response = await respond(_application(is_client=False), request) if self.alive else None
        self.at_step()
        return response


class WholeClient:
    """One run of a client or a host, with its real trainers.

    Args:
        simulation: The virtual clock.
        network: Connects it to the aggregator.
        config: Its job.
        folder: Its state directory, which outlasts it.
        secrecy: Checks all that it sends.
    """

    def __init__(
        self, simulation: Simulation, network: Network, config: ClientConfig, folder: Path, secrecy: Secrecy
    ) -> None:
        self.alive = True
        self.at_step: Callable[[], None] = lambda: None
        """May kill it."""
        self.tasks: dict[asyncio.Task[Any], None] = {}
        self._simulation, self._folder, self._secrecy = simulation, folder, secrecy
        self._threads: list[VirtualThread] = []
        settings = Settings(state_dir=folder, config=config)
        job = hosted.LoadedHost(config, settings) if config.hosts else load_job(config, settings)
        with patch.object(trainer_thread, "ThreadPoolExecutor", lambda *_, **__: self.new_thread()):
            self.service = Service(settings, job, Session(network, self._sending), _shared_metrics())
        self._threads[0].longest_seconds = TURN_SECONDS

    def hold_trainer(self, wait: Callable[[], Awaitable[None]]) -> None:
        """Let each new computation of an answer wait first, as for a training pod."""
        run = self.service.worker.run

        async def held(function: Callable[[], Any]) -> Any:
            module = getattr(function, "func", function).__module__
            if not module.startswith("fedjob_client._secure"):  # masks need no pod
                await wait()
            return await run(function)

        self.service.worker.run = held

    def new_thread(self) -> VirtualThread:
        """Return a thread that ends with this program."""
        self._threads.append(VirtualThread(self._simulation, lambda: self.at_step()))  # noqa: PLW0108 - set later
        return self._threads[-1]

    def serve(self, request: Request, reply: Reply) -> None:
        """Answer a request."""
        context = Context()
        context.run(running.set, self)
        task = context.run(asyncio.create_task, self._respond(request))
        task.add_done_callback(lambda _: reply(None if task.cancelled() else task.result()))

    async def _respond(self, request: Request) -> Response:
        self._step()
        response = await respond(_application(is_client=True), request)
        self._secrecy.answered(request, response, self._folder)
        self._step()
        return response

    def _sending(self, request: Request) -> None:
        self._step()
        self._secrecy.sent(request)

    def _step(self) -> None:
        self.at_step()
        if not self.alive:
            raise asyncio.CancelledError

    def kill(self) -> None:
        """SIGKILL."""
        self.alive = False
        for task in self.tasks:
            task.cancel()
        for thread in self._threads:
            thread.shutdown()


def owned_task(loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, Any], **options: Any) -> asyncio.Task[Any]:
    """Create a task that ends with the client that starts it."""
    task = asyncio.Task(work, loop=loop, **options)
    if isinstance(owner := running.get(), WholeClient):
        owner.tasks[task] = None
        task.add_done_callback(owner.tasks.pop)
    return task


async def _to_thread(function: Callable[..., Any], *arguments: Any, **keywords: Any) -> Any:
    call = partial(function, *arguments, **keywords)
    if not isinstance(running.get(), WholeClient):
        return call()
    return await asyncio.wrap_future(running.get().new_thread().submit(call))


@contextmanager
def client_edges() -> Iterator[None]:
    """Give all clients virtual time and threads, and undo what they set for their process."""
    clock = SimpleNamespace(monotonic=lambda: asyncio.get_running_loop().time())
    with ExitStack() as stack:
        for module in (hosted, runner, turns):
            stack.enter_context(patch.object(module, "time", clock))
        stack.enter_context(patch.object(asyncio, "to_thread", _to_thread))
        stack.enter_context(patch.object(loaded, "gc"))  # a collection takes as long as a schedule
        stack.enter_context(patch.dict(os.environ))
        logger = logging.getLogger(training.__name__)
        stack.callback(logger.setLevel, logger.level)
        yield
