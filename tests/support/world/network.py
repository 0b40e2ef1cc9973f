"""Calls between programs that can be lost, doubled, delayed, or left without an answer."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from fedjob_protocol._codes.errors import Refusal
from tests.support.world.simulation import Faults, Simulation

Reply = Callable[[Any], None]
"""Takes an answer, or a `Refusal`."""

TIMEOUT_SECONDS = 10.0
MAX_DELAY_SECONDS = 40.0
"""Maximum delay of a request, longer than the caller's timeout."""


@dataclass(slots=True)
class Exchange:
    """One call, which delivers a single result to its caller."""

    answered: Callable[[Any], None]
    failed: Callable[[str | None, str], None]
    over: bool = False

    def answer(self, value: Any) -> None:
        """Deliver the response."""
        if self.over:
            return
        self.over = True
        if isinstance(value, Refusal):
            self.failed(value.code, value.detail)
        else:
            self.answered(value)

    def fail(self, message: str) -> None:
        """Fail the call without a response."""
        if not self.over:
            self.over = True
            self.failed(None, message)


class Network:
    """Delivers calls to whichever program has the address when they arrive."""

    def __init__(self, simulation: Simulation, faults: Faults) -> None:
        self._simulation = simulation
        self._faults = faults
        self._hosts: dict[str, Any] = {}

    def attach(self, host: str, program: Any) -> None:
        """Attach a program to an address."""
        self._hosts[host] = program

    def detach(self, host: str) -> None:
        """Detach the program from an address."""
        self._hosts.pop(host, None)

    def program_at(self, url: str) -> Any:
        """Return the program that has the address of a URL, if any."""
        return self._hosts.get(url.partition("://")[2].partition("/")[0].rpartition("@")[2])

    def call(
        self,
        url: str,
        serve: Callable[[Any, Reply], None],
        *,
        answered: Callable[[Any], None],
        failed: Callable[[str | None, str], None],
    ) -> None:
        """Send a request; ``serve`` is the handler at the receiving end."""
        exchange = Exchange(answered, failed)
        soon, later = self._simulation.soon, self._simulation.later
        if self._faults.strikes("request lost"):
            later(TIMEOUT_SECONDS, lambda: exchange.fail("no answer"))
            return
        if self._faults.strikes("request duplicated"):
            later(self._delay(), lambda: self._deliver(url, serve, None))
        if self._faults.strikes("request delayed"):
            later(TIMEOUT_SECONDS, lambda: exchange.fail("no answer in time"))
            later(self._delay(), lambda: self._deliver(url, serve, exchange))
            return
        soon(lambda: self._deliver(url, serve, exchange))

    def _delay(self) -> float:
        rng = self._simulation.rng
        return rng.random() * rng.choice((0.1, 2.0, MAX_DELAY_SECONDS))

    def _deliver(self, url: str, serve: Callable[[Any, Reply], None], exchange: Exchange | None) -> None:
        program = self.program_at(url)
        if exchange is None:
            if program is not None:
                serve(program, lambda _: None)
            return
        if program is None:
            self._simulation.soon(lambda: exchange.fail("connection refused"))
            return
        if self._faults.strikes("answer lost"):
            self._simulation.later(TIMEOUT_SECONDS, lambda: exchange.fail("the answer was lost"))
            serve(program, lambda _: None)
            return

        def reply(value: Any) -> None:
            if program.alive:
                self._simulation.soon(lambda: exchange.answer(value))
            else:
                self._simulation.soon(lambda: exchange.fail("connection reset"))

        serve(program, reply)
