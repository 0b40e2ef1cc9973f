"""A simulated world in which clients send pulses, and one of them freezes or holds its interpreter."""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from fedjob_aggregator._members.pulses import Pulses
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import SilentClient
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes import routes
from fedjob_protocol._messages.pulse import PULSE_SECONDS
from tests.support.world.http import Request, Response
from tests.support.world.invariants import require
from tests.support.world.network import Network, Reply
from tests.support.world.programs import WholeClient
from tests.support.world.simulation import Simulation
from tests.support.world.whole import WholeWorld
from tests.support.world.world import Setting


@dataclass(frozen=True, slots=True, kw_only=True)
class Freeze:
    """The pod of a client stands still, just after its ``nth`` message whose path ends with ``after``.

    Messages count from its first pulse on.
    """

    client: int
    nth: int = 1
    after: str = ""
    seconds: float = 600.0
    is_busy: bool = False
    """True if only its interpreter is held, so that its pulse goes on."""


class Freezable:
    """The edges of a client, which pass nothing while it stands still, and its pulse."""

    def __init__(self, program: WholeClient, simulation: Simulation, network: Network, sent: Callable[[str], None]):
        self._program, self._simulation, self._network, self._sent = program, simulation, network, sent
        self._serve, self._session = program.serve, program.service.transfer._session
        program.serve, program.service.transfer._session, program.service.pulse = self.serve, self, self
        self._thawed = asyncio.Event()
        self._thawed.set()
        self._held: list[Callable[[], None]] = []
        self._is_stopped = False
        self._pulse: Request | None = None

    def freeze(self, freeze: Freeze) -> None:
        """Stand still for a while."""
        self._thawed.clear()
        self._is_stopped = not freeze.is_busy
        self._simulation.later(freeze.seconds, self._thaw)

    def _thaw(self) -> None:
        self._thawed.set()
        self._is_stopped = False
        held, self._held = self._held, []
        for effect in held:
            self._when_thawed(effect)

    def _when_thawed(self, effect: Callable[[], None]) -> None:
        if not self._thawed.is_set():
            self._held.append(effect)
        elif self._program.alive:
            effect()

    def _note(self, path: str) -> None:
        if self._pulse is not None:  # a client that freezes before its first pulse cannot be told from a busy one
            self._sent(path)

    def serve(self, request: Request, reply: Reply) -> None:
        """Answer a request."""

        def answer(response: Response) -> None:
            reply(response)
            self._note(request.path)

        def respond(response: Response) -> None:
            if self._program.alive:
                self._when_thawed(lambda: answer(response))
            else:
                reply(response)

        self._when_thawed(lambda: self._serve(request, respond))

    @asynccontextmanager
    async def request(self, method: str, url: str, **options: Any) -> AsyncIterator[Response]:
        """Send a request."""
        await self._thawed.wait()
        async with self._session.request(method, url, **options) as response:
            self._note(url)
            await self._thawed.wait()
            yield response

    def direct(self, urls: Sequence[str], run: str, _credentials: Mapping[str, str | None]) -> None:
        """Stand in for `Pulse.direct`."""
        if self._pulse is None:
            self._simulation.later(PULSE_SECONDS, self._beat)
        self._pulse = Request(method="PUT", url=urls[0], headers={routes.BOOT_HEADER: run}, body=b"")
        self._send(self._pulse)

    def _beat(self) -> None:
        if self._program.alive:
            self._simulation.later(PULSE_SECONDS, self._beat)
            if not self._is_stopped:
                self._send(self._pulse)

    def _send(self, pulse: Request) -> None:
        self._network.call(
            pulse.url,
            lambda program, reply: program.serve(pulse, reply),
            answered=lambda _: None,
            failed=lambda *_: None,
        )


class FreezingWorld(WholeWorld):
    """Checks that only a frozen client is named. `Secrecy` checks that no sum gets a second seal without it."""

    def __init__(self, setting: Setting, seed: int, *, freeze: Freeze | None = None, **rules: Any) -> None:
        super().__init__(setting, seed, **rules)
        self._freeze = freeze
        self._edges: dict[int, Freezable] = {}
        self.messages = 0
        """Those of the client that is to freeze."""
        self.frozen_at: float | None = None
        self.named: dict[SilentClient, float] = {}
        """Each entry of the status, and the seconds from the freeze to its first write."""
        self.write_times: list[float] = []

    def _begin(self, role: PodRole, index: int) -> Any:
        program = super()._begin(role, index)
        if role is PodRole.AGGREGATOR:
            pulses = Pulses(lambda: self.simulation.now, lambda: self.simulation.seconds)
            program.service.registrations.pulses = pulses
        else:
            self._edges[index] = Freezable(program, self.simulation, self.network, lambda path: self._sent(index, path))
        return program

    def _sent(self, index: int, path: str) -> None:
        freeze = self._freeze
        if freeze is None or freeze.client != index or not path.endswith(freeze.after):
            return
        self.messages += 1
        if self.messages == freeze.nth:
            self.frozen_at = self.simulation.seconds
            self._edges[index].freeze(freeze)

    def _written(self, before: FederatedJobStatus, after: FederatedJobStatus) -> None:
        super()._written(before, after)
        self.write_times.append(self.simulation.seconds)
        for entry in after.clients.silent or ():
            is_frozen = self.frozen_at is not None and entry.client == self._freeze.client and not self._freeze.is_busy
            require(is_frozen, f"client {entry.client} is named, but not frozen")
            self.named.setdefault(entry, self.simulation.seconds - self.frozen_at)
