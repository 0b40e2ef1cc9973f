"""Relay the operator's requests to members, which only connect out.

The operator's request waits in `Relay.ask`, until the member has polled it with `Relay.fetch` and replied with
`Relay.answer`.
"""

import asyncio
from dataclasses import dataclass
from typing import Final

from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.registration import (
    MAX_REQUESTS,
    MemberAnswer,
    MemberRequest,
)

TOGETHER_SECONDS: Final = 1.0
"""Polls end at multiples of this time. Answering several in a row takes much less time than one now and then."""


@dataclass(slots=True)
class _Waiting:
    """A request that has no answer yet."""

    request: MemberRequest
    answer: asyncio.Future[MemberAnswer]
    has_arrived: bool = False


class Relay:
    """Requests to members, by boot id. They are in memory only: after a restart the operator sends them again."""

    def __init__(self) -> None:
        self._waiting: dict[str, dict[str, _Waiting]] = {}
        self._polls: dict[str, asyncio.Event] = {}

    async def ask(self, boot_id: str, request: MemberRequest) -> MemberAnswer:
        """Pass a request to a member, and wait for its answer."""
        waiting = _Waiting(request, asyncio.get_running_loop().create_future())
        requests = self._waiting.setdefault(boot_id, {})
        requests[request.id] = waiting
        self._wake(boot_id)
        try:
            return await waiting.answer
        finally:
            del requests[request.id]
            if not requests:
                self._waiting.pop(boot_id, None)

    async def fetch(self, boot_id: str, received: tuple[str, ...], *, seconds: float) -> tuple[MemberRequest, ...]:
        """Return the requests that have not arrived at a member; wait for the next one if there are none.

        Only the newest call for a member gets them: the connections of the others may be broken.

        Args:
            boot_id: The member.
            received: Requests that have arrived there.
            seconds: Longest time to wait.
        """
        for request_id in received:
            if waiting := self._waiting.get(boot_id, {}).get(request_id):
                waiting.has_arrived = True
        self._wake(boot_id)  # an older poll of this member ends
        woken = asyncio.Event()
        self._polls[boot_id] = woken
        until = asyncio.get_running_loop().time() + seconds
        if seconds > TOGETHER_SECONDS:
            until -= until % TOGETHER_SECONDS
        try:
            async with asyncio.timeout_at(until):
                while not (requests := self._undelivered(boot_id)):
                    woken.clear()
                    await woken.wait()
                    is_current_poll = self._polls.get(boot_id) is woken
                    if not is_current_poll:
                        return ()
                return requests
        except TimeoutError:
            return ()
        finally:
            if self._polls.get(boot_id) is woken:
                del self._polls[boot_id]

    def end(self, boot_id: str) -> None:
        """Answer the poll of a program that is no longer a member, so that it notices."""
        if poll := self._polls.pop(boot_id, None):
            poll.set()

    def stop(self) -> None:
        """Answer all polls, since this program ends."""
        for boot_id in list(self._polls):
            self.end(boot_id)

    def answer(self, request: str, answer: MemberAnswer) -> None:
        """Accept a member's answer.

        Raises:
            Refusal: ``not-found``: the request is over.
        """
        waiting = self._waiting.get(answer.boot_id, {}).get(request)
        if waiting is None or waiting.answer.done():
            raise Refusal(ErrorCode.NOT_FOUND, "the operator no longer waits for this answer")
        waiting.answer.set_result(answer)

    def _undelivered(self, boot_id: str) -> tuple[MemberRequest, ...]:
        waiting = self._waiting.get(boot_id, {}).values()
        return tuple(pending.request for pending in waiting if not pending.has_arrived)[:MAX_REQUESTS]

    def _wake(self, boot_id: str) -> None:
        if poll := self._polls.get(boot_id):
            poll.set()
