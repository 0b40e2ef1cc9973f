"""Ask a host's clients the same question one after the other, for a caller that waits only some seconds.

Asking thousands of clients, as for their numbers of examples, takes longer than one request of the operator may. So
each request gets the answers that are ready, and the next asks for the rest.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from typing import Any, Generic, TypeVar

Item = TypeVar("Item")


class Answers(Generic[Item]):
    """The answers to the last question. A client that is still working when time is up goes on for the next request."""

    def __init__(self) -> None:
        self._question: object = None
        self._running: dict[int, asyncio.Task[Item]] = {}

    async def collect(
        self, question: object, clients: Iterable[int], ask: Callable[[int], Coroutine[Any, Any, Item]], seconds: float
    ) -> dict[int, Item]:
        """Return the answers that are ready within ``seconds``, by client.

        ``question`` is any value that identifies what ``ask`` asks. A new one discards the answers to the last.
        """
        if question != self._question:
            self._question = question
            self._running = {}
        running = self._running
        answers = dict[int, Item]()
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                for client in clients:
                    if client not in running:
                        running[client] = asyncio.create_task(ask(client))
                    answers[client] = await asyncio.shield(running[client])
        for client in answers:  # the caller has them now
            running.pop(client, None)
        return answers
